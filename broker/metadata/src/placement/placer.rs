//! Places partitions in Raft groups, and creates the groups that they need.
//!
//! A topic's partitions are spread over all nodes as leaders, in proportion to their shards, and
//! then over the shards of each node. The load of other topics only breaks ties. One busy topic
//! thus uses all nodes and cores however earlier topics were placed, and many small topics fill
//! them evenly.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{TopicClass, TopicConfig, TopicOverrides};
use raft_group::{EpochBase, Term};

use super::replica_lists::{replica_lists, suitable_lists};
use super::shard_counts::ShardCounts;
use crate::balancer_state::BalancerRecord;
use crate::group_class::{class_of, numbered_after};
use crate::ids::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId, TopicId};
use crate::image::{Image, Topic, hosting_shard};
use crate::record::{MetadataRecord, PartitionRecord};

/// A manual replica list gets another group only once each of its groups has this many partitions,
/// or to spread the leaders of one topic. Every group costs heartbeats.
const GROUP_PARTITIONS_MIN: usize = 4;

type Lists = Arc<[Arc<[NodeId]>]>;

/// Places the partitions of one change and tracks the load they add. Leader epochs start at 0.
pub struct Placer<'a> {
    image: &'a Image,
    /// The groups of each list of voters, with the number of their partitions.
    groups: BTreeMap<Arc<[NodeId]>, BTreeMap<RaftGroupId, usize>>,
    /// The highest group number of each class that has groups.
    newest: BTreeMap<TopicClass, RaftGroupId>,
    in_all: ShardCounts,
    /// The existing topic that `of_topic` counts; `None` for a new one.
    topic: Option<TopicId>,
    of_topic: ShardCounts,
    /// The counts of earlier topics, to which a request may return any number of times.
    of_other_topics: BTreeMap<TopicId, ShardCounts>,
    created: Vec<MetadataRecord>,
    /// The first leaders of the groups that this change creates.
    first_leaders: BTreeMap<RaftGroupId, NodeId>,
    /// The automatic replica lists of each replication factor.
    lists: BTreeMap<usize, Lists>,
    /// The replication factors whose groups have been created.
    prepared: BTreeSet<usize>,
    /// The class of the current topic.
    class: TopicClass,
    /// The racks that the current topic is pinned to.
    racks: Vec<String>,
    /// The lists that suit `racks`, for each replication factor.
    suitable: BTreeMap<usize, Lists>,
}

impl<'a> Placer<'a> {
    /// Counts the load of the data groups. This visits every group, so call it once per change.
    pub fn new(image: &'a Image) -> Placer<'a> {
        let mut placer = Placer {
            image,
            groups: BTreeMap::new(),
            newest: BTreeMap::new(),
            in_all: ShardCounts::default(),
            topic: None,
            of_topic: ShardCounts::default(),
            of_other_topics: BTreeMap::new(),
            created: Vec::new(),
            first_leaders: BTreeMap::new(),
            lists: BTreeMap::new(),
            prepared: BTreeSet::new(),
            class: TopicClass::Standard,
            racks: Vec::new(),
            suitable: BTreeMap::new(),
        };
        for (id, group) in image.groups.iter().filter(|(id, _)| **id != METADATA_GROUP) {
            let load = image.load_of(*id);
            placer.groups.entry(group.voters.clone()).or_default().insert(*id, load);
            placer.newest.insert(class_of(*id), *id);
            placer.in_all.add(image, &group.voters, *id, load.cast_signed());
        }
        placer
    }

    /// Starts placing partitions of `topic`, or of a new topic without configs if it is `None`.
    pub fn begin_topic(&mut self, topic: Option<&Topic>) {
        let id = topic.map(|topic| topic.id);
        match topic {
            Some(topic) => self.follow(&topic.config),
            None => self.follow(&self.image.topics.resolve(&TopicOverrides::default())),
        }
        if id.is_some() && id == self.topic {
            return;
        }
        let counts = std::mem::take(&mut self.of_topic);
        if let Some(previous) = std::mem::replace(&mut self.topic, id) {
            self.of_other_topics.insert(previous, counts);
        }
        let Some(topic) = topic else { return };
        if let Some(counts) = self.of_other_topics.remove(&topic.id) {
            self.of_topic = counts;
            return;
        }
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            let moving = self.image.reassignment_of(PartitionId { topic: topic.id, index });
            let group = moving.map_or(partition.group, |moving| moving.to);
            self.of_topic.add(self.image, self.image.voters(group), group, 1);
        }
    }

    /// Starts placing partitions of a new topic with these configs.
    pub fn begin_new_topic(&mut self, overrides: &TopicOverrides) {
        self.begin_topic(None);
        self.follow(&self.image.topics.resolve(overrides));
    }

    fn follow(&mut self, config: &TopicConfig) {
        self.class = config.class;
        if self.racks != config.leader_racks {
            self.racks.clone_from(&config.leader_racks);
            self.suitable.clear();
        }
    }

    /// Places a partition with this many replicas; `None` if there are too few nodes.
    pub fn place(&mut self, replicas: usize) -> Option<PartitionRecord> {
        let lists = self.suitable_lists(replicas);
        // Only the lists of a pinned topic can have the same leader.
        let load = |list| self.groups.get(list).map_or(0, |groups| groups.values().sum::<usize>());
        let list = lists.iter().min_by(|one, other| {
            self.by_leaders(one[0], other[0]).then_with(|| load(*one).cmp(&load(*other)))
        })?;
        self.place_on(list)
    }

    /// Places a partition on exactly these nodes, with the first as preferred leader; `None` if
    /// that is impossible.
    pub fn place_on(&mut self, nodes: &[NodeId]) -> Option<PartitionRecord> {
        let class = if self.can_create(nodes) { self.class } else { TopicClass::Standard };
        let group = self.best_group(nodes, class, None, |_| true)?;
        self.put(nodes, group);
        let term = self.image.groups.get(&group).map_or(0, |group| group.term);
        Some(PartitionRecord { group, epoch_base: EpochBase::create(Term(term)).0 })
    }

    /// A group with exactly these voters to which a partition of group `from` can be reassigned: on
    /// every node that is in both, one shard hosts both. `None` if that is impossible.
    pub fn place_reassignment(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
    ) -> Option<RaftGroupId> {
        self.place_in_class(from, nodes, class_of(from))
    }

    /// Like [`Placer::place_reassignment`], for a group of this class.
    pub fn place_in_class(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
        class: TopicClass,
    ) -> Option<RaftGroupId> {
        self.place_beside(from, nodes, class, |_| true)
    }

    /// Like [`Placer::place_reassignment`], for a group that `leader` leads now, or a new one. No
    /// other partition then has to change its leader. Before format version 15, `leader` must be the
    /// first of `nodes`.
    pub fn place_under(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
        leader: NodeId,
    ) -> Option<RaftGroupId> {
        let image = self.image;
        let first_leaders = self.first_leaders.clone();
        let fits = |id| match image.groups.get(&id) {
            Some(group) => group.leader == Some(leader),
            None => first_leaders.get(&id).is_none_or(|first| *first == leader),
        };
        let group = self.place_beside(from, nodes, class_of(from), fits)?;

        if self.first_leaders.get(&group).is_some_and(|first| *first != leader) {
            self.first_leaders.insert(group, leader);
            self.created.push(BalancerRecord::first_leader(group, leader));
        }
        Some(group)
    }

    fn place_beside(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
        class: TopicClass,
        fits: impl Fn(RaftGroupId) -> bool,
    ) -> Option<RaftGroupId> {
        let image = self.image;
        let both = nodes.iter().filter(|node| image.voters(from).contains(node));
        // Groups whose numbers differ by a multiple of all these nodes' shard counts share their
        // shards.
        let step = both.map(|node| image.shards_of(*node) as u64).fold(1, lcm);
        self.count(image.voters(from), from, -1);
        self.place_where(nodes, class, |id| id.0 % step == from.0 % step && fits(id))
    }

    /// A group with exactly these voters in one of their slots, for a partition of group `from`.
    /// `None` if that is impossible.
    pub fn place_in_slot(
        &mut self,
        from: RaftGroupId,
        nodes: &[NodeId],
        slot: usize,
    ) -> Option<RaftGroupId> {
        let slots = Some(self.image.slot_count(nodes)).filter(|slots| slot < *slots)?;
        self.count(self.image.voters(from), from, -1);
        self.place_where(nodes, class_of(from), |id| hosting_shard(id, slots).index() == slot)
    }

    /// The records that [`Placer::take_created`] would take.
    pub fn created(&self) -> &[MetadataRecord] {
        &self.created
    }

    /// Takes the records that create groups for the partitions placed so far. They must precede the
    /// partitions' records.
    pub fn take_created(&mut self) -> Vec<MetadataRecord> {
        std::mem::take(&mut self.created)
    }

    /// Places a partition of the current topic again, on the nodes that it has. It stays in
    /// `current` unless another group is strictly better.
    pub(super) fn place_again(&mut self, voters: &[NodeId], current: RaftGroupId) -> RaftGroupId {
        self.count(voters, current, -1);
        let best = self.best_group(voters, class_of(current), Some(current), |_| true);
        let group = best.unwrap_or(current);
        self.put(voters, group);
        group
    }

    fn place_where(
        &mut self,
        nodes: &[NodeId],
        class: TopicClass,
        fits: impl Fn(RaftGroupId) -> bool,
    ) -> Option<RaftGroupId> {
        let group = self.best_group(nodes, class, None, &fits).or_else(|| {
            let mut unused = (self.newest(class).0 + 1..).map(RaftGroupId);
            self.can_create(nodes).then(|| unused.find(|id| fits(*id)))?
        })?;
        self.put(nodes, group);
        Some(group)
    }

    /// The least loaded group of these voters that `fits`. It may not exist yet.
    fn best_group(
        &mut self,
        voters: &[NodeId],
        class: TopicClass,
        current: Option<RaftGroupId>,
        fits: impl Fn(RaftGroupId) -> bool,
    ) -> Option<RaftGroupId> {
        let fits = |id| class_of(id) == class && fits(id);
        let missing = self.missing_groups(voters, class);
        let is_manual =
            !missing.is_empty() && !self.lists(voters.len()).iter().any(|list| **list == *voters);
        let existing = self.groups.get(voters).into_iter().flatten();
        let existing = existing.map(|(id, load)| (*id, Some(*load))).filter(|(id, _)| fits(*id));
        let has_room =
            is_manual && existing.clone().any(|(_, load)| load < Some(GROUP_PARTITIONS_MIN));
        let missing = missing.into_iter().filter(|id| fits(*id)).map(|id| (id, None));
        let best = existing.chain(missing).min_by_key(|&(id, load)| {
            let (of_topic, is_new) = (self.of_topic.beside(voters, id), load.is_none());
            let in_all = self.in_all.beside(voters, id);
            (
                of_topic.leaders,
                is_new && has_room,
                of_topic,
                in_all,
                Some(id) != current,
                is_new,
                load,
                id,
            )
        });
        best.map(|(id, _)| id)
    }

    /// The lowest unused group number for each slot of these voters that has no group of a class.
    fn missing_groups(&self, voters: &[NodeId], class: TopicClass) -> Vec<RaftGroupId> {
        if !self.can_create(voters) {
            return Vec::new();
        }
        let slots = self.image.slot_count(voters);
        let mut is_taken = vec![false; slots];
        for group in self.groups.get(voters).into_iter().flat_map(BTreeMap::keys) {
            is_taken[hosting_shard(*group, slots).index()] |= class_of(*group) == class;
        }
        let unused = (self.newest(class).0 + 1..).take(slots).map(RaftGroupId);
        unused.filter(|group| !is_taken[hosting_shard(*group, slots).index()]).collect()
    }

    /// Whether all voters are registered in a cluster. A standalone node is not; its groups already
    /// exist.
    fn can_create(&self, voters: &[NodeId]) -> bool {
        let has_peering = |id| self.image.nodes.get(id).is_some_and(|node| node.peering.is_some());
        !voters.is_empty() && voters.iter().all(has_peering)
    }

    fn lists(&mut self, replicas: usize) -> Lists {
        let lists = || replica_lists(self.image, replicas).into_iter().map(Arc::from).collect();
        self.lists.entry(replicas).or_insert_with(lists).clone()
    }

    /// The lists for new partitions of the current topic. Creates the groups of the automatic ones.
    fn suitable_lists(&mut self, replicas: usize) -> Lists {
        if let Some(known) = self.suitable.get(&replicas) {
            return known.clone();
        }
        let lists = self.lists(replicas);
        if self.prepared.insert(replicas) {
            for list in lists.iter() {
                for group in self.missing_groups(list, TopicClass::Standard) {
                    self.create(group, list);
                }
            }
        }
        let with_groups = lists.iter().filter(|list| self.groups.contains_key(*list));
        let suitable = suitable_lists(self.image, with_groups.map(|list| &**list), &self.racks);
        self.suitable
            .entry(replicas)
            .or_insert(suitable.into_iter().map(Arc::from).collect())
            .clone()
    }

    fn newest(&self, class: TopicClass) -> RaftGroupId {
        self.newest.get(&class).copied().unwrap_or(numbered_after(class))
    }

    fn create(&mut self, group: RaftGroupId, voters: &[NodeId]) {
        self.newest.insert(class_of(group), group);
        self.created.push(MetadataRecord::CreateRaftGroup { group, voters: voters.to_vec() });
        self.first_leaders.insert(group, voters[0]);
        self.groups.entry(voters.into()).or_default().insert(group, 0);
    }

    /// Adds a partition to a group, which is created if it is new.
    fn put(&mut self, voters: &[NodeId], group: RaftGroupId) {
        if group > self.newest(class_of(group)) {
            self.create(group, voters);
        }
        self.count(voters, group, 1);
    }

    fn count(&mut self, voters: &[NodeId], group: RaftGroupId, partitions: isize) {
        if let Some(load) = self.groups.get_mut(voters).and_then(|groups| groups.get_mut(&group)) {
            *load = load.saturating_add_signed(partitions);
        }
        self.in_all.add(self.image, voters, group, partitions);
        self.of_topic.add(self.image, voters, group, partitions);
    }

    /// Orders candidate leaders by the partitions they lead per shard: first of this topic, then of
    /// all topics.
    fn by_leaders(&self, one: NodeId, other: NodeId) -> Ordering {
        let [shards, others] = [one, other].map(|node| self.image.shards_of(node));
        let by_share = |counts: &ShardCounts| {
            (counts.leaders_on(one) * others).cmp(&(counts.leaders_on(other) * shards))
        };
        by_share(&self.of_topic).then_with(|| by_share(&self.in_all)).then(one.cmp(&other))
    }
}

/// Groups that have no partitions and that automatic placement would not use: they were created for
/// a manual assignment, a latency topic, or a different set of nodes.
pub fn left_over_groups(image: &Image) -> Vec<RaftGroupId> {
    let mut placer = Placer::new(image);
    let mut left_over = Vec::new();
    for (voters, groups) in std::mem::take(&mut placer.groups) {
        if !voters.is_empty() {
            let is_manual = !placer.lists(voters.len()).contains(&voters);
            let unused = groups.into_iter().filter(|(_, load)| *load == 0).map(|(id, _)| id);
            left_over.extend(unused.filter(|id| is_manual || class_of(*id) == TopicClass::Latency));
        }
    }
    left_over.sort_unstable();
    left_over
}

fn lcm(one: u64, other: u64) -> u64 {
    let (mut a, mut b) = (one, other);
    while b != 0 {
        (a, b) = (b, a % b);
    }
    one / a * other
}

/// Places `count` partitions of one topic on `replicas` nodes each; `None` if there are too few
/// nodes. Returns the records that create the necessary groups, and the partitions.
pub fn place_partitions(
    image: &Image,
    count: usize,
    replicas: usize,
) -> Option<(Vec<MetadataRecord>, Vec<PartitionRecord>)> {
    let mut placer = Placer::new(image);
    placer.begin_topic(None);
    let partitions = (0..count).map(|_| placer.place(replicas)).collect::<Option<Vec<_>>>()?;
    Some((placer.take_created(), partitions))
}
