//! Decides whether a leader may append a producer's batch, given the batch's source.
//!
//! Pure. A client's first batch of a transaction needs a [`TxnGuard`], which is taken before the
//! coordinator is asked whether the partition belongs to the transaction (KIP-890). If the marker
//! arrives before the batch is appended, the batch would open a transaction that nothing ends. A
//! marker that bumps the epoch fences such a batch; any other marker invalidates the guard.
//!
//! Kafka keeps a table of verifications in progress. Here a guard is just a position in the log,
//! so an abandoned verification leaves nothing behind.

use record::BatchHeader;

use crate::partition_state::PartitionState;
use crate::producer::{Producer, SequenceCheck, SequenceError};
use crate::producer_state::ProducerStates;

/// Where a partition's log ended when a verification began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnGuard {
    leader_epoch: i32,
    log_end_offset: i64,
    omitted_markers: u64,
}

/// The source of a batch, which determines its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchSource {
    /// A client, without a verification.
    Client,
    /// A client whose coordinator has confirmed that the partition is in the transaction.
    VerifiedClient {
        /// Taken before the verification.
        guard: TxnGuard,
        /// The client bumps its epoch with each transaction, so the first sequence is 0.
        bumps_epoch: bool,
    },
    /// A coordinator of this node. Its batches have no sequences.
    Coordinator,
    /// A transaction coordinator; the batch is a marker.
    Marker {
        /// The epoch of that coordinator.
        coordinator_epoch: i32,
        /// The marker's epoch is above that of the transaction (`transaction.version` 2).
        bumps_epoch: bool,
    },
}

impl TxnGuard {
    /// Whether no marker can have ended the transaction since the guard was taken.
    fn is_valid(self, producers: &ProducerStates, producer_id: i64, leader_epoch: i32) -> bool {
        let txn = producers.get(producer_id).and_then(|producer| producer.txn.as_ref());
        self.leader_epoch == leader_epoch
            && self.omitted_markers == producers.omitted_markers()
            && txn.is_none_or(|txn| txn.unbumped_marker_end <= self.log_end_offset)
            && producers.dropped_marker_end().is_none_or(|end| end <= self.log_end_offset)
    }
}

/// Whether the producer has a transaction open in this epoch.
fn is_ongoing(producer: Option<&Producer>, epoch: i16) -> bool {
    producer.is_some_and(|it| it.epoch == epoch && it.open_transaction().is_some())
}

/// Checks a batch with a producer id on the leader of `leader_epoch`. Changes no state.
pub(super) fn check(
    producers: &ProducerStates,
    batch: &BatchHeader,
    source: BatchSource,
    leader_epoch: i32,
) -> Result<SequenceCheck, SequenceError> {
    let producer_id = batch.producer_id;
    let epoch = batch.producer_epoch;
    let producer = producers.get(producer_id);

    let checked = match (source, producer) {
        (_, None) => Ok(SequenceCheck::Append),
        (BatchSource::Marker { coordinator_epoch, bumps_epoch }, Some(producer)) => producer
            .check_marker(batch, coordinator_epoch, bumps_epoch)
            .map(|()| SequenceCheck::Append),
        (BatchSource::Coordinator, Some(producer)) => {
            producer.check_epoch(producer_id, epoch).map(|()| SequenceCheck::Append)
        }
        (_, Some(producer)) => producer.check_sequence(batch),
    };

    // A missing verification is reported in preference to a sequence that is out of order.
    if !matches!(checked, Ok(SequenceCheck::Append) | Err(SequenceError::OutOfOrder { .. })) {
        return checked;
    }

    if !batch.is_transactional() {
        let checked = checked?;
        if producer.and_then(Producer::open_transaction).is_some() {
            return Err(SequenceError::TransactionOpen);
        }
        return Ok(checked);
    }

    match source {
        BatchSource::Coordinator | BatchSource::Marker { .. } => checked,
        _ if is_ongoing(producer, epoch) => checked,
        BatchSource::VerifiedClient { guard, bumps_epoch }
            if guard.is_valid(producers, producer_id, leader_epoch) =>
        {
            let found = batch.base_sequence;
            let skips_first_sequence =
                bumps_epoch && found != 0 && producer.is_none_or(|it| it.batches.is_empty());
            if skips_first_sequence {
                return Err(SequenceError::OutOfOrder { producer_id, expected: 0, found });
            }
            checked
        }
        BatchSource::Client | BatchSource::VerifiedClient { .. } => Err(SequenceError::NotVerified),
    }
}

impl PartitionState {
    /// Takes the guard that a batch of this producer and epoch needs to open a transaction. Returns
    /// `None` if the transaction is already open.
    ///
    /// # Errors
    /// The epoch is fenced.
    pub fn transaction_guard(
        &self,
        producer_id: i64,
        epoch: i16,
    ) -> Result<Option<TxnGuard>, SequenceError> {
        let producer = self.producers().get(producer_id);
        if let Some(producer) = producer {
            producer.check_epoch(producer_id, epoch)?;
        }
        if is_ongoing(producer, epoch) {
            return Ok(None);
        }

        Ok(Some(TxnGuard {
            leader_epoch: self.leader_epoch(),
            log_end_offset: self.log_end_offset(),
            omitted_markers: self.producers().omitted_markers(),
        }))
    }
}
