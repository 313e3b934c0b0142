//! Requests and responses as plain values. The broker has already authorized the requests and
//! rejected unknown topics and partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use coordinator_core::{AppendFailure, Producer};
use thiserror::Error;

use crate::{Protocol, Transaction, TransactionState};

/// A topic name and a partition index.
pub type TopicPartition = (Arc<str>, i32);

/// A request for a transaction coordinator.
#[derive(Clone, Debug)]
pub enum Request {
    /// An operation on one transactional id. Operations on the same id run in arrival order.
    Operate(Arc<str>, Operation),
    /// Responds with [`Reply::Described`].
    Describe(Arc<str>),
    /// Responds with [`Reply::Listed`].
    List(Arc<ListFilter>),
}

/// What a producer, or a partition leader on its behalf, asks of the coordinator.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Fences earlier producers. `expected` is set by a producer that only wants a new epoch
    /// (KIP-360). Responds with [`Reply::Producer`].
    InitProducerId { timeout_ms: i32, expected: Option<Producer> },
    /// Adds partitions, and begins a transaction if none is open. Responds with [`Reply::Added`].
    AddPartitions { producer: Producer, partitions: Vec<TopicPartition>, protocol: Protocol },
    /// Responds with [`Reply::Verified`].
    VerifyPartitions { producer: Producer, partitions: Vec<TopicPartition> },
    /// Commits or aborts. Responds with [`Reply::Producer`] once the outcome is durable.
    End { producer: Producer, is_commit: bool, protocol: Protocol },
}

/// Selects transactions. A transaction must pass every filter that is set.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    pub states: Option<BTreeSet<TransactionState>>,
    pub producer_ids: Option<BTreeSet<i64>>,
    /// Selects transactions that began more than this long ago.
    pub duration_ms: Option<i64>,
}

/// The response to a [`Request`].
pub type Response = Result<Reply, TransactionError>;

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The producer id and epoch for the next transaction.
    Producer(Producer),
    Added,
    /// Whether each partition, in request order, belongs to the open transaction.
    Verified(Vec<bool>),
    Described(Transaction),
    Listed(Vec<Listing>),
}

/// One entry of [`Reply::Listed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    pub transactional_id: Arc<str>,
    pub producer_id: i64,
    pub state: TransactionState,
}

/// The errors that the coordinator responds with; the broker maps each to a Kafka error code.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
pub enum TransactionError {
    #[error("the transactional id is empty or too long")]
    InvalidTransactionalId,
    #[error("the transaction timeout is not between 1 ms and transaction.max.timeout.ms")]
    InvalidTransactionTimeout,
    #[error("the producer id is not assigned to the transactional id")]
    InvalidProducerIdMapping,
    #[error("the producer epoch is not the current one")]
    ProducerFenced,
    #[error("the operation is not valid in the transaction's state")]
    InvalidTxnState,
    #[error("too many requests wait for the previous transaction to complete")]
    ConcurrentTransactions,
    #[error("the transactional id does not exist")]
    TransactionalIdNotFound,
    #[error("the transaction's partitions do not fit in one record")]
    TooManyPartitions,
    #[error("the coordinator has reached its memory limit")]
    MemoryLimitReached,
    #[error("the coordinator is temporarily unavailable")]
    CoordinatorNotAvailable,
    #[error("the coordinator is loading its partition")]
    CoordinatorLoadInProgress,
    #[error("another node is the coordinator")]
    NotCoordinator,
}

impl From<AppendFailure> for TransactionError {
    fn from(failure: AppendFailure) -> Self {
        match failure {
            AppendFailure::NotLeader => TransactionError::NotCoordinator,
            AppendFailure::TooLarge => TransactionError::TooManyPartitions,
            _ => TransactionError::CoordinatorNotAvailable,
        }
    }
}
