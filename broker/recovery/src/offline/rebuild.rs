//! Brings offline replicas back online once their files work again.
//!
//! Lives on: every shard, one task. A rebuild reopens the segments at their last synced state and
//! appends what follows: from other replicas or strays up to the start of the spill log, then from
//! the spill log. The replica keeps spilling meanwhile and switches over under the maintenance
//! lock. A crash at any point restarts from the last checkpoint, which still describes an offline
//! replica.
//!
//! Stale segments of a compacted log (`Purge`) are copied again from the start. One chunk does not
//! show that the source has all their records, so they remain as an unconfirmed stray until the
//! rebuild is complete.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, Peers};
use context::{Images, ShardContext};
use local_store::log::{LogError, Probe, ReadRequest};
use partition::{Preceding, SourceOffsets};
use replica::{
    Backlog, Checkpointer, Discard, Flusher, Maintenance, OfflineLog, Partition, PartitionReader,
    Partitions, ReplicaObserver, Spill, SpillObsolete, Spills,
};
use runtime::sync::Notify;
use runtime::task::yield_if_needed;
use runtime::time::{Instant, sleep};
use upkeep::log_start_of_peers;

use crate::copy::{Copier, CopyBuffer, CopyError, Fetched, Pipeline};
use crate::drives::{LOST, Readiness, Refill};
use crate::job::spawn_recovery;

/// The pause between two rounds over all offline replicas, unless a copy has used up its slice.
const ROUND_INTERVAL: Duration = Duration::from_millis(250);
/// The delay after a failed attempt doubles from the first value to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// A rebuild yields to the other offline replicas of the shard after this long.
const SLICE_MAX: Duration = Duration::from_secs(2);
const READ_BYTES: usize = 1 << 20;

/// The end of an unreadable spill log, up to which a source has offered newer batches.
struct StaleSpill(i64);

impl SpillObsolete for StaleSpill {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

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
            let dir = partition.dir();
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
    raft: Rc<replica::Raft>,
    maintenance: Maintenance,
    backlog: Rc<Backlog>,
    spills: Rc<Spills>,
    reader: Rc<PartitionReader>,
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
            raft: replicas.raft.clone(),
            maintenance: replicas.maintenance.clone(),
            backlog: replicas.backlog.clone(),
            spills: replicas.spills.clone(),
            reader: replicas.reader.clone(),
            flusher: replicas.flusher.clone(),
            checkpointer: replicas.checkpointer.clone(),
            peers: cluster.peers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_rebuild_loop(self: Rc<Self>) {
        let (mut attempts, mut is_busy) = (BTreeMap::new(), false);
        loop {
            if self.spills.partitions().is_empty() {
                attempts.clear();
                is_busy = false;
                self.added.notified().await;
            }
            // After a change of the shard count, an old checkpoint may still refer to a spill log.
            self.checkpointer.wait_checkpoints_pruned().await;
            if !std::mem::take(&mut is_busy) {
                sleep(ROUND_INTERVAL).await;
            }
            let logs = self.spills.partitions().into_iter().filter_map(|it| OfflineLog::of(&it));
            let logs: Vec<OfflineLog> = logs.collect();
            attempts.retain(|id, _| self.partitions.get(*id).is_some_and(|it| it.is_offline()));
            let mut ready = Vec::new();
            for log in logs {
                let partition = log.partition();
                let attempts = attempts.entry(partition.id).or_insert_with(Attempts::new);
                if attempts.due > Instant::now() {
                    continue;
                }
                let strays = match self.refill.search_strays(&log).await {
                    Ok(strays) => strays,
                    Err(error) => {
                        attempts.failed(partition, &error);
                        continue;
                    }
                };
                if !log.may_reopen() {
                    continue;
                }
                // A new drive or a reopening takes away what the references point to.
                if replica::move_runs_into_wal(&self.raft, partition).await.is_err() {
                    return;
                }
                match self.refill.prepare_rebuild(&log, &strays) {
                    Ok(Readiness::Ready) => {}
                    Ok(Readiness::Waiting) | Err(_) => continue,
                    Ok(Readiness::Lost) => {
                        attempts.failed(partition, &LOST);
                        continue;
                    }
                }
                match !partition.log_summary().is_closed
                    || attempts.accepts(&log.probe_files().await)
                {
                    true => ready.push(log),
                    false => attempts.back_off(),
                }
            }
            // Reopening truncates the segments to a state that must be in a checkpoint first.
            let reopens = ready.iter().any(|log| log.partition().log_summary().is_closed);
            if reopens && self.checkpointer.checkpoint_now().await.is_err() {
                sleep(BACKOFF_MAX).await;
                continue;
            }
            for log in ready {
                let began = Instant::now();
                if let Err(error) = self.rebuild(&log).await
                    && log.spill().is_ok()
                    && let Some(attempts) = attempts.get_mut(&log.partition().id)
                {
                    if matches!(error, CopyError::Log(_)) {
                        log.close();
                    }
                    attempts.failed(log.partition(), &error);
                }
                is_busy |= began.elapsed() >= SLICE_MAX;
            }
        }
    }

    /// Works on one replica for about [`SLICE_MAX`], and brings it online if it is complete by
    /// then.
    pub(crate) async fn rebuild(&self, log: &OfflineLog) -> Result<(), CopyError> {
        log.reopen().await?;
        if let Some(proof) = self.find_expired(log).await? {
            // The next round checkpoints that and reopens the log.
            return Ok(log.discard(proof)?);
        }
        let (deadline, mut ahead) = (Instant::now() + SLICE_MAX, None);
        while lags(log)? {
            if Instant::now() >= deadline {
                log.sync().await?;
                self.backlog.schedule_checkpoint();
                return Ok(());
            }
            match self.extend(log, &mut ahead).await {
                Err(cause @ CopyError::Stale { .. }) => {
                    let dir = log.partition().dir();
                    tracing::warn!(dir = %dir.display(), %cause, "copying a stale replica again");
                    return Ok(log.discard(Discard::Stale)?);
                }
                extended => extended?,
            }
        }
        drop(ahead);
        log.sync().await?;
        self.go_online(log).await
    }

    /// Why the segments must restart at the log start offset, if the batches that would follow them
    /// are gone.
    async fn find_expired(&self, log: &OfflineLog) -> Result<Option<Discard>, CopyError> {
        let partition = log.partition();
        let end = partition.log_summary().end_offset;
        let spill_start = spill_start_from(&log.spill()?, end).await;
        if end >= spill_start {
            // Empty segments that begin within the spill log's first batch could not take it.
            let discards = end > spill_start && partition.log_summary().bytes == 0;
            return Ok(discards.then_some(Discard::Empty { restart_at: spill_start }));
        }
        if let Some(start) = log_start_of_peers(&self.peers, partition.id).await {
            partition.delete_records(&start);
        }
        let log_start = partition.state().log_start_offset();
        let restart_at = match log_start {
            _ if log_start <= end => return Ok(None),
            _ if log_start >= spill_start => spill_start,
            _ if self.has_only_strays(partition, &log.spill()?) => {
                let first = self.refill.first_in_strays(partition, log_start..spill_start).await?;
                first.map_or(log_start, |first| first.min(log_start))
            }
            _ => self.copier.batch_start_on_any(partition.id, log_start).await?,
        };
        Ok((restart_at > end).then_some(Discard::Expired { restart_at }))
    }

    /// Appends the next batches to the segments.
    async fn extend(
        &self,
        log: &OfflineLog,
        ahead: &mut Option<Pipeline>,
    ) -> Result<(), CopyError> {
        let (partition, spill) = (log.partition(), log.spill()?);
        let end = partition.log_summary().end_offset;
        let epoch = partition.state().epochs().epoch_of(end).unwrap_or(0);
        let mut copied = CopyBuffer::at(end, epoch);
        let (spill_start, mut corrupt_until) = (spill_start_from(&spill, end).await, None);
        if end >= spill_start {
            if let Some(lost_end) = blank_until(partition, &spill, end).await {
                match self.refill.has_discarded(&spill) {
                    true => self.take_or_skip(partition, &mut copied, lost_end).await?,
                    false => corrupt_until = self.take_lost(partition, &mut copied, lost_end).await,
                }
            } else if let Err(error) = read_spill(&spill, &mut copied).await {
                let spill_end = spill.summary().end_offset;
                match self
                    .copier
                    .fetch_from_any(partition.id, &mut copied, spill_end, &mut None)
                    .await
                {
                    Ok(Fetched::Bytes(_)) => {}
                    Err(stale @ CopyError::Stale { .. }) => {
                        // The source has all these offsets, and the next attempt takes them from
                        // it.
                        log.give_up_spill(&spill, &StaleSpill(spill_end));
                        return Err(stale);
                    }
                    Ok(Fetched::CorruptUntil(_)) | Err(_) => return Err(error),
                }
            }
        } else if self.has_only_strays(partition, &spill) {
            self.take_or_skip(partition, &mut copied, spill_start).await?;
        } else {
            corrupt_until = self.take_gap(partition, &mut copied, spill_start, ahead).await?;
        }
        let (batches, aborted) = self.copier.drain(partition, &mut copied).await;
        log.append(&batches, &aborted).await?;
        if let Some(until) = corrupt_until {
            tracing::error!(
                dir = %partition.dir().display(), offsets = ?(copied.end..until),
                "rebuild skipped records that are lost, or corrupt on every available replica"
            );
            log.append_missing(copied.end..until).await?;
        }
        yield_if_needed().await;
        Ok(())
    }

    /// Adds the next batches of the strays to `copied`, after the offsets that no stray has.
    async fn take_or_skip(
        &self,
        partition: &Partition,
        copied: &mut CopyBuffer,
        offset_end: i64,
    ) -> Result<(), CopyError> {
        let offset = copied.end;
        if self.take_from_strays(partition, copied, offset_end).await {
            return Ok(());
        }
        let found = self.refill.batches_after_loss(partition, offset..offset_end).await?;
        let until = found.first().map_or(offset_end, |(first, _)| first.base_offset);
        copied.fill_gap(until);
        let is_cleaned = until < partition.state().purge().offset();
        if (is_cleaned || partition.log_summary().is_compacted) && !found.is_empty() {
            // Compaction leaves too many gaps to search the strays for each.
            for (_, batch) in &found {
                copied.take(batch, offset_end).expect("the search has verified the batches");
            }
        } else {
            tracing::error!(
                dir = %partition.dir().display(), offsets = ?(offset..until),
                "records are lost: the replicas or drives that stored them were removed"
            );
        }
        Ok(())
    }

    /// Adds the next batches before the spill log to `copied`. Returns how far the following ones
    /// are missing, if they are.
    async fn take_gap(
        &self,
        partition: &Partition,
        copied: &mut CopyBuffer,
        spill_start: i64,
        ahead: &mut Option<Pipeline>,
    ) -> Result<Option<i64>, CopyError> {
        while copied.end < spill_start && !copied.is_enough() {
            let error =
                match self.copier.fetch_from_any(partition.id, copied, spill_start, ahead).await {
                    Ok(Fetched::Bytes(_)) => continue,
                    Ok(Fetched::CorruptUntil(until)) => return Ok(Some(until)),
                    Err(stale @ CopyError::Stale { .. }) => return Err(stale),
                    Err(error) => error,
                };
            // All replicas may be offline, and have given up the spill logs with these batches.
            let lost = partition.state().lost_ranges().at(copied.end);
            if let Some(lost) = lost {
                return Ok(self
                    .take_lost(partition, copied, lost.end_offset.min(spill_start))
                    .await);
            }
            self.take_from_strays(partition, copied, spill_start).await;
            return if copied.end > copied.written { Ok(None) } else { Err(error) };
        }
        Ok(None)
    }

    /// Adds the next batches of a lost range to `copied`, or returns how far they are missing. The
    /// repair asks the other replicas later: they may be offline and waiting for the same records.
    async fn take_lost(
        &self,
        partition: &Partition,
        copied: &mut CopyBuffer,
        offset_end: i64,
    ) -> Option<i64> {
        let offset = copied.end;
        if self.take_from_strays(partition, copied, offset_end).await {
            return None;
        }
        let until = self.reader.skippable_until(partition, offset..offset_end).await;
        Some(until.ok().filter(|until| *until > offset).unwrap_or(offset_end))
    }

    /// Adds the next batches to `copied`, and returns whether a stray had them.
    async fn take_from_strays(
        &self,
        partition: &Partition,
        copied: &mut CopyBuffer,
        offset_end: i64,
    ) -> bool {
        let offset = copied.end;
        // The first batch may begin before the log start offset, where no leader epoch is known.
        let first = offset.max(partition.state().log_start_offset());
        let request =
            ReadRequest { offset: first, bytes_max: READ_BYTES, min_one_batch: true, offset_end };
        if let Ok(Some(read)) = self.reader.read_strays(partition, request).await {
            copied.take(&read.bytes, offset_end).expect("the search has verified the batches");
            let uncompacted = SourceOffsets::default();
            partition.advance_purge(|it| {
                it.extended(Preceding::Batches(offset), uncompacted, copied.end)
            });
        }
        copied.end > offset
    }

    /// Whether no other replica will supply the records before the spill log.
    fn has_only_strays(&self, partition: &Partition, spill: &Spill) -> bool {
        self.is_only_replica(partition)
            || (self.refill.has_discarded(spill) && self.refill.may_discard(partition))
    }

    fn is_only_replica(&self, partition: &Partition) -> bool {
        let image = self.images.current();
        image.placement_by_id(partition.id).is_some_and(|it| *it.replicas == [image.node])
    }

    /// Copies the last spilled batches and directs further flushes to the segments.
    async fn go_online(&self, log: &OfflineLog) -> Result<(), CopyError> {
        let (partition, lock) = (log.partition(), self.maintenance.lock().await);
        // Includes the batch whose write failed, so a fault that the probe missed shows up here.
        self.flusher.flush_to_segments(&lock).await?;
        if partition.log_summary().end_offset < log.spill()?.summary().start_offset {
            // The spill log was restarted; the next round fetches the gap without holding the lock.
            return Ok(());
        }
        while lags(log)? {
            self.extend(log, &mut None).await?;
        }
        log.go_online(&lock, &self.spills).await?;
        self.shard.metrics.replicas_rebuilt.add(1);
        tracing::warn!(dir = %partition.dir().display(), "replica was rebuilt and is online again");
        // Until a checkpoint lists it as online, a start needs the drive of the spill log too.
        if self.shard.node.drives.is_several() && self.is_only_replica(partition) {
            self.checkpointer.checkpoint(&lock).await?;
        }
        Ok(())
    }
}

impl ReplicaObserver for Rebuilder {
    fn hosting_started(self: Rc<Self>) {
        spawn_recovery(self.run_rebuild_loop());
    }

    fn spill_changed(self: Rc<Self>, partition: &Partition) {
        if partition.is_offline() {
            self.added.notify_one();
        }
    }
}

/// Whether the segments end before the spill log.
fn lags(log: &OfflineLog) -> Result<bool, LogError> {
    Ok(log.partition().log_summary().end_offset < log.spill()?.summary().end_offset)
}

/// Where the spill log can continue segments that reach `end`, at the earliest. That lies before its
/// log start offset if an earlier version has trimmed it to an offset within a batch.
async fn spill_start_from(spill: &Spill, end: i64) -> i64 {
    match spill.summary().start_offset {
        start if start < end => end,
        start => spill.batch_start(start).await.unwrap_or(start),
    }
}

/// The end of the lost range at `offset`, if the spill log has a blank batch there.
async fn blank_until(partition: &Partition, spill: &Spill, offset: i64) -> Option<i64> {
    let lost = partition.state().lost_ranges().at(offset)?;
    spill.read(offset, 1).await.err()?.corrupt_segment()?;
    Some(lost.end_offset.min(spill.summary().end_offset))
}

async fn read_spill(spill: &Spill, copied: &mut CopyBuffer) -> Result<(), CopyError> {
    let offset = copied.end.max(spill.summary().start_offset);
    let corrupt = |error: &dyn std::fmt::Display| CopyError::Invalid(format!("spill log: {error}"));
    let read = spill.read(offset, READ_BYTES).await.map_err(|error| corrupt(&error))?;
    copied.take(&read.bytes, i64::MAX).map_err(|error| corrupt(&error))
}
