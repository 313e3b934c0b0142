//! The peer protocol, apart from the content of Raft messages.
//!
//! One-way messages have kinds and calls have methods. Bodies are postcard, except Raft's. A
//! message that cannot be decoded comes from another version or from something that is not a peer,
//! and closes the connection. Numbers are never reused. Readers ignore bytes after a body, so a
//! body gains fields by appending them (`metadata::Extensions`); a new kind of call is safe, because
//! older nodes respond that they do not know it.

use metadata::{NodeId, TopicId};
use rpc::{BadMessage, CallFailure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Raft messages of any groups, as `raft_group` encodes them.
pub const RAFT: u16 = 1;
/// [`Heartbeat`], to the leader of the metadata group.
pub const HEARTBEAT: u16 = 2;
/// A list of [`metadata::LeaderAnnouncement`], to all nodes or to the one that relays them.
pub const LEADERS: u16 = 3;

/// Asks for the metadata leader. Responds with [`ClusterView`], extended by `founding::MetadataLog`.
pub const FIND_LEADER: u16 = 1;
/// A node that is not a voter asks the leader to replicate the metadata to it: [`Join`], extended
/// by the latest format version that it supports. The response is empty.
pub const JOIN: u16 = 2;
/// Requests a lease to change metadata. The request is empty; responds with [`Lease`].
pub const BEGIN_CHANGE: u16 = 3;
/// The change itself: [`Commit`]; responds with the index (u64) of its entry.
pub const COMMIT_CHANGE: u16 = 4;
/// The image as records, for a lagging replica; `catch_up.rs` has the type of the response.
pub const METADATA_SNAPSHOT: u16 = 5;
/// A replica's state of a data group; `catch_up.rs` has the type of the response.
pub const DESCRIBE_GROUP: u16 = 6;
/// Committed batches of a partition; `replica_reads.rs` has the type of the request.
pub const READ_BATCHES: u16 = 7;
/// A replica's log start offset: topic id and partition index; responds with the offset (i64).
pub const LOG_START: u16 = 8;
/// Where a replica's log is readable again after corruption: topic id, partition index and offset;
/// responds with the two offsets of a `storage::log::ResumePoint`.
pub const RESUME_POINT: u16 = 9;
/// A node whose disk is full, or no longer is, sends its `DiskReport` and gets the receiver's.
pub const DISK_REPORT: u16 = 45;
/// Asks the leader of a data group to transfer leadership: [`TransferLeadership`]. The response is empty.
pub const TRANSFER_LEADERSHIP: u16 = 30;
/// The metadata group as its leader sees it; `quorum.rs` has the type of the response.
pub const QUORUM: u16 = 31;
/// Adds or removes a voter of the metadata group; `voters.rs` has the types.
pub const CHANGE_VOTERS: u16 = 32;
/// The format versions that a node supports; `upgrade.rs` has the type of the response.
pub const FORMAT_SUPPORT: u16 = 90;

/// Asks which of the given reassignments have nearly caught up. `reassignment/calls.rs` has the
/// types of this call and the next three.
pub const REASSIGNMENT_PROGRESS: u16 = 20;
/// Asks for the end offsets of sealed partitions.
pub const SEAL_PARTITIONS: u16 = 21;
/// Completes the copies of sealed partitions, and responds which are durable up to their ends.
pub const COMPLETE_COPIES: u16 = 22;
/// The leader's state of one partition.
pub const DESCRIBE_PARTITION: u16 = 23;

/// The caller's offline replicas (`offline_announcer.rs`). The response is empty.
pub const OFFLINE_REPLICAS: u16 = 50;
/// Where the checkpointed segments of these partitions end (`offline_peers.rs`).
pub const CHECKPOINTED_ENDS: u16 = 51;

/// The aborted transactions in a range of offsets (`transaction_peers.rs`).
pub const ABORTED_TRANSACTIONS: u16 = 150;
/// How far a replica has compacted a partition: its id; responds with the offset (i64).
pub const CLEANED_OFFSET: u16 = 151;

/// Waits briefly for changes of group leaders, in large clusters (`leader_relay.rs`).
pub const LEADER_CHANGES: u16 = 270;

/// This node does not lead the metadata group, or cannot handle the call now.
pub const NOT_CONTROLLER: u16 = 1;
/// The node cannot be part of this cluster; the reason is a message for the operator.
pub const JOIN_REJECTED: u16 = 20;
/// The lease has expired.
pub const LEASE_EXPIRED: u16 = 2;
/// The shard does not have the requested group, partition or data, or not yet.
pub const UNAVAILABLE: u16 = 3;
/// A replication throttle delays the copy.
pub const THROTTLED: u16 = 7;
/// The requested batches are corrupt on that replica.
pub const CORRUPT: u16 = 8;

/// Shows that a node is alive.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The sender.
    pub node: NodeId,
}

/// A node's view of the metadata group.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterView {
    /// The group's leader, if known.
    pub leader: Option<NodeId>,
    /// The voters with which the group's log begins; empty until the cluster has formed.
    pub first_voters: Vec<NodeId>,
    /// The peer addresses of the configured voters and the registered nodes.
    pub nodes: Vec<(NodeId, String, u16)>,
}

/// A request to transfer leadership of a group.
#[derive(Debug, Serialize, Deserialize)]
pub struct TransferLeadership {
    /// Number of the group.
    pub group: u64,
    /// The transferee, a voter of the group.
    pub to: NodeId,
}

/// A node's request to replicate the metadata.
#[derive(Debug, Serialize, Deserialize)]
pub struct Join {
    /// The joining node.
    pub node: NodeId,
    /// Its `directory.id`.
    pub directory: TopicId,
    /// Host and port of its peer listener.
    pub peer: (String, u16),
    /// Its number of shards.
    pub shards: u16,
}

/// A lease to change metadata.
#[derive(Debug, Serialize, Deserialize)]
pub struct Lease {
    /// Identifies the lease.
    pub number: u64,
    /// The change must be validated against metadata of this index.
    pub index: u64,
}

/// A change under a lease.
#[derive(Debug, Serialize, Deserialize)]
pub struct Commit {
    /// The number of the lease.
    pub lease: u64,
    /// Encoded records; empty releases the lease without a change.
    pub records: Vec<u8>,
}

/// Encodes a message.
pub fn encode<T: Serialize>(message: &T) -> bytes::Bytes {
    let bytes = postcard::to_allocvec(message);
    bytes.expect("messages have no unserialisable types").into()
}

/// Decodes a one-way message.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, BadMessage> {
    postcard::from_bytes(body).map_err(|e| BadMessage(format!("failed to decode message: {e}")))
}

/// Decodes a call or response followed by fields that were added later. Older nodes neither send
/// nor read those.
pub fn decode_extended<T: DeserializeOwned, E: DeserializeOwned>(
    body: &[u8],
) -> Result<(T, Option<E>), CallFailure> {
    match decode_call(body) {
        Ok((message, extension)) => Ok((message, Some(extension))),
        Err(_) => Ok((decode_call(body)?, None)),
    }
}

/// Decodes a call or response; a failure is reported to the caller.
pub fn decode_call<T: DeserializeOwned>(body: &[u8]) -> Result<T, CallFailure> {
    decode(body).map_err(|e| CallFailure::new(CallFailure::UNKNOWN_METHOD, e.to_string()))
}
