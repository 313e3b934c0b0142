//! The calls that the replica layer makes to the layers above it.
//!
//! The binary wires them at boot. All run on the replicas' own shard, with no partition borrowed
//! unless a method only reads.

use std::rc::Rc;

use metadata::RaftGroupId;
use raft_group::{Committed, LeadershipChange};

use crate::checkpoint_update::MetadataChanges;

/// Events of a shard's replicas that concern the cluster, and what they need to know about it.
pub trait ClusterEvents {
    /// An entry of the metadata group is committed.
    fn metadata_committed(self: Rc<Self>, entry: &Committed);
    /// The applied index of the metadata log and the image as records; on the metadata shard.
    fn metadata_snapshot(&self) -> (u64, Vec<u8>);
    /// The metadata, and its entries after the index `since`; on the metadata shard.
    fn metadata_changes(&self, since: Option<u64>) -> MetadataChanges;
    /// The leadership of the metadata group changed.
    fn metadata_leadership_changed(self: Rc<Self>, change: LeadershipChange);
    /// This node leads a data group and has applied the entries of earlier terms.
    fn became_leader(self: Rc<Self>, group: RaftGroupId, term: u64);
    /// This node no longer leads a data group.
    fn became_follower(self: Rc<Self>, group: RaftGroupId, term: u64);
}
