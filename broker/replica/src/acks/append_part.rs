//! The arguments and results of an append, for each partition of a request.

use bytes::Bytes;
use metadata::{Offset, PartitionId, RaftGroupId};
use partition::MissingBatch;

use crate::acks::append_error::Rejected;
use crate::acks::replica_acks::ReplicaAcks;

/// One batch for one partition.
#[derive(Clone, Debug)]
pub struct AppendPart {
    /// The caller's number for this part.
    pub slot: u32,
    /// The target partition.
    pub partition: PartitionId,
    /// Exactly one record batch as sent.
    pub records: Bytes,
    /// An earlier batch of the same producer that the connection's shard rejected.
    pub missing: Option<MissingBatch>,
}

/// The source of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A Produce request of this version.
    Client {
        /// Determines whether zstd is allowed.
        api_version: i16,
        /// The client waits for all in-sync replicas (`acks=all`).
        all: bool,
        /// Decides whether a new producer may use the reserve of a full shard.
        sender: crate::Sender,
    },
    /// A coordinator of this node; the batch is trusted.
    Coordinator,
}

/// A batch that is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of its first record; for a duplicate, the offset of the original.
    pub base_offset: Offset,
    /// Offset of its last record.
    pub last_offset: Offset,
    /// Broker time for LogAppendTime topics and duplicate batches, otherwise -1.
    pub log_append_time_ms: i64,
    /// First offset of the log.
    pub log_start_offset: Offset,
    pub(crate) proposal: Proposal,
}

/// The result for one part, with its slot.
pub type AppendResponse = (u32, Result<Appended, Rejected>);

/// The circumstances in which a batch was assigned its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// The incarnation of the partition on this shard.
    pub incarnation: u64,
    /// The leadership generation: how often that incarnation had lost leadership.
    pub leadership_generation: u64,
    /// Group, required replica acknowledgements and entry index; `None` to wait for the commit
    /// only.
    pub replica_acks: Option<(RaftGroupId, ReplicaAcks, u64)>,
}
