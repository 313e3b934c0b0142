//! The anomalies that a valid history must not contain.

use crate::history::{OpId, PartitionId};

/// One anomaly, with the details needed to investigate it. `Debug` shows partitions by number;
/// [`crate::Report::describe`] shows their names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Anomaly {
    /// Several values were seen or acknowledged at one offset.
    InconsistentOffsets { partition: PartitionId, offset: i64, values: Vec<u64> },
    /// One value is stored at several offsets.
    Duplicate { partition: PartitionId, value: u64, offsets: Vec<i64> },
    /// A value was read although its send definitely failed.
    AbortedRead { partition: PartitionId, value: u64, reader: OpId, writer: OpId },
    /// A value was read that no client sent.
    Phantom { partition: PartitionId, value: u64, offset: i64, reader: OpId },
    /// Every reader skipped a value that must be in the log, although later values were read.
    LostWrite { partition: PartitionId, value: u64, writer: OpId },
    /// The final reads did not return an acknowledged value.
    Unseen { partition: PartitionId, value: u64, writer: OpId },
    /// A value was acknowledged or read earlier, but the last reader did not find it.
    Vanished { partition: PartitionId, value: u64, offset: i64 },
    /// An operation read its own uncommitted write.
    PrecommittedRead { partition: PartitionId, value: u64, op: OpId },
    /// Within one operation, reads skipped values.
    IntPollSkip { partition: PartitionId, op: OpId, from: u64, to: u64, skipped: usize },
    /// Within one operation, reads went backwards or repeated a value.
    IntNonmonotonicPoll { partition: PartitionId, op: OpId, from: u64, to: u64 },
    /// Between two polls of one consumer, values were skipped.
    PollSkip { partition: PartitionId, op: OpId, from: u64, to: u64, skipped: usize },
    /// Between two polls of one consumer, reads went backwards or repeated a value.
    NonmonotonicPoll { partition: PartitionId, op: OpId, from: u64, to: u64 },
    /// Within one operation, sends were stored out of order.
    IntNonmonotonicSend { partition: PartitionId, op: OpId, from: u64, to: u64 },
    /// Consecutive sends of one process were stored out of order.
    NonmonotonicSend { partition: PartitionId, op: OpId, from: u64, to: u64 },
    /// One client saw the high watermark, last stable offset or log start offset decrease.
    OffsetRegression {
        partition: PartitionId,
        op: OpId,
        which: &'static str,
        before: i64,
        after: i64,
    },
    /// One client saw the leader epoch decrease.
    LeaderEpochRegression { partition: PartitionId, op: OpId, before: i32, after: i32 },
    /// An offset fetch returned less than the group had committed.
    GroupOffsetRegression {
        group: u32,
        generation: i32,
        partition: PartitionId,
        op: OpId,
        committed: i64,
        fetched: i64,
    },
    /// A value was acknowledged while fewer than `min.insync.replicas` replicas had it.
    AckedBelowMinInSync { partition: PartitionId, value: u64, op: OpId, copies: u32, wanted: u32 },
    /// The bytes of a record that was read differ from those that were sent.
    Corrupt { partition: PartitionId, offset: i64, reader: OpId },
    /// One value of a transaction was read, and another, on this partition, is missing.
    TornTransaction { partition: PartitionId, op: OpId, read: u64, missing: u64 },
    /// A transaction was still open at the end of the history.
    HungTransaction { partition: PartitionId, last_stable_offset: i64, high_watermark: i64 },
    /// Two committed transactions of a group consumed the same input.
    ProcessedTwice { partition: PartitionId, group: u32, value: u64, first: OpId, second: OpId },
    /// The committed transactions of a group skipped an input.
    NotProcessed { partition: PartitionId, group: u32, value: u64 },
    /// Operations of this kind were tried and none ever succeeded: the history proves nothing.
    NeverOk { kind: crate::history::OpKind, tried: usize },
}

/// The kind of an anomaly, for counting and for allow-lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AnomalyKind {
    InconsistentOffsets,
    Duplicate,
    AbortedRead,
    Phantom,
    LostWrite,
    Unseen,
    Vanished,
    PrecommittedRead,
    IntPollSkip,
    IntNonmonotonicPoll,
    PollSkip,
    NonmonotonicPoll,
    IntNonmonotonicSend,
    NonmonotonicSend,
    OffsetRegression,
    LeaderEpochRegression,
    GroupOffsetRegression,
    AckedBelowMinInSync,
    Corrupt,
    TornTransaction,
    HungTransaction,
    ProcessedTwice,
    NotProcessed,
    NeverOk,
}

impl Anomaly {
    pub fn kind(&self) -> AnomalyKind {
        use AnomalyKind::*;
        match self {
            Self::InconsistentOffsets { .. } => InconsistentOffsets,
            Self::Duplicate { .. } => Duplicate,
            Self::AbortedRead { .. } => AbortedRead,
            Self::Phantom { .. } => Phantom,
            Self::LostWrite { .. } => LostWrite,
            Self::Unseen { .. } => Unseen,
            Self::Vanished { .. } => Vanished,
            Self::PrecommittedRead { .. } => PrecommittedRead,
            Self::IntPollSkip { .. } => IntPollSkip,
            Self::IntNonmonotonicPoll { .. } => IntNonmonotonicPoll,
            Self::PollSkip { .. } => PollSkip,
            Self::NonmonotonicPoll { .. } => NonmonotonicPoll,
            Self::IntNonmonotonicSend { .. } => IntNonmonotonicSend,
            Self::NonmonotonicSend { .. } => NonmonotonicSend,
            Self::OffsetRegression { .. } => OffsetRegression,
            Self::LeaderEpochRegression { .. } => LeaderEpochRegression,
            Self::GroupOffsetRegression { .. } => GroupOffsetRegression,
            Self::AckedBelowMinInSync { .. } => AckedBelowMinInSync,
            Self::Corrupt { .. } => Corrupt,
            Self::TornTransaction { .. } => TornTransaction,
            Self::HungTransaction { .. } => HungTransaction,
            Self::ProcessedTwice { .. } => ProcessedTwice,
            Self::NotProcessed { .. } => NotProcessed,
            Self::NeverOk { .. } => NeverOk,
        }
    }

    /// `None` for anomalies of the whole history.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            Self::InconsistentOffsets { partition, .. }
            | Self::Duplicate { partition, .. }
            | Self::AbortedRead { partition, .. }
            | Self::Phantom { partition, .. }
            | Self::LostWrite { partition, .. }
            | Self::Unseen { partition, .. }
            | Self::Vanished { partition, .. }
            | Self::PrecommittedRead { partition, .. }
            | Self::IntPollSkip { partition, .. }
            | Self::IntNonmonotonicPoll { partition, .. }
            | Self::PollSkip { partition, .. }
            | Self::NonmonotonicPoll { partition, .. }
            | Self::IntNonmonotonicSend { partition, .. }
            | Self::NonmonotonicSend { partition, .. }
            | Self::OffsetRegression { partition, .. }
            | Self::LeaderEpochRegression { partition, .. }
            | Self::GroupOffsetRegression { partition, .. }
            | Self::AckedBelowMinInSync { partition, .. }
            | Self::TornTransaction { partition, .. }
            | Self::HungTransaction { partition, .. }
            | Self::ProcessedTwice { partition, .. }
            | Self::NotProcessed { partition, .. }
            | Self::Corrupt { partition, .. } => Some(*partition),
            Self::NeverOk { .. } => None,
        }
    }
}
