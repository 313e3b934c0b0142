//! Retention: advances log start offsets, deletes the segments before them, and expires producers.
//!
//! Lives on: every shard, one background task. It checks all partitions every
//! `log.retention.check.interval.ms`, and a single partition as soon as its log start offset moves.
//!
//! Only the leader applies `retention.ms` and `retention.bytes`. It proposes the new log start
//! offset through the Raft log (`LogStartProposer`), and every replica deletes its own segments before
//! that offset, so a new leader never serves records that its predecessor had purged. A sole
//! replica skips the Raft log and records the offset in its checkpoint, which works without any
//! free space.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use local_store::log::{LogError, LogStore};
use local_store::wal::Wal;
use metadata::{FormatVersion, PartitionId};
use replica::{
    Backlog, Checkpointer, ColdReader, DiskState, Hook, LogStartProposer, Maintenance, Observers,
    OnlineLog, Partition, Partitions, ProducerLimiter, ReplicaObserver, SegmentErrors,
    pause_between_passes,
};
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{self, Instant};

use crate::ballast::Ballast;
use crate::log_start_peers::LogStartPeers;

/// Longest interval between checks while a drive is full.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(5);
/// One attempt may end with the release of the ballast, one with a roll, and one with the deletion.
const FULL_DISK_ATTEMPTS: usize = 3;

/// Work that the retention task does ahead of its next periodic check.
#[derive(Default)]
pub(crate) struct RetentionQueue {
    /// Partitions whose log start offset moved; bounded by the partitions of the shard.
    moved: RefCell<BTreeSet<PartitionId>>,
    check_requested: Cell<bool>,
    wake: Notify,
}

/// Deletes expired segments.
pub(crate) struct Retention {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub wal: Rc<Wal>,
    pub log_store: Rc<LogStore>,
    pub maintenance: Maintenance,
    pub backlog: Rc<Backlog>,
    pub disk: Rc<DiskState>,
    pub observers: Observers,
    pub checkpointer: Rc<Checkpointer>,
    pub log_start: Rc<LogStartProposer>,
    pub producers: Rc<ProducerLimiter>,
    pub segment_errors: Rc<SegmentErrors>,
    pub log_start_peers: Rc<LogStartPeers>,
    pub ballast: Rc<Ballast>,
    pub cold_reader: Hook<dyn ColdReader>,
    pub queue: RetentionQueue,
}

impl ReplicaObserver for Retention {
    /// Schedules the deletion of the segments before the new log start offset.
    fn log_start_advanced(self: Rc<Self>, id: PartitionId) {
        self.queue.moved.borrow_mut().insert(id);
        self.queue.wake.notify_one();
    }
}

impl Retention {
    /// Starts the background task.
    pub fn start(self: Rc<Self>) {
        task::spawn(Class::Background, async move { self.run_retention_loop().await }).detach();
    }

    /// Requests a check of all partitions.
    pub fn check_now(&self) {
        self.queue.check_requested.set(true);
        self.queue.wake.notify_one();
    }

    async fn run_retention_loop(&self) {
        let mut last_check = Instant::now();
        loop {
            let mut interval = pause_between_passes(
                &self.partitions,
                self.shard.node.config.retention_check_interval,
            );
            if self.disk.has_shortage() {
                interval = interval.min(FULL_DISK_INTERVAL);
            }
            let wait = interval.saturating_sub(last_check.elapsed());
            let timed_out = time::timeout(wait, self.queue.wake.notified()).await.is_err();
            task::yield_now().await;
            let moved = self.queue.moved.take();
            let requested = self.queue.check_requested.take();
            if timed_out || requested || last_check.elapsed() >= interval {
                self.release_wal_space().await;
                self.advance_log_starts().await;
                self.trim_logs(self.partitions.owned()).await;
                last_check = Instant::now();
            } else if self.checkpointer.is_settled() {
                // Entries replayed during the start are left to the first periodic check.
                let moved = moved.into_iter().filter_map(|id| self.partitions.get(id));
                self.trim_logs(moved.collect()).await;
            }
        }
    }

    /// If the WAL is on a full drive, releases the files that a checkpoint makes unnecessary.
    ///
    /// Files kept for reuse are deleted only if they are what fills the drive. Otherwise produce
    /// would resume, the WAL would grow back, and the state would flap.
    async fn release_wal_space(&self) {
        if !self.disk.wal_drives().iter().any(|it| it.is_full()) || !self.checkpointer.is_settled()
        {
            return;
        }
        if self.checkpointer.wal_exceeds_limit()
            && let Err(error) = self.checkpointer.checkpoint_now().await
        {
            tracing::debug!(%error, "failed to release WAL files on a full disk");
        }
        let on_full_drives = self.partitions.owned().into_iter().filter(|it| it.drive().is_full());
        let segment_bytes: u64 = on_full_drives.map(|it| it.log_summary().bytes).sum();
        if self.wal.spare_bytes() + self.wal.unused_new_file_bytes() > segment_bytes {
            self.wal.delete_spare_files();
        }
    }

    /// Applies `retention.ms` and `retention.bytes` to all partitions.
    async fn advance_log_starts(&self) {
        let mut followed = Vec::new();
        for partition in self.partitions.owned() {
            let now_ms = self.shard.node.clock.expiry_ms();
            let expired = async { OnlineLog::of(&partition)?.expired(now_ms).await }.await;
            let expired = expired.inspect_err(|it| warn_not_deleted(&partition, it)).ok().flatten();
            if !partition.state().may_have_cold_log()
                && (self.is_sole_replica(partition.id) || Mutant::RetentionPerReplica.is_on())
            {
                expired.inspect(|it| partition.delete_records_at_checkpoint(it));
            } else if partition.state().leads() {
                self.log_start.replicate_log_start(&partition, expired).await;
            } else if expired.is_some()
                || (self.disk.is_full_for(partition.id) && partition.log_summary().bytes > 0)
            {
                followed.push(partition);
            }
            task::yield_now().await;
        }
        self.log_start_peers.adopt_leaders_log_starts(followed).await;
    }

    /// Whether no other node has the partition or is receiving it.
    fn is_sole_replica(&self, id: PartitionId) -> bool {
        let image = self.images.current();
        let is_alone = |group| *image.voters(group) == [image.node];
        image.reassignment_of(id).is_none() && image.group_of(id).is_some_and(is_alone)
    }

    /// Deletes the segments before the log start offsets, waiting for a checkpoint where needed.
    async fn trim_logs(&self, partitions: Vec<Rc<Partition>>) {
        if self.images.current().format_version() >= FormatVersion::V10 {
            self.log_store.allow_holes();
        }
        let waiting = self.retain_all(partitions).await;
        if waiting.is_empty() {
            return;
        }
        // Waiting for a checkpoint here would delay the next deletion on the full drive.
        if self.checkpointer.is_settled() && self.disk.has_shortage() {
            return self.trim_on_full_disk(waiting).await;
        }
        // A checkpoint that ended during the pass has cleared the request.
        self.backlog.schedule_checkpoint();
        self.backlog.next_checkpoint().await;
        self.retain_all(waiting).await;
    }

    /// Writes the checkpoints that the deletions wait for now, because producers wait for the space.
    async fn trim_on_full_disk(&self, mut waiting: Vec<Rc<Partition>>) {
        for _ in 0..FULL_DISK_ATTEMPTS {
            let written = self.checkpointer.checkpoint_now().await;
            let is_written = written.is_ok();
            let recorded = match written {
                // Needs no space, but frees only records that the last checkpoint covers.
                Err(error) if error.is_disk_full() => self.checkpointer.amend_checkpoint().await,
                written => written,
            };
            if let Err(error) = recorded {
                tracing::debug!(%error, "deletions wait for the next checkpoint");
            }
            waiting = self.retain_all(waiting).await;
            if waiting.is_empty() {
                return;
            }
            // After a checkpoint that fitted, a roll may still lack space.
            let needs_space = !is_written || waiting.iter().any(|it| it.drive().is_full());
            let has_released = needs_space && self.ballast.release().await;
            if !has_released && !is_written {
                return;
            }
        }
    }

    /// Returns the partitions that have more segments to delete after the next checkpoint.
    async fn retain_all(&self, partitions: Vec<Rc<Partition>>) -> Vec<Rc<Partition>> {
        let mut waiting = Vec::new();
        for partition in partitions {
            if self.retain(&partition).await {
                waiting.push(partition);
            }
            task::yield_now().await;
        }
        waiting
    }

    /// Deletes the segments before a partition's log start offset and expires its producers.
    /// Returns whether more segments can be deleted after the next checkpoint.
    async fn retain(&self, partition: &Rc<Partition>) -> bool {
        let Ok(log) = OnlineLog::of(partition) else { return false };
        let retained = log.delete_obsolete_segments(self.cold_reader.get()).await;
        self.segment_errors.repair_if_corrupt(partition);
        let lock = self.maintenance.lock().await;
        let mut waits = false;
        match retained {
            Ok(retained) => {
                self.shard.metrics.segments_deleted.add(retained.deleted_segments as u64);
                partition.follow_log_start();
                // The segments know nothing of deleted records that a full disk keeps in the WAL.
                let is_unflushed =
                    partition.log_summary().end_offset < partition.state().log_start_offset();
                waits = retained.waits_for_checkpoint
                    || (is_unflushed && self.disk.is_full_for(partition.id));
            }
            Err(error) => {
                warn_not_deleted(partition, &error);
                self.observers.notify(|it| it.file_error(partition, &error));
            }
        }
        self.producers.expire_producers(partition);
        let needs_checkpoint = || waits || partition.log_summary().is_dirty;
        if !needs_checkpoint()
            && let Err(error) = log.hibernate(&lock).await
        {
            tracing::debug!(partition = ?partition.id, %error, "an idle log keeps its files open");
        }
        // Hibernation writes the index entries that were only in memory.
        if needs_checkpoint() {
            self.backlog.schedule_checkpoint();
        }
        waits
    }
}

fn warn_not_deleted(partition: &Partition, error: &LogError) {
    if !error.is_closed() {
        tracing::warn!(partition = ?partition.id, %error, "failed to delete old segments; will retry");
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;

    use bytes::Bytes;
    use cluster::ClusterShard;
    use local_store::log::{Log, LogConfig, keep_segments};
    use record::BatchBuilder;
    use replica::fixture::{log_of, on_a_shard};

    use super::*;
    use crate::Upkeep;

    /// Fills a few checkpointed segments with records of one key.
    async fn fill(log: &Log) {
        let config = LogConfig { segment_bytes: 1_000, ..(*log.config()).clone() };
        log.set_config(Rc::new(config));
        for offset in 0..40 {
            let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(0);
            batch.push(1_000, Some(b"key"), Some(&[b'v'; 100]), &[]).unwrap();
            let batch = Bytes::copy_from_slice(batch.finish().unwrap());
            log.append(&[batch], &[]).await.unwrap();
        }
        let state = log.sync().await.unwrap();
        log.mark_checkpointed(&state);
    }

    async fn waits<T>(work: &mut Pin<Box<impl Future<Output = T>>>) -> bool {
        poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx).is_pending())).await
    }

    #[test]
    fn a_segment_that_must_stay_does_not_keep_the_later_ones() {
        on_a_shard(|bench| async move {
            let log = &log_of(&bench.shard.partitions.owned()[0]);
            fill(log).await;
            log.delete_before(35);
            log.mark_checkpointed(&log.sync().await.unwrap());
            assert!(log.delete_segments(0, &[0]).await.unwrap().deleted_segments > 3);
            log.hibernate().await.unwrap();
            keep_segments(log, 0..1).await.unwrap();
            assert_eq!(log.delete_segments(0, &[]).await.unwrap().deleted_segments, 1);
            assert_eq!((log.log_start_offset(), log.known_holes().first()), (35, None));
        });
    }

    #[test]
    fn neither_a_checkpoint_nor_retention_waits_for_a_compaction() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let partition = &shard.partitions.owned()[0];
            let log = log_of(partition);
            fill(&log).await;
            let mut compaction =
                Box::pin(log.compact(0, local_store::log::CompactionBounds::NONE, 1 << 20));
            assert!(waits(&mut compaction).await);
            let time_limit = Duration::from_secs(60);
            let checked = time::timeout(time_limit, upkeep.retention.advance_log_starts()).await;
            checked.expect("it does not wait");
            let retained = time::timeout(time_limit, upkeep.retention.retain(partition)).await;
            assert!(!retained.expect("it does not wait"), "the log is trimmed later");
            let checkpoint = time::timeout(time_limit, shard.checkpointer.checkpoint_now());
            checkpoint.await.expect("it is not blocked").expect("it is written");
            compaction.await.expect("compaction completes");
            upkeep.retention.advance_log_starts().await;
            let waits = upkeep.retention.retain(partition).await;
            assert!(waits, "all segments expired and are deleted after the next checkpoint");
        });
    }

    #[test]
    fn nothing_expires_by_a_clock_that_is_not_trusted() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let log = log_of(&bench.shard.partitions.owned()[0]);
            fill(&log).await;
            let clock = &bench.shard.shard.node.clock;
            clock.distrust();
            upkeep.retention.advance_log_starts().await;
            assert_eq!(log.next_start_offset(), 0);
            clock.confirm(context::CheckedClock::origin_ms(time::wall_clock_ms(), Instant::now()));
            upkeep.retention.advance_log_starts().await;
            assert_eq!(log.next_start_offset(), 40);
        });
    }
}
