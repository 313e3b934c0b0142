//! How Raft groups map to the shards of nodes, whose shard counts may differ.

use crate::format_version::FormatVersion;
use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, hosting_shard};

/// The shards that host each group, according to one image.
#[derive(Clone, Copy)]
pub struct Slots<'a> {
    image: &'a Image,
}

impl Image {
    /// How groups map to the shards of their nodes.
    pub fn slots(&self) -> Slots<'_> {
        Slots { image: self }
    }
}

impl Slots<'_> {
    /// Whether a partition can be reassigned between these groups.
    pub fn can_reassign(self, from: RaftGroupId, to: RaftGroupId) -> bool {
        self.image.format_version() >= FormatVersion::V5 || self.fits(from, to)
    }

    /// Whether every node that is in both groups hosts them on the same shard.
    pub fn fits(self, from: RaftGroupId, to: RaftGroupId) -> bool {
        let both =
            self.image.voters(from).iter().filter(|node| self.image.voters(to).contains(node));
        both.into_iter().all(|node| {
            let shards = self.shards_of(*node);
            hosting_shard(from, shards) == hosting_shard(to, shards)
        })
    }

    /// How many shards a node has.
    pub fn shards_of(self, node: NodeId) -> usize {
        let peering = self.image.nodes.get(&node).and_then(|node| node.peering.as_ref());
        peering.map_or(self.image.shards, |peering| usize::from(peering.shards)).max(1)
    }

    /// The number of slots of a replica list: the shards of its largest node.
    pub fn count(self, voters: &[NodeId]) -> usize {
        voters.iter().map(|node| self.shards_of(*node)).max().unwrap_or(1)
    }

    /// The slot of a group in its replica list: its shard on the largest of its nodes.
    pub fn slot_of(self, group: RaftGroupId) -> usize {
        hosting_shard(group, self.count(self.image.voters(group))).index()
    }
}
