//! The state of one producer on one partition, and the checks for its next batch.
//!
//! Pure. Source: Kafka's `ProducerStateEntry` and `ProducerAppendInfo`; KIP-98, KIP-360, KIP-890.
//!
//! Invariant: `batches` holds at most [`BATCHES_MAX`] committed batches of the current epoch plus
//! those in flight, oldest first, with ascending offsets and sequences.

use std::collections::VecDeque;

use record::{BatchHeader, increment_sequence};
use runtime::Mutant;
use serde::{Deserialize, Serialize};

/// Batches kept per producer: as many as a client may have in flight (`max.in.flight.requests`).
pub const BATCHES_MAX: usize = 5;

/// The sequences and offsets of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchSequence {
    /// Sequence of its first record.
    pub first_sequence: i32,
    /// Sequence of its last record (wraps from `i32::MAX` to 0).
    pub last_sequence: i32,
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// The batch's max timestamp in ms, which is returned in the response to a duplicate.
    pub timestamp: i64,
}

/// One producer of a partition, as DescribeProducers reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer's id.
    pub producer_id: i64,
    /// Newest epoch seen.
    pub epoch: i16,
    /// Sequence of the last record in that epoch, or -1.
    pub last_sequence: i32,
    /// Max timestamp of its last batch or marker, ms.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_start: Option<i64>,
}

/// The result of a successful sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is new and must be appended.
    Append,
    /// The batch is already in the log; respond with these offsets.
    Duplicate(BatchSequence),
}

/// Why a batch contradicts the state of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// The producer was fenced by a newer epoch.
    #[error("producer {producer_id} has epoch {known}, the batch has {found}")]
    StaleEpoch {
        /// The producer's id.
        producer_id: i64,
        /// Newest epoch seen.
        known: i16,
        /// Epoch of the batch.
        found: i16,
    },
    /// A sequence gap, or a duplicate of a batch that is too old to be recognised.
    #[error("producer {producer_id}: expected sequence {expected}, the batch starts at {found}")]
    OutOfOrder {
        /// The producer's id.
        producer_id: i64,
        /// The only acceptable first sequence.
        expected: i32,
        /// The batch's first sequence.
        found: i32,
    },
    /// A marker comes from a coordinator that has been replaced.
    #[error("the marker has coordinator epoch {found}, an earlier one had {known}")]
    StaleCoordinator {
        /// Newest coordinator epoch seen.
        known: i32,
        /// Coordinator epoch of the marker.
        found: i32,
    },
    /// The batch would open a transaction, but a marker or a new leader has made its verification
    /// obsolete. A retry is verified again.
    #[error("the transaction changed while the batch was verified")]
    NotVerified,
    /// The batch is not transactional, but its producer has an open transaction.
    #[error("expected a transactional batch: the producer has an open transaction")]
    TransactionOpen,
    /// The batch repeats one whose records are lost, so it must not be acknowledged.
    #[error("the batch was appended before, but its records are lost")]
    OriginalLost,
}

/// A transaction with records on the partition and no marker yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenTransaction {
    pub first_offset: i64,
    /// Broker wall clock at its first batch, ms.
    pub since_ms: i64,
}

/// The state that only transactional producers have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TxnState {
    pub open: Option<OpenTransaction>,
    coordinator_epoch: i32,
    /// The timestamp of the last marker, unless a batch followed it.
    marker_timestamp: Option<i64>,
    /// A marker began the current epoch, and no batch has followed.
    is_epoch_unused: bool,
    /// The offset after the last marker without an epoch bump that this replica proposed.
    #[serde(skip)]
    pub unbumped_marker_end: i64,
    /// The offset after the last marker since the state was restored.
    #[serde(skip)]
    pub marker_end: i64,
}

impl Default for TxnState {
    fn default() -> TxnState {
        TxnState {
            open: None,
            coordinator_epoch: -1,
            marker_timestamp: None,
            is_epoch_unused: false,
            unbumped_marker_end: 0,
            marker_end: 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Producer {
    pub epoch: i16,
    /// Broker wall clock at the last append, ms; expiry counts from it.
    pub seen_ms: i64,
    pub batches: VecDeque<BatchSequence>,
    /// Snapshots store this separately, so that their first part keeps its released format.
    #[serde(skip)]
    pub txn: Option<Box<TxnState>>,
}

impl Producer {
    /// A producer that has written nothing.
    pub fn new() -> Producer {
        // Most producers of a flood write only once.
        Producer { epoch: -1, seen_ms: 0, batches: VecDeque::with_capacity(1), txn: None }
    }

    pub fn open_transaction(&self) -> Option<OpenTransaction> {
        self.txn.as_ref()?.open
    }

    pub fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), SequenceError> {
        if epoch >= self.epoch {
            return Ok(());
        }
        if Mutant::OldProducerEpochTaken.is_on() {
            return Ok(());
        }
        Err(SequenceError::StaleEpoch { producer_id, known: self.epoch, found: epoch })
    }

    /// Checks the epoch and sequence of a client's batch.
    pub fn check_sequence(&self, batch: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        let producer_id = batch.producer_id;
        let found = batch.base_sequence;
        self.check_epoch(producer_id, batch.producer_epoch)?;

        let is_first = batch.producer_epoch > self.epoch
            || self.txn.as_ref().is_some_and(|txn| txn.is_epoch_unused);
        let same = |it: &&BatchSequence| {
            it.first_sequence == found && it.last_sequence == batch.last_sequence()
        };
        let expected = match self.batches.back() {
            _ if is_first => 0,
            Some(last) => match self.batches.iter().rev().take(BATCHES_MAX).find(same) {
                Some(original) => return Ok(SequenceCheck::Duplicate(*original)),
                None => increment_sequence(last.last_sequence, 1),
            },
            None => found,
        };

        if expected != found {
            return Err(SequenceError::OutOfOrder { producer_id, expected, found });
        }
        Ok(SequenceCheck::Append)
    }

    /// Checks a marker. With `bumps_epoch` it ends the transaction of an earlier epoch, so one with
    /// the epoch of the open transaction is a late duplicate of the previous transaction's marker.
    pub fn check_marker(
        &self,
        batch: &BatchHeader,
        coordinator_epoch: i32,
        bumps_epoch: bool,
    ) -> Result<(), SequenceError> {
        let producer_id = batch.producer_id;
        let found = batch.producer_epoch;
        self.check_epoch(producer_id, found)?;

        // The largest epoch cannot be bumped; its producer id is retired.
        let is_late = bumps_epoch && found == self.epoch && found < i16::MAX;
        if is_late && self.open_transaction().is_some() {
            return Err(SequenceError::StaleEpoch { producer_id, known: self.epoch, found });
        }

        match self.txn.as_ref().map(|txn| txn.coordinator_epoch) {
            Some(known) if known > coordinator_epoch => {
                Err(SequenceError::StaleCoordinator { known, found: coordinator_epoch })
            }
            _ => Ok(()),
        }
    }

    /// Records a data batch. `committed_end` is the partition's first uncommitted offset.
    pub fn append(&mut self, batch: &BatchHeader, committed_end: i64, now_ms: i64) {
        self.enter_epoch(batch.producer_epoch, now_ms);

        if batch.is_transactional() && batch.records_count > 0 {
            let opened = OpenTransaction { first_offset: batch.base_offset, since_ms: now_ms };
            let txn = self.txn.get_or_insert_default();
            txn.open.get_or_insert(opened);
        }
        if let Some(txn) = &mut self.txn {
            txn.marker_timestamp = None;
            txn.is_epoch_unused = false;
        }

        let is_known =
            self.batches.back().is_some_and(|last| last.last_offset >= batch.base_offset);
        if is_known {
            return;
        }

        self.batches.push_back(BatchSequence {
            first_sequence: batch.base_sequence,
            last_sequence: batch.last_sequence(),
            base_offset: batch.base_offset,
            last_offset: batch.last_offset(),
            timestamp: batch.max_timestamp,
        });
        while self.has_excess_batches(committed_end) {
            self.batches.pop_front();
        }
    }

    /// Whether the oldest batch must be dropped.
    fn has_excess_batches(&self, committed_end: i64) -> bool {
        let count = self.batches.len();
        let has_enough_committed =
            count > BATCHES_MAX && self.batches[BATCHES_MAX - 1].last_offset < committed_end;
        has_enough_committed || count > 4 * BATCHES_MAX
    }

    /// Records a marker.
    pub fn end_transaction(&mut self, batch: &BatchHeader, coordinator_epoch: i32, now_ms: i64) {
        let is_new_epoch = self.enter_epoch(batch.producer_epoch, now_ms);
        let txn = self.txn.get_or_insert_default();
        txn.open = None;
        txn.marker_end = batch.next_offset();
        txn.coordinator_epoch = coordinator_epoch;
        txn.marker_timestamp = Some(batch.max_timestamp);
        txn.is_epoch_unused |= is_new_epoch;
    }

    /// Returns whether the epoch changed.
    fn enter_epoch(&mut self, epoch: i16, now_ms: i64) -> bool {
        self.seen_ms = now_ms;

        let has_changed = self.epoch != epoch;
        self.epoch = epoch;
        if has_changed {
            self.batches.clear();
        }
        has_changed
    }

    /// Drops the batches at and after `end`. Returns whether any state remains.
    pub fn truncate(&mut self, end: i64) -> bool {
        self.batches.retain(|batch| batch.last_offset < end);
        !self.batches.is_empty() || self.txn.is_some()
    }

    pub fn describe(&self, producer_id: i64) -> ActiveProducer {
        let (last, txn) = (self.batches.back(), self.txn.as_deref());
        let marker_timestamp = txn.and_then(|txn| txn.marker_timestamp);
        ActiveProducer {
            producer_id,
            epoch: self.epoch,
            last_sequence: last.map_or(-1, |last| last.last_sequence),
            last_timestamp: marker_timestamp.or(last.map(|last| last.timestamp)).unwrap_or(-1),
            coordinator_epoch: txn.map_or(-1, |txn| txn.coordinator_epoch),
            transaction_start: self.open_transaction().map(|open| open.first_offset),
        }
    }
}
