//! The state of one transactional id (Kafka's `TransactionMetadata`).
//!
//! Invariants: only open transactions have partitions. Producers never get epoch `i16::MAX`, so the
//! coordinator can always fence them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_core::Producer;

use crate::TransactionError;

/// The highest epoch that a producer can have.
pub(crate) const PRODUCER_EPOCH_MAX: i16 = i16::MAX - 1;

/// Partition indexes by topic name.
pub type Partitions = Arc<BTreeMap<Arc<str>, BTreeSet<i32>>>;

/// The transaction protocol of a request. The discriminants are levels of `transaction.version`.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The producer adds partitions itself and keeps its epoch between transactions.
    Classic = 0,
    /// KIP-890: partition leaders add partitions, and every transaction ends with an epoch bump.
    EpochBump = 2,
}

/// The discriminants are the status codes in the log.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl TransactionState {
    pub const ALL: [TransactionState; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// The state's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the outcome is decided and markers may be missing.
    pub(crate) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    pub(crate) fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_prepared()
    }
}

/// A transactional id's producer and its current or last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub producer: Producer,
    /// The producer id that was used until its epochs were exhausted.
    pub previous_producer_id: Option<i64>,
    /// The producer id that replaces an exhausted one once the markers are written.
    pub next_producer_id: Option<i64>,
    /// The epoch before the last bump, unless a new producer caused it. It identifies retries and
    /// is not stored.
    pub last_epoch: Option<i16>,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: Partitions,
    /// Wall-clock time at which the first partition was added, or -1.
    pub start_ms: i64,
    /// Wall-clock time of the last change.
    pub update_ms: i64,
    pub protocol: Protocol,
}

impl Transaction {
    /// The state after InitProducerId.
    pub(crate) fn empty(producer: Producer, timeout_ms: i32, now_ms: i64) -> Self {
        Transaction {
            producer,
            previous_producer_id: None,
            next_producer_id: None,
            last_epoch: None,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::default(),
            start_ms: -1,
            update_ms: now_ms,
            protocol: Protocol::Classic,
        }
    }

    pub(crate) fn is_epoch_exhausted(&self) -> bool {
        self.producer.epoch >= PRODUCER_EPOCH_MAX
    }

    /// Checks that `producer` is the current one.
    pub(crate) fn validate(&self, producer: Producer) -> Result<(), TransactionError> {
        if producer.id != self.producer.id {
            return Err(TransactionError::InvalidProducerIdMapping);
        }
        match producer.epoch == self.producer.epoch && producer.epoch <= PRODUCER_EPOCH_MAX {
            true => Ok(()),
            false => Err(TransactionError::ProducerFenced),
        }
    }

    /// Whether `producer` is the current producer as it was before its last epoch bump.
    pub(crate) fn was_bumped_from(&self, producer: Producer) -> bool {
        let id = match self.producer.epoch {
            0 => self.previous_producer_id,
            _ => Some(self.producer.id),
        };
        id == Some(producer.id) && self.last_epoch == Some(producer.epoch)
    }

    pub(crate) fn contains(&self, topic: &str, partition: i32) -> bool {
        self.partitions.get(topic).is_some_and(|indexes| indexes.contains(&partition))
    }

    /// The state once the outcome is decided.
    pub(crate) fn prepared(&self, is_commit: bool, protocol: Protocol, now_ms: i64) -> Self {
        let mut next = Transaction { protocol, update_ms: now_ms, ..self.clone() };
        next.state = match is_commit {
            true => TransactionState::PrepareCommit,
            false => TransactionState::PrepareAbort,
        };
        if self.state != TransactionState::Ongoing {
            next.start_ms = now_ms;
        }
        if protocol == Protocol::EpochBump {
            next.last_epoch = Some(self.producer.epoch);
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        next
    }

    /// The state once all markers are written.
    pub(crate) fn completed(&self, now_ms: i64) -> Self {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        let partitions = Partitions::default();
        let next = Transaction { state, partitions, update_ms: now_ms, ..self.clone() };
        match self.next_producer_id {
            Some(id) => next.with_producer_id(id),
            None => next,
        }
    }

    /// Replaces an exhausted producer id.
    pub(crate) fn with_producer_id(self, id: i64) -> Self {
        Transaction {
            producer: Producer { id, epoch: 0 },
            previous_producer_id: Some(self.producer.id),
            next_producer_id: None,
            ..self
        }
    }
}
