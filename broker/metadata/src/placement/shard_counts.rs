//! Counts the leaders and replicas on each shard of each node.

use std::collections::BTreeMap;

use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, hosting_shard};

/// The preferred leaders and the replicas of some partitions, by node and shard.
#[derive(Default)]
pub(super) struct ShardCounts(BTreeMap<NodeId, NodeCounts>);

struct NodeCounts {
    leaders: usize,
    shards: Vec<Count>,
}

/// Ordered by leaders, then by replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Count {
    pub leaders: usize,
    replicas: usize,
}

impl ShardCounts {
    /// Counts `partitions` more, or fewer, in a group with these voters.
    pub fn add(&mut self, image: &Image, voters: &[NodeId], group: RaftGroupId, partitions: isize) {
        for (position, node) in voters.iter().enumerate() {
            let counts = self.0.entry(*node).or_insert_with(|| NodeCounts {
                leaders: 0,
                shards: vec![Count::default(); image.shards_of(*node)],
            });
            let shard = hosting_shard(group, counts.shards.len()).index();
            let count = &mut counts.shards[shard];
            count.replicas = count.replicas.saturating_add_signed(partitions);
            if position == 0 {
                count.leaders = count.leaders.saturating_add_signed(partitions);
                counts.leaders = counts.leaders.saturating_add_signed(partitions);
            }
        }
    }

    /// The partitions that have `node` as their preferred leader.
    pub fn leaders_on(&self, node: NodeId) -> usize {
        self.0.get(&node).map_or(0, |counts| counts.leaders)
    }

    /// The leaders on the shard that leads `group`, and the replicas on all shards that host it.
    pub fn beside(&self, voters: &[NodeId], group: RaftGroupId) -> Count {
        let mut sum = Count::default();
        for (position, node) in voters.iter().enumerate() {
            let Some(counts) = self.0.get(node) else { continue };
            let count = counts.shards[hosting_shard(group, counts.shards.len()).index()];
            sum.replicas += count.replicas;
            if position == 0 {
                sum.leaders = count.leaders;
            }
        }
        sum
    }
}
