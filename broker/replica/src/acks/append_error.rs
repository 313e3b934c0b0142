//! Why an append fails, and which failures a client retries.

use metadata::{Offset, PartitionId};
use partition::SequenceError;
use record::BatchRejection;

use crate::partitions::table::Partitions;

/// The reason why an append failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The partition is not (or no longer) on this shard.
    #[error("the partition does not exist here")]
    UnknownPartition,
    /// This node is not the leader right now.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// Fewer replicas are in sync than the topic requires (`min.insync.replicas`).
    #[error("fewer replicas are in sync than min.insync.replicas")]
    NotEnoughReplicas,
    /// The batch is committed, but fewer replicas than the topic requires stored it in time.
    #[error("fewer replicas than min.insync.replicas stored the batch in time")]
    NotEnoughReplicasAfterAppend,
    /// The disk is nearly full; retriable.
    #[error("the data directory's file system is nearly full")]
    DiskFull,
    /// This node's replica is offline; retriable.
    #[error("the replica on this node is offline")]
    Offline,
    /// The batch failed validation.
    #[error(transparent)]
    Batch(#[from] BatchRejection),
    /// The batch failed the idempotent producer's sequence or epoch check.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// The batch would begin a transaction that its coordinator did not confirm.
    #[error(transparent)]
    Unverified(#[from] VerifyError),
    /// The batch is larger than the topic's `segment.bytes`.
    #[error("a batch of {bytes} bytes does not fit into a segment")]
    TooLarge {
        /// The size of the batch.
        bytes: usize,
    },
    /// Not committed within the request's timeout; it may still commit later.
    #[error("the batch was not committed in time")]
    TimedOut,
    /// An earlier batch of the same producer was rejected and has not been retried yet.
    #[error("an earlier batch of the producer was rejected and must be retried first")]
    TooEarly,
    /// The shard is at `millrace.producer.ids.max` and has no idle state to evict; retriable.
    #[error("the broker has too many active idempotent producers (millrace.producer.ids.max)")]
    TooManyProducers,
    /// A record fails the topic's append check.
    #[error("{reason}")]
    InvalidRecord {
        /// The position of the record in its batch.
        index: i32,
        /// The message for the client.
        reason: Box<str>,
    },
    /// The topic's append check cannot run now, for this reason; retriable.
    #[error("{0}")]
    CheckUnavailable(&'static str),
    /// A conditional batch expected another log end offset.
    #[error("the log ends at offset {log_end_offset}")]
    ConditionFailed {
        /// The actual one.
        log_end_offset: i64,
    },
    /// A producer other than the batch's holds the partition's claim, or the batch's claim has ended.
    #[error("another writer has claimed the partition")]
    Claimed,
    /// The topic is a copy that has not been promoted.
    #[error("the topic is a read-only copy until its import finishes or its link promotes it")]
    ReadOnly,
    /// The topic is being deleted. A marker gets this only if no transaction is open.
    #[error("the topic is being deleted")]
    Deleting,
    /// The shard no longer accepts anything.
    #[error("the node is stopping")]
    Stopping,
}

impl AppendError {
    /// The error for a partition that this shard does not have.
    pub(crate) fn absent(partitions: &Partitions, id: PartitionId) -> AppendError {
        match partitions.is_elsewhere(id) {
            true => AppendError::NotLeader,
            false => AppendError::UnknownPartition,
        }
    }
}

/// A failed append, with the log start offset for the response.
#[derive(Clone, Debug)]
pub struct Rejected {
    /// The reason.
    pub error: AppendError,
    /// The log start offset if Kafka's log layer would have rejected the batch, otherwise -1.
    pub log_start_offset: Offset,
}

impl From<AppendError> for Rejected {
    fn from(error: AppendError) -> Rejected {
        Rejected { error, log_start_offset: Offset::NONE }
    }
}

/// Why the coordinator did not confirm that a partition belongs to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The transactional id has a newer epoch.
    #[error("the producer was fenced")]
    Fenced,
    /// The transactional id is unknown, or has another producer id.
    #[error("the producer id does not belong to the transactional id")]
    ForeignProducer,
    /// The partition was not added, or the transaction has ended.
    #[error("the partition was not added to an ongoing transaction")]
    NotInTransaction {
        /// The client knows that it can abort the transaction and continue (KIP-890).
        is_abortable: bool,
    },
    /// The coordinator did not respond, is loading, or is ending the last transaction; retriable.
    #[error("unable to verify that the partition was added to the transaction")]
    Unavailable,
}

/// Whether the batch is not in the log and the client will retry it.
pub(crate) fn will_be_retried(error: &AppendError) -> bool {
    match error {
        AppendError::UnknownPartition
        | AppendError::NotLeader
        | AppendError::NotEnoughReplicas
        | AppendError::TooManyProducers
        | AppendError::Offline
        | AppendError::CheckUnavailable(_)
        | AppendError::Sequence(SequenceError::NotVerified)
        | AppendError::Unverified(VerifyError::Unavailable)
        | AppendError::DiskFull => true,
        // The earlier batch is already recorded.
        AppendError::TooEarly
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::Batch(_)
        | AppendError::Sequence(_)
        | AppendError::Unverified(_)
        | AppendError::TooLarge { .. }
        | AppendError::InvalidRecord { .. }
        | AppendError::ConditionFailed { .. }
        | AppendError::Claimed
        | AppendError::ReadOnly
        | AppendError::Deleting
        | AppendError::TimedOut
        | AppendError::Stopping => false,
    }
}
