//! The arguments and results of a read, for each partition of a fetch.

use std::ops::Range;

use bytes::Bytes;
use local_store::log::AbortedTransaction;
use metadata::{LeaderEpoch, NodeId, Offset, PartitionId};
use record::BatchHeader;
use runtime::time::Instant;

/// One partition of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct ReadPart {
    /// The caller's index for this partition, returned with the result.
    pub slot: u32,
    /// The partition to read.
    pub partition: PartitionId,
    /// The fetch offset.
    pub offset: Offset,
    /// The partition's byte limit. `None` if the client sent a negative one, which is an error once
    /// there is data.
    pub bytes_max: Option<usize>,
    /// The client's leader epoch, -1 to skip the check.
    pub current_leader_epoch: LeaderEpoch,
    /// Epoch of the last record the client has, -1 to skip the check.
    pub last_fetched_epoch: LeaderEpoch,
    /// The preferred read replica, used if this node leads the partition.
    pub preferred: Option<NodeId>,
}

/// Limits of a whole fetch.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// Maximum record bytes in the response.
    pub bytes_max: usize,
    /// The fetch waits until this many bytes are available.
    pub bytes_min: usize,
    /// Only up to the last stable offset.
    pub read_committed: bool,
    /// Whether a follower may serve the read (Fetch v11 and later).
    pub from_any_replica: bool,
    /// The latest time to respond.
    pub deadline: Instant,
}

/// The result of reading one partition.
#[derive(Clone, Debug)]
pub struct Read {
    /// First uncommitted offset.
    pub high_watermark: Offset,
    /// First unstable offset.
    pub last_stable_offset: Offset,
    /// First offset in the log.
    pub log_start_offset: Offset,
    /// Whole batches, in order.
    pub records: Vec<Bytes>,
    /// With `read_committed`, the aborted transactions among `records`.
    pub aborted: Vec<AbortedTransaction>,
    /// Total size of the batches.
    pub bytes: usize,
    /// Why the read ended where it did.
    pub outcome: ReadOutcome,
    /// The replica is a follower outside the ISR, so a read at its log end fails.
    pub is_out_of_sync: bool,
}

/// Why a read ended. Only `AtEnd` and `HasMore` come with records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOutcome {
    /// The client may read nothing beyond the records.
    AtEnd,
    /// More data follows: it exceeded the limits, or is in another segment or in the tail cache.
    HasMore,
    /// The next records are in files, which the budget did not allow to be read.
    Deferred,
    /// The cold reader is loading the next records, and then wakes the partition's fetches.
    Loading,
    /// This follower has not reached the fetch offset yet.
    Ahead,
    /// The client's log is not a prefix of ours.
    Diverging {
        /// The last common epoch.
        epoch: LeaderEpoch,
        /// The end of that epoch.
        end_offset: Offset,
    },
    /// The client should read from this replica instead.
    Preferred(NodeId),
}

impl ReadOutcome {
    /// The outcome of a read that has found records.
    pub(crate) fn after_records(has_more: bool) -> ReadOutcome {
        if has_more { ReadOutcome::HasMore } else { ReadOutcome::AtEnd }
    }

    /// Whether the partition has records that the read left out.
    pub fn has_more(self) -> bool {
        self.has_backlog() || self == ReadOutcome::Loading
    }

    /// Whether another read would find such records at once.
    pub fn has_backlog(self) -> bool {
        matches!(self, ReadOutcome::HasMore | ReadOutcome::Deferred)
    }

    /// Whether the client must fetch at another offset or from another replica.
    pub fn redirects(self) -> bool {
        matches!(self, ReadOutcome::Diverging { .. } | ReadOutcome::Preferred(_))
    }
}

impl Read {
    /// Leaves the batches to a later read.
    pub fn drop_records(&mut self) {
        self.records = Vec::new();
        self.bytes = 0;
    }
}

/// Why a partition could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The partition is not, or no longer, on this shard.
    #[error("the partition does not exist here")]
    UnknownPartition,
    /// Another node leads the partition.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// The fetch offset is outside the log.
    #[error("the offset is outside of the log")]
    OutOfRange,
    /// The fetch offset is above this follower's high watermark.
    #[error("the offset is not known to be committed here")]
    NotAvailable,
    /// The client's leader epoch is old.
    #[error("the client's leader epoch is old")]
    FencedEpoch,
    /// The client's leader epoch is newer than this shard's.
    #[error("the client's leader epoch is not known yet")]
    UnknownEpoch,
    /// A segment cannot be read.
    #[error("a segment cannot be read")]
    Storage,
    /// A segment's contents differ from what was written.
    #[error("a segment is corrupt")]
    Corrupt,
    /// The partition's limit is below zero.
    #[error("the limit of the partition is negative")]
    NegativeLimit,
}

/// The slot of one [`ReadPart`] and its result.
pub type ReadResult = (u32, Result<Read, ReadError>);

/// A request for the aborted transactions that overlap some offsets.
#[derive(Clone, Debug)]
pub struct AbortQuery {
    /// The offsets; a replica that has not committed all of them cannot respond.
    pub offsets: Range<i64>,
    /// The replica must also know how all transactions at these offsets ended. Only a copy does
    /// without that, because a log verifies the index entries of copied offsets.
    pub must_be_stable: bool,
}

impl AbortQuery {
    /// The query for the transactional `batches` of a read from `offset` on, if it has any.
    pub(super) fn for_batches(offset: i64, batches: &[BatchHeader]) -> Option<AbortQuery> {
        let offsets = batches.first()?.base_offset.max(offset)..batches.last()?.next_offset();
        Some(AbortQuery { offsets, must_be_stable: true })
    }
}
