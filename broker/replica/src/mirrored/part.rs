//! The argument of a mirrored append, and why it fails.

use bytes::Bytes;
use metadata::PartitionId;
use record::mirrored::MirroredBatchError;

use crate::acks::append_error::AppendError;

/// The most offsets that one append may advance a log by. A batch without records covers at most
/// [`crate::GAP_MAX`] and then needs a segment of its own, so this bounds their number to 2^14.
pub(super) const ADVANCE_MAX: i64 = 1 << 45;

/// Batches of a source log for one partition of a read-only topic.
#[derive(Clone, Debug)]
pub struct MirroredAppend {
    /// The target partition.
    pub partition: PartitionId,
    /// The log end offset that the writer expects, counting uncommitted batches.
    pub expected_end: i64,
    /// Whole batches in offset order, with any gaps. Offsets below `expected_end` are skipped.
    pub batches: Bytes,
    /// The log start offset after the append, unless it is already higher. It may exceed the log
    /// end offset.
    pub log_start: i64,
    /// The log end offset after the append, unless the batches end later.
    pub end: i64,
}

/// Why a [`MirroredAppend`] failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum MirroredAppendError {
    /// Any failure that a produce can have, or [`AppendError::ConditionFailed`].
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The topic has been promoted, or never was a mirror.
    #[error("the topic is writable, so it accepts no copied batches")]
    Writable,
    /// A batch is corrupt or out of order. Nothing was appended.
    #[error(transparent)]
    Batch(#[from] MirroredBatchError),
    /// The offsets jump too far. Nothing was appended.
    #[error("the gap from offset {from} to {to} exceeds the limit of {ADVANCE_MAX} offsets")]
    GapTooLarge {
        /// The first missing offset.
        from: i64,
        /// The offset after the gap.
        to: i64,
    },
}
