//! Appends what begins and ends transactions: verified first batches, and markers (KIP-98,
//! KIP-890).
//!
//! Lives on: the shard that owns the partitions. The markers of one call go into the open windows
//! of their Raft groups, so a commit costs one entry per group. They are always synced: if a marker
//! of a `memory` topic were lost, its transaction would hang.
//!
//! Order: while a producer's request waits for its coordinator, that producer's later requests to
//! this shard wait after it. Other producers do not.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use futures_util::future::join;
use metadata::PartitionId;
use partition::{BatchSource, TxnGuard};
use record::{BatchHeader, EndTxnMarker};
use runtime::Mutant;
use runtime::sync::Semaphore;
use runtime::task::{self, Class};
use runtime::time::{Instant, next_round, wall_clock_ms};

use crate::acks::append_error::{AppendError, Rejected, VerifyError};
use crate::acks::append_part::{AppendPart, AppendResponse, Appended, Origin};
use crate::append::appender::Appender;
use crate::append::times::AppendTimes;
use crate::partitions::passes::pause_between_passes;
use crate::partitions::table::Partitions;
use crate::producers::limiter::ProducerLimiter;
use crate::read::lookups::OffsetLookup;

/// How often the gauges of open transactions are updated.
const GAUGE_INTERVAL: Duration = Duration::from_secs(1);
/// From this `transaction.version` on, the epoch is bumped at the end of each transaction.
const EPOCH_BUMP_FROM: i8 = 2;

/// A coordinator's decision on a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    /// The producer whose transaction ends.
    pub producer_id: i64,
    /// With `transaction.version` 2, the bumped epoch.
    pub producer_epoch: i16,
    /// Commit or abort.
    pub commit: bool,
    /// Fences the markers of earlier coordinators.
    pub coordinator_epoch: i32,
    /// The protocol of the transaction, as in WriteTxnMarkers.
    pub transaction_version: i8,
}

/// The producer of a transactional Produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnProducer {
    /// The producer id of the request's transactional batches.
    pub id: i64,
    /// Their epoch.
    pub epoch: i16,
    /// The client uses `transaction.version` 2.
    pub bumps_epoch: bool,
}

/// A lock for each producer with a request in verification, and the number of its users.
#[derive(Default)]
struct VerificationQueues(RefCell<BTreeMap<i64, (Semaphore, usize)>>);

/// A request's place in the queue of its producer.
struct Queued<'a> {
    queues: &'a VerificationQueues,
    producer_id: i64,
    lock: Semaphore,
}

impl VerificationQueues {
    fn join(&self, producer_id: i64) -> Queued<'_> {
        let mut queues = self.0.borrow_mut();
        let (lock, users) = queues.entry(producer_id).or_insert_with(|| (Semaphore::new(1), 0));
        *users += 1;
        Queued { queues: self, producer_id, lock: lock.clone() }
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut queues = self.queues.0.borrow_mut();
        if let Some((_, users)) = queues.get_mut(&self.producer_id) {
            *users -= 1;
            if *users == 0 {
                queues.remove(&self.producer_id);
            }
        }
    }
}

/// Begins and ends transactions on partitions.
pub struct TransactionWriter {
    shard: ShardContext,
    partitions: Partitions,
    producers: Rc<ProducerLimiter>,
    appender: Rc<Appender>,
    lookups: Rc<OffsetLookup>,
    verifications: VerificationQueues,
}

impl TransactionWriter {
    pub(crate) fn new(
        shard: &ShardContext,
        partitions: &Partitions,
        producers: &Rc<ProducerLimiter>,
        appender: &Rc<Appender>,
        lookups: &Rc<OffsetLookup>,
    ) -> Rc<TransactionWriter> {
        Rc::new(TransactionWriter {
            shard: shard.clone(),
            partitions: partitions.clone(),
            producers: producers.clone(),
            appender: appender.clone(),
            lookups: lookups.clone(),
            verifications: VerificationQueues::default(),
        })
    }

    /// Appends markers and waits up to `time_limit` for them to commit. Returns the results in the
    /// order of the markers. A repeated marker is appended again, and a full disk does not stop it.
    pub async fn write_markers(
        &self,
        markers: Vec<(PartitionId, TxnMarker)>,
        time_limit: Duration,
    ) -> Vec<Result<Appended, Rejected>> {
        self.write_markers_at(markers, wall_clock_ms(), time_limit).await
    }

    /// Like [`TransactionWriter::write_markers`], with the markers' timestamp, and without the
    /// markers that [`partition::PartitionState::omit_marker`] leaves out.
    pub async fn end_transactions(
        &self,
        markers: Vec<(PartitionId, TxnMarker)>,
        timestamp_ms: i64,
        time_limit: Duration,
    ) -> Vec<Result<(), AppendError>> {
        let omit = |(id, marker): &(PartitionId, TxnMarker)| {
            let partition = self.partitions.get(*id)?;
            let mut state = partition.state.borrow_mut();
            if !state.omit_marker(marker.producer_id) {
                return None;
            }
            Some((*id, partition.clone(), state.leadership_generation()))
        };
        let omissions = Vec::from_iter(markers.iter().map(omit));
        let omitted = Vec::from_iter(omissions.iter().flatten().map(|(id, ..)| *id));
        let needed = markers.iter().zip(&omissions).filter(|(_, omission)| omission.is_none());
        let needed = needed.map(|(marker, _)| *marker).collect();

        // The transaction may be open on a newer leader, or again if an earlier marker is lost.
        let confirmation = self.lookups.unconfirmed(&omitted);
        let (written, unconfirmed) =
            join(self.write_markers_at(needed, timestamp_ms, time_limit), confirmation).await;

        let mut written = written.into_iter();
        let results = omissions.into_iter().map(|omission| match omission {
            None => {
                written.next().expect("every marker has a result").map(drop).map_err(|it| it.error)
            }
            Some((id, partition, generation)) => {
                let still_leads = partition.state.borrow().leadership_generation() == generation;
                match still_leads && !unconfirmed.contains(&id) {
                    true => Ok(()),
                    false => Err(AppendError::NotLeader),
                }
            }
        });
        results.collect()
    }

    async fn write_markers_at(
        &self,
        markers: Vec<(PartitionId, TxnMarker)>,
        timestamp_ms: i64,
        time_limit: Duration,
    ) -> Vec<Result<Appended, Rejected>> {
        let part = |(slot, (partition, marker)): (u32, &(PartitionId, TxnMarker))| {
            let TxnMarker { producer_id, producer_epoch, commit, coordinator_epoch, .. } = *marker;
            let batch = EndTxnMarker { commit, coordinator_epoch }.batch(
                producer_id,
                producer_epoch,
                timestamp_ms,
            );
            let records = batch.expect("a marker is small and uncompressed").into();
            AppendPart { slot, partition: *partition, records, missing: None }
        };
        let source_of = |part: &AppendPart| {
            let TxnMarker { coordinator_epoch, transaction_version, .. } =
                markers[part.slot as usize].1;
            BatchSource::Marker {
                coordinator_epoch,
                bumps_epoch: transaction_version >= EPOCH_BUMP_FROM,
            }
        };
        let parts = (0..).zip(&markers).map(part).collect();
        let appended = self.appender.append_from(
            parts,
            Origin::Coordinator,
            source_of,
            Some(time_limit),
            None,
        );
        appended.await.into_iter().map(|(_, result)| result).collect()
    }

    /// Like `Appender::append`, for a client's request with transactional batches. `verify` asks
    /// the coordinator about the partitions on which the transaction is not open yet, and returns
    /// a result for each. The responses are in no particular order.
    pub async fn append_verified(
        &self,
        parts: Vec<AppendPart>,
        origin: Origin,
        time_limit: Option<Duration>,
        times: &AppendTimes,
        producer: TxnProducer,
        verify: impl AsyncFnOnce(Vec<PartitionId>) -> Vec<Result<(), VerifyError>>,
    ) -> Vec<AppendResponse> {
        let began = Instant::recent();
        let queued = self.verifications.join(producer.id);
        let permit = queued.lock.acquire(1).await;
        let (mut accepted, mut unverified, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        for part in parts {
            let header = BatchHeader::parse_prefix(&part.records);
            let guard = match header.is_ok_and(|it| it.is_transactional() && it.has_producer_id()) {
                true => self.transaction_guard(part.partition, producer.id, producer.epoch),
                false => Ok(None),
            };
            match guard {
                Ok(None) => accepted.push(part),
                Ok(Some(guard)) => unverified.push((part, guard)),
                Err(error) => failed.push((part, error)),
            }
        }
        let is_skipped = !producer.bumps_epoch && Mutant::TransactionNotVerified.is_on();
        let results = match unverified.is_empty() || is_skipped {
            true => vec![Ok(()); unverified.len()],
            false => verify(unverified.iter().map(|(part, _)| part.partition).collect()).await,
        };
        assert_eq!(results.len(), unverified.len(), "a verification has one result per partition");
        times.note_transaction(Instant::recent() - began);
        let mut sources = BTreeMap::new();
        for ((part, guard), result) in unverified.into_iter().zip(results) {
            match result {
                Ok(()) => {
                    let bumps_epoch = producer.bumps_epoch;
                    sources.insert(part.slot, BatchSource::VerifiedClient { guard, bumps_epoch });
                    accepted.push(part);
                }
                Err(error) => failed.push((part, error.into())),
            }
        }
        let appender = &self.appender;
        let reject = |(part, error): (AppendPart, _)| {
            (part.slot, Err(appender.rejected_early(&part, error)))
        };
        let mut responses: Vec<_> = failed.into_iter().map(reject).collect();
        // No other request runs before the batches have their offsets or their places in the
        // queues.
        drop((permit, queued));
        let source_of =
            |part: &AppendPart| sources.get(&part.slot).copied().unwrap_or(BatchSource::Client);
        let append = appender.append_from(accepted, origin, source_of, time_limit, Some(times));
        responses.extend(append.await);
        responses
    }

    /// Takes the guard for a verification of this producer on a partition. Returns `None` if the
    /// transaction is already open there.
    ///
    /// # Errors
    /// The epoch is fenced, or this shard does not lead the partition.
    fn transaction_guard(
        &self,
        partition: PartitionId,
        producer_id: i64,
        epoch: i16,
    ) -> Result<Option<TxnGuard>, AppendError> {
        let absent = || AppendError::absent(&self.partitions, partition);
        let partition = self.partitions.get(partition).ok_or_else(absent)?;
        let state = partition.state.borrow();
        match state.accepts_batches() {
            true if state.config().read_only => Err(AppendError::ReadOnly),
            true => Ok(state.transaction_guard(producer_id, epoch)?),
            false => Err(AppendError::NotLeader),
        }
    }

    /// Whether a partition has dropped fences, so that only a producer's coordinator knows the
    /// current epochs.
    pub fn lacks_fences(&self, partition: PartitionId) -> bool {
        let partition = self.partitions.get(partition);
        partition.is_some_and(|it| it.state.borrow().producers().dropped_marker_end().is_some())
    }

    /// Starts the task that updates the gauges of the partitions that this shard leads, and ends
    /// the transactions that a promotion left open.
    pub fn run_gauges(self: &Rc<Self>) {
        let writer = self.clone();
        let run = async move {
            loop {
                next_round(pause_between_passes(&writer.partitions, GAUGE_INTERVAL)).await;
                writer.update_gauges().await;
                crate::transactions::mirrored::abort_mirrored_transactions(
                    &writer.partitions,
                    &writer,
                )
                .await;
            }
        };
        task::spawn(Class::Background, run).detach();
    }

    async fn update_gauges(&self) {
        let now_ms = self.producers.clock_ms();
        let (mut open, mut oldest_ms, mut lag) = (0, now_ms, 0);
        for partition in self.partitions.owned() {
            task::yield_if_slice_used().await;
            let state = partition.state.borrow();
            if state.leads() && !state.transactions().open().is_empty() {
                open += state.transactions().open().len();
                oldest_ms = oldest_ms.min(state.oldest_transaction_since_ms().unwrap_or(now_ms));
                lag = lag.max(state.high_watermark() - state.last_stable_offset());
            }
        }
        let metrics = &self.shard.metrics;
        metrics.open_transactions.set(open as u64);
        metrics.open_transaction_age_ms_max.set((now_ms - oldest_ms) as u64);
        metrics.last_stable_offset_lag_max.set(lag as u64);
    }
}

#[cfg(test)]
mod tests;
