//! Writes a coordinator's appends to its partition; one task at a time does.
//!
//! Ordering: records reach the partition in ticket order. One batch is in flight at a time, and it
//! carries everything that was queued when it started, up to the topic's limit (group commit, as in
//! the WAL). If a batch fails, all later queued appends fail too, as the state machine's contract
//! requires, so an append that can never be written is rejected before it is queued. A batch that
//! still waits for space when the coordinator shard closes is dropped: this node may lead the
//! partition again by then, with a new coordinator shard that knows nothing of the batch.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use coordinator_core::{Append, AppendFailure, AppendKind, Event, Marker, StateMachine};
use replica::{AppendError, AppendPart, Appended, Origin, Rejected, SequenceError, TxnMarker};
use runtime::Mutant;
use runtime::task::Class;

use crate::coordinator_shard::CoordinatorShard;
use crate::outbox::Batch;
use crate::{Coordinator, CoordinatorRuntime};

/// Appends never time out. A record becomes durable or the node fails; giving up earlier would let
/// the coordinator's memory diverge from its log.
const UNTIL_DURABLE: Duration = Duration::from_secs(u32::MAX as u64);
/// How long records that no request waits for, such as the last one of a transaction, wait for a
/// request whose sync they can share.
const LINGER_MAX: Duration = Duration::from_millis(5);
/// The level of `transaction.version` at which every transaction ends with an epoch bump.
const EPOCH_BUMP_VERSION: i8 = 2;

impl<S: Coordinator> CoordinatorShard<S> {
    /// Queues appends and starts the writer if it is idle.
    pub(crate) fn enqueue(
        self: &Rc<Self>,
        runtime: &Rc<CoordinatorRuntime<S>>,
        appends: Vec<Append>,
    ) {
        let too_large = self.outbox.borrow_mut().push(appends, self.batch_bytes_max(runtime));
        if !self.outbox.borrow().is_empty() && !self.writing.replace(true) {
            runtime.spawn(Class::Latency, |runtime| self.clone().write(runtime));
        }
        if let Some(ticket) = too_large {
            // Fail immediately, so that only appends from the same event fail with it.
            self.handle(runtime, Event::AppendFailed(ticket, AppendFailure::TooLarge));
        }
    }

    /// Writes until nothing is queued.
    async fn write(self: Rc<Self>, runtime: Rc<CoordinatorRuntime<S>>) {
        let _ = runtime::time::timeout(LINGER_MAX, self.awaited()).await;
        while let Some(batch) = self.next_batch(&runtime) {
            match self.unless_closed(self.append(&runtime, &batch)).await.flatten() {
                Some(Ok(appended)) => {
                    self.modify(|machine| machine.appended_at(batch.first, appended.base_offset.0));
                    self.handle(&runtime, Event::Appended(batch.last));
                }
                Some(Err(Rejected { error, .. })) => {
                    tracing::warn!(
                        topic = S::TOPIC, partition = self.partition.index, %error,
                        "coordinator append failed"
                    );
                    self.outbox.borrow_mut().clear();
                    self.handle(&runtime, Event::AppendFailed(batch.first, as_failure(&error)));
                }
                None => break,
            }
        }
        self.writing.set(false);
        self.changed.notify_waiters();
    }

    async fn append(
        &self,
        runtime: &CoordinatorRuntime<S>,
        batch: &Batch,
    ) -> Option<Result<Appended, Rejected>> {
        let partition = self.partition;
        if let AppendKind::Marker(marker) = batch.kind {
            let markers = vec![(partition, to_txn_marker(marker))];
            return runtime.transactions.write_markers(markers, UNTIL_DURABLE).await.pop();
        }
        let part = AppendPart { slot: 0, partition, records: batch.bytes.clone(), missing: None };
        let wait = (!Mutant::CommitBeforeDurable.is_on()).then_some(UNTIL_DURABLE);
        let mut results = runtime.appender.append(vec![part], Origin::Coordinator, wait).await;
        results.pop().map(|(_, result)| result)
    }

    fn next_batch(&self, runtime: &CoordinatorRuntime<S>) -> Option<Batch> {
        let bytes_max = self.batch_bytes_max(runtime);
        self.outbox.borrow_mut().next_batch(bytes_max, runtime::time::wall_clock_ms())
    }

    /// The topic's current limit on the size of a batch.
    fn batch_bytes_max(&self, runtime: &CoordinatorRuntime<S>) -> usize {
        runtime.partitions.get(self.partition).map_or(usize::MAX, |partition| {
            let config = partition.state().config().clone();
            let segment_bytes = usize::try_from(config.segment_bytes).unwrap_or(usize::MAX);
            segment_bytes.min(config.max_message_bytes)
        })
    }
}

/// The marker as the replica layer takes it.
pub fn to_txn_marker(marker: Marker) -> TxnMarker {
    TxnMarker {
        producer_id: marker.producer.id,
        producer_epoch: marker.producer.epoch,
        commit: marker.is_commit,
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: if marker.bumps_epoch { EPOCH_BUMP_VERSION } else { 0 },
    }
}

fn as_failure(error: &AppendError) -> AppendFailure {
    match error {
        AppendError::UnknownPartition | AppendError::NotLeader | AppendError::Stopping => {
            AppendFailure::NotLeader
        }
        AppendError::Sequence(SequenceError::StaleEpoch { .. }) => AppendFailure::ProducerFenced,
        AppendError::Sequence(SequenceError::StaleCoordinator { .. }) => {
            AppendFailure::CoordinatorFenced
        }
        AppendError::TooLarge { .. } => AppendFailure::TooLarge,
        AppendError::Batch(rejection)
            if rejection.kind() == record::RejectionKind::MessageTooLarge =>
        {
            AppendFailure::TooLarge
        }
        AppendError::Batch(_)
        | AppendError::Sequence(_)
        | AppendError::Unverified(_)
        | AppendError::DiskFull
        | AppendError::Offline
        | AppendError::NotEnoughReplicas
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::TooEarly
        | AppendError::InvalidRecord { .. }
        | AppendError::CheckUnavailable(_)
        | AppendError::ConditionFailed { .. }
        | AppendError::Claimed
        | AppendError::ReadOnly
        | AppendError::Deleting
        | AppendError::TooManyProducers
        | AppendError::TimedOut => AppendFailure::NotAvailable,
    }
}
