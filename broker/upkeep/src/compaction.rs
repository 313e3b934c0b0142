//! Compacts the partitions of compacted topics, including `__consumer_offsets`.
//!
//! Lives on: every shard, one background task, one partition at a time. It sleeps for
//! `log.cleaner.backoff.ms` only after a round that compacted nothing. Appends and reads continue meanwhile. Only committed, closed segments are compacted, when
//! Kafka's `min.cleanable.dirty.ratio` calls for it. Compaction continues on a full disk: its
//! output is removed if it does not fit, and nothing else frees space for a compact-only topic.
//!
//! A pass whose key map was full is continued in the next round whatever the ratio, or obsolete
//! records would stay until the log has doubled.
//!
//! `max.compaction.lag.ms` counts from the oldest record that was not compacted, wherever it is. An
//! overdue record is flushed, its segment closed and a checkpoint written in the same round, even
//! if the partition gets no more writes. Rounds are more frequent while a topic has a short lag,
//! because people use it as an erasure deadline. Such a topic also gets a pass when a tombstone has
//! expired, and one after a start, which finds its tombstones.
//!
//! Tombstones and markers are removed only as far as the other replicas allow (`Purge`). A round
//! first settles that for all due partitions, so that one checkpoint records their purge offsets.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use config::NodeConfig;
use context::{Images, ShardContext};
use local_store::log::{Compacted, LogError};
use metadata::{FormatVersion, Image, PartitionId};
use partition::{Hold, PeerCompaction};
use record::BatchHeader;
use replica::{
    Backlog, CheckpointFailure, Checkpointer, Flusher, Membership, Observers, OnlineLog, Partition,
    Partitions, SegmentErrors, pause_between_passes,
};
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout, wall_clock_ms};

use crate::cleaner_buffer::CleanerBuffer;
use crate::compaction_peers::CompactionPeers;

/// The least time between two checkpoints that only make closed segments compactible.
const CHECKPOINT_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The shortest `max.compaction.lag.ms` is checked this many times before it expires.
const ROUNDS_PER_LAG: i64 = 30;
/// A short lag does not make rounds more frequent than this.
const LAG_PAUSE_MS_MIN: i64 = 1_000;

/// A pass that is due.
struct Pass {
    log: OnlineLog,
    /// An upper bound on the keys that are not compacted.
    dirty_offsets: u64,
    /// How far the other replicas allow it to purge.
    purge_offset: i64,
}

/// Compacts logs.
pub(crate) struct Compactor {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub membership: Membership,
    pub backlog: Rc<Backlog>,
    pub observers: Observers,
    pub flusher: Rc<Flusher>,
    pub checkpointer: Rc<Checkpointer>,
    pub segment_errors: Rc<SegmentErrors>,
    pub compaction_peers: Rc<CompactionPeers>,
    pub buffer: Rc<CleanerBuffer>,
}

impl Compactor {
    /// Starts the background task, unless `log.cleaner.enable` is false.
    pub fn start(self: Rc<Self>) {
        if !self.shard.node.config.cleaner_enabled {
            return;
        }
        let run = async move {
            let (mut unfinished, mut checkpointed) = (BTreeSet::new(), Instant::now());
            loop {
                self.pause_between_rounds().await;
                if checkpointed.elapsed() >= CHECKPOINT_PAUSE_MIN {
                    checkpointed = Instant::now();
                    if let Err(error) = self.checkpoint_rolled_segments().await {
                        tracing::debug!(%error, "new segments wait for the next checkpoint");
                    }
                }
                while self.run_round(&mut unfinished).await {}
            }
        };
        task::spawn(Class::Background, run).detach();
    }

    /// A change of the settings or of a topic applies to the current pause.
    async fn pause_between_rounds(&self) {
        let started = Instant::now();
        loop {
            let period = pause(&self.images.settings(), &self.images.current());
            let pause = pause_between_passes(&self.partitions, period);
            let remaining = pause.saturating_sub(started.elapsed());
            if timeout(remaining, self.images.next()).await.is_err() {
                return;
            }
        }
    }

    /// Gives each partition at most one pass, and returns whether any made progress. `unfinished`
    /// lists those whose last pass was partial.
    async fn run_round(&self, unfinished: &mut BTreeSet<PartitionId>) -> bool {
        if let Err(error) = self.close_overdue_segments().await {
            tracing::warn!(%error, "failed to close segments for max.compaction.lag.ms");
        }
        let (continued, mut passes) = (std::mem::take(unfinished), Vec::new());
        for partition in self.partitions.owned() {
            match self.plan_pass(&partition, continued.contains(&partition.id)).await {
                Ok(pass) => passes.extend(pass),
                Err(error) => self.handle_failure(&partition, &error),
            }
            self.segment_errors.repair_if_corrupt(&partition);
            task::yield_if_needed().await;
        }
        if let Err(error) = self.checkpoint_purge_offsets(&passes).await {
            tracing::debug!(%error, "expired tombstones wait for the next checkpoint");
        }
        let mut has_progressed = false;
        for pass in passes {
            let partition = pass.log.partition();
            let before = partition.log_summary();
            match self.compact(&pass).await {
                Ok(compacted) => {
                    let after = partition.log_summary();
                    has_progressed |= after.cleaned_offset > before.cleaned_offset
                        || after.compacted_end > before.compacted_end;
                    unfinished.extend(compacted.is_partial.then_some(partition.id));
                }
                Err(error) => self.handle_failure(partition, &error),
            }
            self.segment_errors.repair_if_corrupt(partition);
            task::yield_if_needed().await;
        }
        has_progressed
    }

    fn handle_failure(&self, partition: &Rc<Partition>, error: &LogError) {
        if partition.is_online() {
            tracing::warn!(partition = ?partition.id, %error, "compaction failed; will retry");
            self.observers.notify(|it| it.file_error(partition, error));
        }
    }

    /// Makes the purge offsets of `passes` durable. Without that, they purge no further than before.
    async fn checkpoint_purge_offsets(&self, passes: &[Pass]) -> Result<(), CheckpointFailure> {
        let is_pending = |pass: &Pass| {
            pass.log.partition().state().purge().durable(pass.purge_offset) < pass.purge_offset
        };
        if !passes.iter().any(is_pending) || !self.checkpointer.is_settled() {
            return Ok(());
        }
        self.flusher.flush().await?;
        self.checkpointer.checkpoint_now().await?;
        for pass in passes.iter().filter(|pass| is_pending(pass)) {
            pass.log.partition().advance_purge(|purge| purge.checkpointed(pass.purge_offset));
        }
        Ok(())
    }

    /// Writes a checkpoint if it makes more segments compactible. A pass without them would leave
    /// too little dirty data to reach the ratio again.
    async fn checkpoint_rolled_segments(&self) -> Result<(), CheckpointFailure> {
        let (now_ms, mut has_rolled) = (wall_clock_ms(), false);
        for partition in self.partitions.owned() {
            has_rolled =
                has_rolled || compacted_log(&partition).is_some_and(|log| rolls(&log, now_ms));
            task::yield_if_slice_used().await;
        }
        if !has_rolled || !self.checkpointer.is_settled() {
            return Ok(());
        }
        self.flusher.flush().await?;
        self.backlog.schedule_checkpoint();
        self.checkpointer.checkpoint_now().await
    }

    /// Makes overdue records compactible by moving them into closed, checkpointed segments. All
    /// partitions share one flush and one checkpoint.
    async fn close_overdue_segments(&self) -> Result<(), CheckpointFailure> {
        if self.images.current().compaction_lag_ms_min().is_none_or(|lag_ms| lag_ms == i64::MAX) {
            return Ok(());
        }
        let mut logs = Vec::new();
        for partition in self.partitions.owned() {
            logs.extend(lag_ms_max(&partition).and_then(|_| OnlineLog::of(&partition).ok()));
            task::yield_if_slice_used().await;
        }
        if logs.is_empty() || !self.checkpointer.is_settled() {
            return Ok(());
        }
        let now_ms = wall_clock_ms();
        // A segment is created when its first batch is flushed, up to a checkpoint interval late.
        let backdated_ms_max =
            (2 * self.shard.node.config.checkpoint_interval.as_millis()).try_into();
        let backdated_ms_max = backdated_ms_max.unwrap_or(i64::MAX);
        let is_overdue = |partition: &Partition, since_ms: Option<i64>| {
            let age_ms = since_ms.map(|since_ms| now_ms.saturating_sub(since_ms));
            age_ms.zip(lag_ms_max(partition)).is_some_and(|(age_ms, lag_ms)| age_ms > lag_ms)
        };
        let is_active_overdue =
            |log: &OnlineLog| is_overdue(log.partition(), log.active_since_ms(backdated_ms_max));
        let is_tail_overdue = |it: &Partition| is_overdue(it, unflushed_since_ms(it));
        if logs.iter().any(|log| is_tail_overdue(log.partition()) || is_active_overdue(log)) {
            self.flusher.flush().await?;
        }
        let mut needs_checkpoint = false;
        for log in &logs {
            let partition = log.partition();
            let close = async {
                if is_active_overdue(log) {
                    return log.roll().await.map(|()| true);
                }
                Ok(partition.log_summary().has_rolled && log.dirty().await?.overdue)
            };
            match close.await {
                Ok(is_closed) => needs_checkpoint |= is_closed,
                Err(_) if log.check().is_err() => {}
                Err(error) => {
                    tracing::warn!(partition = partition.name(), %error, "failed to close an overdue segment");
                }
            }
            task::yield_if_needed().await;
        }
        if needs_checkpoint {
            // Also has the flush task retry if this one fails.
            self.backlog.schedule_checkpoint();
            self.checkpointer.checkpoint_now().await?;
        }
        Ok(())
    }

    /// Plans a pass if the partition is dirty enough, or if the pass `continues` a partial one.
    async fn plan_pass(
        &self,
        partition: &Rc<Partition>,
        continues: bool,
    ) -> Result<Option<Pass>, LogError> {
        let Some(log) = compacted_log(partition) else { return Ok(None) };
        // A pass both applies delete horizons and sets them, so no time is safe to assume.
        let Some(now_ms) = self.shard.node.clock.now_ms() else { return Ok(None) };
        let ratio = partition.state().config().min_cleanable_dirty_ratio;
        let dirty = log.dirty().await?;
        let is_due = continues || dirty.overdue || dirty.bytes as f64 >= ratio * dirty.total as f64;
        let has_due_records = dirty.bytes > 0 && is_due;
        if !has_due_records && dirty.expired_tombstone.is_none() {
            return Ok(None);
        }

        let purge_offset = self.raise_purge_offset(partition, now_ms).await;
        let may_purge = dirty.expired_tombstone.is_some_and(|offset| offset < purge_offset);
        let pass = Pass { log, dirty_offsets: dirty.offsets, purge_offset };
        Ok((has_due_records || may_purge).then_some(pass))
    }

    /// Asks the other replicas, and returns how far the next pass may purge.
    async fn raise_purge_offset(&self, partition: &Partition, now_ms: i64) -> i64 {
        let (id, image) = (partition.id, self.images.current());
        let is_replicated = self.membership.has_other_replicas(id)
            || (self.membership.is_member() && image.reassignment_of(id).is_some());
        let peers = match is_replicated {
            true => self.compaction_peers.ask(&image, id).await,
            false => PeerCompaction::NONE,
        };
        let absence_ms_max = (image.format_version() >= FormatVersion::V7)
            .then_some(self.shard.node.setup.replica_absence_ms_max);
        let cleaned = partition.log_summary().effective_cleaned_offset();
        partition.advance_purge(|purge| {
            if is_replicated && absence_ms_max.is_some() {
                purge.start_storing();
            }
            purge.raise(cleaned, peers, now_ms, absence_ms_max)
        })
    }

    async fn compact(&self, pass: &Pass) -> Result<Compacted, LogError> {
        let Pass { log, dirty_offsets, purge_offset } = pass;
        log.check()?;
        let run = async |map_bytes| match self.shard.node.clock.now_ms() {
            Some(now_ms) => log.compact(now_ms, *purge_offset, map_bytes).await,
            None => Ok(Compacted::default()),
        };
        let compacted = self.buffer.lend(*dirty_offsets, run).await?;
        let freed = compacted.bytes_before.saturating_sub(compacted.bytes_after);
        self.shard.metrics.compacted_bytes.add(freed);
        Ok(compacted)
    }
}

/// The log of a partition that the cleaner may work on.
fn compacted_log(partition: &Rc<Partition>) -> Option<OnlineLog> {
    let state = partition.state();
    let applies = state.config().cleanup_policy.compact
        && !state.is_untouched()
        && state.purge().hold() != Hold::Records;
    applies.then(|| OnlineLog::of(partition).ok())?
}

/// Whether the next checkpoint records a newly closed segment of the log.
fn rolls(log: &OnlineLog, now_ms: i64) -> bool {
    log.partition().log_summary().has_rolled || log.rolls_with_next_flush(now_ms)
}

/// The pause between two rounds.
fn pause(settings: &NodeConfig, image: &Image) -> Duration {
    let lag_ms = image.compaction_lag_ms_min().unwrap_or(i64::MAX);
    let pause_ms = (lag_ms / ROUNDS_PER_LAG).max(LAG_PAUSE_MS_MIN);
    settings.cleaner_backoff.min(Duration::from_millis(pause_ms.unsigned_abs()))
}

/// `max.compaction.lag.ms`, if the partition is compacted and has such a limit.
fn lag_ms_max(partition: &Partition) -> Option<i64> {
    let state = partition.state();
    let applies = state.config().cleanup_policy.compact;
    Some(state.config().max_compaction_lag_ms).filter(|lag_ms| applies && *lag_ms < i64::MAX)
}

/// The timestamp of the oldest batch that is not in a segment yet.
fn unflushed_since_ms(partition: &Partition) -> Option<i64> {
    let state = partition.state();
    let oldest = state.tail().iter_unflushed().next()?;
    BatchHeader::parse_prefix(&oldest.bytes).ok().map(|header| header.max_timestamp)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;
    use std::task::Poll;

    use bytes::Bytes;
    use cluster::ClusterShard;
    use record::BatchBuilder;
    use replica::fixture::{TOPIC, change_state, log_of, on_a_shard};
    use replica::{AppendPart, Origin};

    use super::*;
    use crate::Upkeep;

    #[test]
    fn a_pass_that_fills_the_buffer_is_continued_below_the_dirty_ratio() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let (shard, id) = (&bench.shard, PartitionId { topic: TOPIC, index: 0 });
            let partition = shard.partitions.get(id).unwrap();
            for nth in 0..8u8 {
                let mut batch = BatchBuilder::new();
                for key in 0..10 {
                    batch.push(1_000, Some(&[nth % 4, key]), Some(b"v"), &[]).unwrap();
                }
                let records = Bytes::copy_from_slice(batch.finish().unwrap());
                let part = AppendPart { slot: 0, partition: id, records, missing: None };
                let origin =
                    Origin::Client { api_version: 9, all: true, sender: replica::Sender::NODE };
                let _ = shard.appender.append(vec![part], origin, None).await;
                let end = 10 * i64::from(nth + 1);
                bench.run_until(|| partition.state().high_watermark() == end).await;
                shard.flusher.flush().await.unwrap();
                log_of(&partition).roll_active(1_000).await.unwrap();
            }
            bench.run_with(shard.checkpointer.checkpoint_now()).await.unwrap();
            let mut config = (**partition.state().config()).clone();
            (config.cleanup_policy.compact, config.min_cleanable_dirty_ratio) = (true, 0.99);
            change_state(&partition, |state| state.reconfigure(Arc::new(config)));
            // Room for nine keys.
            let settings =
                NodeConfig { cleaner_buffer_bytes: 240, ..(*shard.images.settings()).clone() };
            shard.images.replace_settings(settings);
            let (mut unfinished, mut passes) = (BTreeSet::new(), 0);
            while upkeep.compactor.run_round(&mut unfinished).await {
                passes += 1;
            }
            assert_eq!((passes, partition.log_summary().cleaned_offset), (9, 80));
        });
    }

    #[test]
    fn a_reset_partition_is_not_compacted_until_its_old_files_are_deleted() {
        on_a_shard(|bench| async move {
            let upkeep = Upkeep::new(&ClusterShard::new(&bench.shard));
            let shard = &bench.shard;
            bench.join_a_cluster();
            bench.write(0, 1_000).await;
            let id = PartitionId { topic: TOPIC, index: 0 };
            let partition = shard.partitions.get(id).unwrap();
            let mut config = (**partition.state().config()).clone();
            config.cleanup_policy.compact = true;
            change_state(&partition, |state| state.reconfigure(Arc::new(config)));
            let mut resetting = Box::pin(shard.reassigned.reset_partition(
                &partition,
                5,
                &replica::fixture::Before(5),
            ));
            let replacement = loop {
                let done = poll_fn(|cx| Poll::Ready(resetting.as_mut().poll(cx))).await;
                let there = shard.partitions.get(id).unwrap();
                if !Rc::ptr_eq(&there, &partition) {
                    upkeep.compactor.plan_pass(&there, false).await.unwrap();
                }
                if let Poll::Ready(replacement) = done {
                    break replacement.unwrap();
                }
                runtime::time::sleep(Duration::from_micros(20)).await;
            };
            let mut batch = BatchBuilder::new().base_offset(5).leader_epoch(1);
            batch.push(1_000, None, Some(b"v"), &[]).unwrap();
            let batch = Bytes::copy_from_slice(batch.finish().unwrap());
            local_store::log::append_copied(&log_of(&replacement), &[batch], &[]).await.unwrap();
            assert_eq!(replacement.log_summary().end_offset, 6);
        });
    }
}
