//! The results of offset lookups.

use local_store::log::TimestampHit;
use metadata::{LeaderEpoch, Offset};

/// A record found by ListOffsets; -1 where there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// Offset of the record.
    pub offset: Offset,
    /// Its timestamp, -1 for the special queries that have none.
    pub timestamp: i64,
    /// Leader epoch of the offset, -1 if unknown.
    pub leader_epoch: LeaderEpoch,
}

impl FoundOffset {
    /// Nothing found.
    pub const NONE: FoundOffset =
        FoundOffset { offset: Offset::NONE, timestamp: -1, leader_epoch: LeaderEpoch::NONE };

    pub(crate) fn new(offset: i64, timestamp: i64, leader_epoch: i32) -> FoundOffset {
        FoundOffset { offset: Offset(offset), timestamp, leader_epoch: LeaderEpoch(leader_epoch) }
    }
}

impl From<TimestampHit> for FoundOffset {
    fn from(hit: TimestampHit) -> FoundOffset {
        let TimestampHit { timestamp, offset, leader_epoch } = hit;
        FoundOffset::new(offset, timestamp, leader_epoch)
    }
}

/// The reason why a lookup failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// Not on this shard.
    #[error("the partition does not exist here")]
    UnknownPartition,
    /// The client's leader epoch is old.
    #[error("the client's leader epoch is old")]
    FencedEpoch,
    /// The client's leader epoch is newer than ours.
    #[error("the client's leader epoch is not known yet")]
    UnknownEpoch,
    /// Beyond the high watermark, or negative.
    #[error("the offset is outside of the log")]
    OutOfRange,
    /// Compacted and read-only topics keep their records.
    #[error("records of a compacted or read-only topic cannot be deleted")]
    PolicyViolation,
    /// This node is not the leader.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// A segment cannot be read.
    #[error("a segment cannot be read")]
    Storage,
    /// Not committed in time.
    #[error("not committed in time")]
    TimedOut,
}
