//! Brings offline replicas back online once their files work again.
//!
//! Lives on: every shard, one task. A rebuild reopens the segments at their last synced state and
//! appends what follows: from other replicas up to the start of the spill log, then from the spill
//! log. The replica keeps spilling meanwhile and switches over under the maintenance lock. A crash
//! at any point restarts from the last checkpoint, which still describes an offline replica.
//!
//! Stale segments of a compacted log (`Purge`) are copied again from the start. One chunk does not
//! show that the source has all their records, so they remain as an unconfirmed stray until the
//! rebuild is complete.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, Peers};
use context::{Images, ShardContext};
use local_store::log::{Log, LogError, Probe, ReadRequest, append_copied};
use record::BatchHeader;
use replica::{
    Backlog, Checkpointer, Flusher, Pace, Partition, Partitions, ReplicaObserver, Spills,
};
use runtime::sync::{Notify, Semaphore};
use runtime::task::{self, Class, yield_if_needed};
use runtime::time::{Instant, sleep};
use upkeep::log_start_of_peers;

use crate::copy::{Copier, CopyBuffer, CopyError, Fetched};
use crate::drives::{LOST, Readiness, Refill};

/// The pause between two rounds over all offline replicas.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// The delay after a failed attempt doubles from the first value to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A rebuild yields to the other offline replicas of the shard after this long.
const SLICE_MAX: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 1 << 20;

/// The attempts to rebuild one replica.
struct Attempts {
    due: Instant,
    backoff: Duration,
    /// The last probe found no directory.
    was_missing: bool,
    /// The last error that was logged.
    error: String,
}

impl Attempts {
    fn new() -> Attempts {
        let (due, backoff) = (Instant::now(), BACKOFF_MIN);
        Attempts { due, backoff, was_missing: false, error: String::new() }
    }

    fn back_off(&mut self) {
        self.due = Instant::now() + self.backoff;
        self.backoff = BACKOFF_MAX.min(self.backoff * 2);
    }

    /// Whether to rebuild after this probe. A missing directory is created only when two probes in
    /// a row miss it: an operator may be moving it back into place.
    fn accepts(&mut self, probe: &Result<Probe, LogError>) -> bool {
        let is_missing = matches!(probe, Ok(Probe::Missing));
        let was_missing = std::mem::replace(&mut self.was_missing, is_missing);
        probe.is_ok() && (!is_missing || was_missing)
    }

    fn failed(&mut self, partition: &Partition, error: &dyn std::fmt::Display) {
        self.back_off();
        let error = error.to_string();
        if error != self.error {
            let dir = partition.log.dir();
            tracing::warn!(dir = %dir.display(), error, "failed to rebuild a replica; will retry");
            self.error = error;
        }
    }
}

/// Brings offline replicas back online.
pub(crate) struct Rebuilder {
    /// Notified when a replica goes offline.
    added: Notify,
    copier: Rc<Copier>,
    refill: Rc<Refill>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    maintenance: Semaphore,
    backlog: Rc<Backlog>,
    spills: Rc<Spills>,
    flusher: Rc<Flusher>,
    checkpointer: Rc<Checkpointer>,
    peers: Rc<Peers>,
}

impl Rebuilder {
    pub(crate) fn new(
        cluster: &ClusterShard,
        copier: &Rc<Copier>,
        refill: &Rc<Refill>,
    ) -> Rc<Rebuilder> {
        let replicas = &cluster.replicas;
        let part = Rc::new(Rebuilder {
            added: Notify::new(),
            copier: copier.clone(),
            refill: refill.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            maintenance: replicas.maintenance.clone(),
            backlog: replicas.backlog.clone(),
            spills: replicas.spills.clone(),
            flusher: replicas.flusher.clone(),
            checkpointer: replicas.checkpointer.clone(),
            peers: cluster.peers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_rebuild_loop(self: Rc<Self>) {
        let mut attempts = BTreeMap::new();
        loop {
            if self.spills.partitions().is_empty() {
                attempts.clear();
                self.added.notified().await;
            }
            // After a change of the shard count, an old checkpoint may still refer to a spill log.
            self.checkpointer.wait_checkpoints_pruned().await;
            sleep(ROUND_INTERVAL).await;
            let partitions = self.spills.partitions();
            attempts.retain(|id, _| self.partitions.get(*id).is_some_and(|it| it.is_offline()));
            let mut ready = Vec::new();
            for partition in partitions {
                let attempts = attempts.entry(partition.id).or_insert_with(Attempts::new);
                // Reopening truncates extents, so the checkpoint below must cover their batches.
                if attempts.due > Instant::now() || partition.extents.has_unapplied_reference() {
                    continue;
                }
                match self.refill.prepare_rebuild(&partition) {
                    Readiness::Ready => {}
                    Readiness::Waiting => continue,
                    Readiness::Lost => {
                        attempts.failed(&partition, &LOST);
                        continue;
                    }
                }
                match !partition.log.is_offline()
                    || attempts.accepts(&partition.log.probe_files().await)
                {
                    true => ready.push(partition),
                    false => attempts.back_off(),
                }
            }
            // Reopening truncates the segments to a state that must be in a checkpoint first.
            let reopens = ready.iter().any(|partition| partition.log.is_offline());
            if reopens && self.checkpointer.checkpoint_now().await.is_err() {
                sleep(BACKOFF_MAX).await;
                continue;
            }
            for partition in ready {
                if let Err(error) = self.rebuild(&partition).await
                    && self.partitions.still_has(&partition)
                    && let Some(attempts) = attempts.get_mut(&partition.id)
                {
                    if matches!(error, CopyError::Log(_)) {
                        partition.log.take_offline();
                    }
                    attempts.failed(&partition, &error);
                }
            }
        }
    }

    /// Works on one replica for about [`SLICE_MAX`], and brings it online if it is complete by
    /// then.
    pub(crate) async fn rebuild(&self, partition: &Rc<Partition>) -> Result<(), CopyError> {
        let log = &partition.log;
        log.reopen().await;
        // Truncates the files, or creates the directory.
        log.append(&[], &[]).await?;
        if self.discard_expired(partition).await? {
            return Ok(());
        }
        let deadline = Instant::now() + SLICE_MAX;
        while log.end_offset() < partition.flush_log().end_offset() {
            if Instant::now() >= deadline {
                log.sync().await?;
                self.backlog.schedule_checkpoint();
                return Ok(());
            }
            match self.extend(partition).await {
                Err(cause @ CopyError::Stale { .. }) => {
                    tracing::warn!(dir = %log.dir().display(), %cause, "copying a stale replica again");
                    // The next round checkpoints that and reopens the log.
                    log.discard_until(0);
                    log.all_may_be_surplus();
                    return Ok(());
                }
                extended => extended?,
            }
        }
        log.sync().await?;
        self.go_online(partition).await
    }

    /// Restarts the segments at the log start offset if the batches that would follow them are
    /// gone. Returns whether it did; the next round then checkpoints that and reopens the log.
    async fn discard_expired(&self, partition: &Partition) -> Result<bool, CopyError> {
        let end = partition.log.end_offset();
        let spill_start = spill_start_from(&partition.flush_log(), end).await;
        if end >= spill_start {
            // Empty segments that begin within the spill log's first batch could not take it.
            let discards =
                end > spill_start && partition.log.bytes() == 0 && partition.is_offline();
            if discards {
                partition.log.discard_until(spill_start);
            }
            return Ok(discards);
        }
        let elsewhere = log_start_of_peers(&self.peers, partition.id).await.unwrap_or(0);
        let log_start = {
            let mut state = partition.state.borrow_mut();
            state.advance_log_start(elsewhere);
            state.log_start_offset()
        };
        partition.log.delete_before(log_start);
        let start = match log_start {
            _ if log_start <= end => return Ok(false),
            _ if log_start >= spill_start => spill_start,
            _ => self.copier.batch_start_on_any(partition.id, log_start).await?,
        };
        let discards = start > end && partition.is_offline();
        if discards {
            partition.log.discard_until(start);
        }
        Ok(discards)
    }

    /// Appends the next batches to the segments.
    async fn extend(&self, partition: &Partition) -> Result<(), CopyError> {
        let (log, spill) = (&partition.log, partition.flush_log());
        let end = log.end_offset();
        let epoch = partition.state.borrow().epochs().epoch_of(end).unwrap_or(0);
        let mut copied = CopyBuffer::at(end, epoch);
        let (spill_start, mut corrupt_until) = (spill_start_from(&spill, end).await, None);
        if end >= spill_start {
            if let Err(error) = read_spill(&spill, &mut copied).await {
                let spill_end = spill.end_offset();
                match self.copier.fetch_from_any(partition.id, &mut copied, spill_end).await {
                    Ok(Fetched::Bytes(_)) => {}
                    Err(stale @ CopyError::Stale { .. }) => {
                        // The source has all these offsets, and the next attempt takes them from
                        // it.
                        spill.delete_before(spill_end);
                        return Err(stale);
                    }
                    Ok(Fetched::CorruptUntil(_)) | Err(_) => return Err(error),
                }
            }
        } else if self.is_only_replica(partition) {
            tracing::error!(
                dir = %log.dir().display(), offsets = ?(end..spill_start),
                "records are lost: the replicas that stored them were removed from the cluster"
            );
            copied.fill_gap(spill_start);
        } else {
            while copied.end < spill_start && !copied.is_enough() && corrupt_until.is_none() {
                let fetched = self.copier.fetch_from_any(partition.id, &mut copied, spill_start);
                if let Fetched::CorruptUntil(until) = fetched.await? {
                    corrupt_until = Some(until);
                }
            }
        }
        let (batches, aborted) = self.copier.drain(partition, &mut copied).await;
        append_copied(log, &batches, &aborted).await?;
        if let Some(until) = corrupt_until {
            tracing::error!(
                dir = %log.dir().display(), offsets = ?(copied.end..until),
                "rebuild skipped records that are corrupt on every available replica"
            );
            log.append_missing(copied.end..until).await?;
        }
        yield_if_needed().await;
        Ok(())
    }

    fn is_only_replica(&self, partition: &Partition) -> bool {
        let image = self.images.current();
        image.placement_by_id(partition.id).is_some_and(|it| *it.replicas == [image.node])
    }

    /// Copies the last spilled batches and directs further flushes to the segments.
    async fn go_online(&self, partition: &Rc<Partition>) -> Result<(), CopyError> {
        let log = &partition.log;
        let _lock = self.maintenance.acquire(1).await;
        // Includes the batch whose write failed, so a fault that the probe missed shows up here.
        self.flusher.flush_to_segments(Pace::Urgent).await?;
        let spill = partition.flush_log();
        if log.end_offset() < spill.log_start_offset() {
            // The spill log was restarted; the next round fetches the gap without holding the lock.
            return Ok(());
        }
        while log.end_offset() < spill.end_offset() {
            self.extend(partition).await?;
        }
        log.sync().await?;
        let epochs = log.leader_epochs().await?;
        if self.partitions.still_has(partition) {
            partition.state.borrow_mut().merge_epochs(&epochs);
            self.spills.detach(partition);
            self.shard.metrics.replicas_rebuilt.add(1);
            tracing::warn!(dir = %log.dir().display(), "replica was rebuilt and is online again");
        }
        Ok(())
    }
}

impl ReplicaObserver for Rebuilder {
    fn hosting_started(self: Rc<Self>) {
        task::spawn(Class::Background, self.run_rebuild_loop()).detach();
    }

    fn spill_changed(self: Rc<Self>, partition: &Partition) {
        if partition.is_offline() {
            self.added.notify_one();
        }
    }
}

/// The base offset of the batch that contains `offset`, which may also be the end of the log.
pub(super) async fn batch_start(spill: &Log, offset: i64) -> Result<i64, LogError> {
    let request = ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
    let first = spill.read(request).await?;
    Ok(BatchHeader::parse(&first.bytes).map_or(offset, |header| header.base_offset))
}

/// Where the spill log can continue segments that reach `end`, at the earliest. That lies before its
/// log start offset if an earlier version has trimmed it to an offset within a batch.
async fn spill_start_from(spill: &Log, end: i64) -> i64 {
    match spill.log_start_offset() {
        start if start < end => end,
        start => batch_start(spill, start).await.unwrap_or(start),
    }
}

async fn read_spill(spill: &Log, copied: &mut CopyBuffer) -> Result<(), CopyError> {
    let offset = copied.end.max(spill.log_start_offset());
    let request =
        ReadRequest { offset, bytes_max: READ_BYTES, min_one_batch: true, offset_end: i64::MAX };
    let corrupt = |error: &dyn std::fmt::Display| CopyError::Invalid(format!("spill log: {error}"));
    let read = spill.read(request).await.map_err(|error| corrupt(&error))?;
    copied.take(&read.bytes, i64::MAX).map_err(|error| corrupt(&error))
}
