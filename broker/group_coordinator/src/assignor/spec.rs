//! The input of the partition assignors, and its division into pools.

use std::collections::BTreeMap;

use super::spread::{Bins, Item};

/// A topic's index in [`Spec::partitions`], and a partition number.
pub(crate) type Partition = (usize, i32);

/// The topics and members of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spec {
    /// The partition count of each topic.
    pub(crate) partitions: Vec<i32>,
    /// The distinct subscriptions, each a list of distinct topics.
    pub(crate) subscriptions: Vec<Vec<usize>>,
    pub(crate) members: Vec<MemberSpec>,
}

#[derive(Clone, Debug)]
pub(crate) struct MemberSpec {
    /// An index into [`Spec::subscriptions`].
    pub(crate) subscription: usize,
    pub(crate) previous: Vec<Partition>,
}

/// The partitions of topics that have the same subscribers, and are therefore interchangeable. A
/// group whose members all have the same subscription has one pool.
#[derive(Debug, Default)]
pub(super) struct Pool {
    /// Topic by topic, each in ascending order.
    pub(super) partitions: Vec<Partition>,
    /// The subscribers, in ascending order. Never empty.
    pub(super) members: Vec<usize>,
    /// The previous assignment, as positions in `members` and in `partitions`.
    pub(super) previous: Vec<(usize, usize)>,
}

impl Pool {
    /// Gives each partition to one member, so that each topic and the total are spread evenly.
    pub(super) fn spread(&self, assigned: &mut [Vec<Partition>]) {
        let owners = Bins::equal(self.members.len()).spread(&self.items(), self.topic_lengths());
        for (partition, owner) in self.partitions.iter().zip(owners) {
            assigned[self.members[owner]].push(*partition);
        }
    }

    /// The previous owner of each partition, as a position in `members`.
    pub(super) fn items(&self) -> Vec<Item> {
        let mut items = vec![Item::default(); self.partitions.len()];
        for (member, position) in &self.previous {
            items[*position].owner.get_or_insert(*member);
        }
        items
    }

    pub(super) fn topic_lengths(&self) -> impl Iterator<Item = usize> {
        self.partitions.chunk_by(|one, next| one.0 == next.0).map(<[_]>::len)
    }
}

impl Spec {
    /// The members of each subscription, in ascending order.
    pub(super) fn members_of(&self) -> Vec<Vec<usize>> {
        let mut members_of = vec![Vec::new(); self.subscriptions.len()];
        for (index, member) in self.members.iter().enumerate() {
            members_of[member.subscription].push(index);
        }
        members_of
    }

    /// Groups the topics by their subscribers and by `key`, a function of the partition count.
    pub(super) fn pools(&self, key: impl Fn(i32) -> i32) -> Vec<Pool> {
        let members_of = self.members_of();
        let mut subscriptions_of = vec![Vec::new(); self.partitions.len()];
        for (subscription, topics) in self.subscriptions.iter().enumerate() {
            for topic in topics.iter().filter(|_| !members_of[subscription].is_empty()) {
                subscriptions_of[*topic].push(subscription);
            }
        }
        let mut pools: Vec<Pool> = Vec::new();
        let mut pool_by_key = BTreeMap::new();
        // For each topic, its pool and the position of its first partition there.
        let mut places = vec![None; self.partitions.len()];
        for (topic, subscriptions) in subscriptions_of.iter().enumerate() {
            let count = self.partitions[topic];
            if subscriptions.is_empty() || count == 0 {
                continue;
            }
            let index = *pool_by_key.entry((key(count), subscriptions)).or_insert_with(|| {
                let subscribers = subscriptions.iter().flat_map(|index| &members_of[*index]);
                let mut members: Vec<usize> = subscribers.copied().collect();
                members.sort_unstable();
                pools.push(Pool { members, ..Pool::default() });
                pools.len() - 1
            });
            places[topic] = Some((index, pools[index].partitions.len()));
            pools[index].partitions.extend((0..count).map(|partition| (topic, partition)));
        }
        for (index, member) in self.members.iter().enumerate() {
            for &(topic, partition) in &member.previous {
                if let Some((pool, first)) = places[topic]
                    && (0..self.partitions[topic]).contains(&partition)
                    && let Ok(position) = pools[pool].members.binary_search(&index)
                {
                    pools[pool].previous.push((position, first + partition as usize));
                }
            }
        }
        pools
    }
}
