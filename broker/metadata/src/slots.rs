//! How Raft groups map to the shards of nodes, whose shard counts may differ.

use crate::format_version::FormatVersion;
use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, hosting_shard};

impl Image {
    /// Whether a partition can be reassigned between these groups.
    pub fn can_reassign(&self, from: RaftGroupId, to: RaftGroupId) -> bool {
        self.format_version() >= FormatVersion::V5 || self.share_shards(from, to)
    }

    /// Whether every node that is in both groups hosts them on the same shard.
    pub fn share_shards(&self, from: RaftGroupId, to: RaftGroupId) -> bool {
        let both = self.voters(from).iter().filter(|node| self.voters(to).contains(node));
        both.into_iter().all(|node| {
            let shards = self.shards_of(*node);
            hosting_shard(from, shards) == hosting_shard(to, shards)
        })
    }

    /// How many shards a node has.
    pub fn shards_of(&self, node: NodeId) -> usize {
        let peering = self.nodes.get(&node).and_then(|node| node.peering.as_ref());
        peering.map_or(self.shards, |peering| usize::from(peering.shards)).max(1)
    }

    /// The number of slots of a replica list: the shards of its largest node.
    pub fn slot_count(&self, voters: &[NodeId]) -> usize {
        voters.iter().map(|node| self.shards_of(*node)).max().unwrap_or(1)
    }

    /// The slot of a group in its replica list: its shard on the largest of its nodes.
    pub fn slot_of(&self, group: RaftGroupId) -> usize {
        hosting_shard(group, self.slot_count(self.voters(group))).index()
    }
}
