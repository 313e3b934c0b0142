//! The calls with which a starting node finds and joins its cluster; `formation.rs` serves them.

use controller::Join;
use metadata::{FormatVersion, METADATA_GROUP, NodeId, node_of};
use replica::Raft;
use serde::{Deserialize, Serialize};

use crate::methods::Method;
use crate::peers::{Extended, PeerCall};

/// Asks a node for its view of the metadata group.
#[derive(Serialize, Deserialize)]
pub(crate) struct FindLeader;

impl PeerCall for FindLeader {
    const METHOD: Method = Method::FindLeader;
    type Response = Extended<ClusterView, MetadataLog>;
}

/// A request to replicate the metadata, with the latest format version that the node supports.
pub(crate) type JoinRequest = Extended<Join, FormatVersion>;

impl PeerCall for JoinRequest {
    const METHOD: Method = Method::Join;
    type Response = ();
}

/// A node's view of the metadata group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ClusterView {
    /// The group's leader, if known.
    pub leader: Option<NodeId>,
    /// The voters with which the group's log begins; empty until the cluster has formed.
    pub first_voters: Vec<NodeId>,
    /// The peer addresses of the configured voters and the registered nodes.
    pub nodes: Vec<(NodeId, String, u16)>,
}

/// The state of a node's metadata log.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MetadataLog {
    Absent,
    /// Found in the WAL and not running yet.
    Recovering,
    /// Running with these voters, in ascending order.
    Voters(Vec<NodeId>),
}

/// The voters of the metadata group in ascending order, if it runs on this shard.
pub fn metadata_voters(raft: &Raft) -> Option<Vec<NodeId>> {
    let voters = raft.status(METADATA_GROUP)?.membership.voters;
    let mut voters: Vec<NodeId> = voters.into_iter().filter_map(node_of).collect();
    voters.sort_unstable();
    Some(voters)
}
