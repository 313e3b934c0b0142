//! Flushes committed batches from the tail cache to segments: deferred, in large writes, unsynced.
//!
//! Lives on: every shard, one task that also writes the checkpoints, so the two never run
//! concurrently. It sleeps without a timer while there is nothing to do.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use local_store::log::LogError;
use partition::cached_bytes;
use raft_group::{RaftGroupId, RaftIndex};
use record::{BatchHeader, layout};
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::{self, Instant};

use crate::backlog::FlushInProgress;
use crate::checkpointing::CheckpointFailure;
use crate::copy_buffer::CopyBuffer;
use crate::copy_error::CopyError;
use crate::drives::space::isolates_full_drive;
use crate::extents::{flush_all_extents, flush_extents};
use crate::pace::{Pace, is_throttled, pause_after_write};
use crate::shard::{Partition, ReplicaShard};
use crate::spill::backfill_spills;

/// Bytes per segment write of one partition, unthrottled and throttled. They are gathered without
/// yielding. Unthrottled writes of 1 MiB cost 7% of the throughput (benchmark scenario 4).
const WRITE_BYTES: usize = 4 << 20;
const THROTTLED_WRITE_BYTES: usize = 384 << 10;
/// The most partitions that are written concurrently, and the limit on their combined bytes.
const CONCURRENT_WRITES_MAX: usize = 32;
const CONCURRENT_BYTES_MAX: usize = 256 << 10;
/// The delay before a failed flush (a full disk) is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How many leading partitions (at least one) have so little to flush that they are written
/// concurrently. A small write mostly waits for another thread.
fn concurrent_flush_count(dirty: &[Rc<Partition>]) -> usize {
    let mut bytes = 0;
    let small = dirty.iter().take(CONCURRENT_WRITES_MAX).take_while(|partition| {
        bytes += partition.state.borrow().tail().unflushed_bytes();
        bytes <= CONCURRENT_BYTES_MAX
    });
    small.count().max(1)
}

/// Flushes committed batches to segments.
#[derive(Clone, Copy)]
pub struct Flusher<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl Flusher<'_> {
    /// The last entry of a group that was applied on this shard.
    pub fn applied(self, group: RaftGroupId) -> Option<RaftIndex> {
        self.shard.backlog.applied(group)
    }

    /// Writes committed batches that bypassed the Raft log directly to the segments, and drops the
    /// older batches from the tail cache. They are not cached: no reader waits for them at the log
    /// end, and they would evict batches that are being read.
    pub async fn store_copied(
        self,
        partition: &Rc<Partition>,
        copied: &mut CopyBuffer,
    ) -> Result<(), CopyError> {
        let aborted = self.shard.aborts().for_copy(partition, copied).await;
        let batches = copied.drain();
        if batches.is_empty() {
            return Ok(());
        }
        let _lock = self.shard.maintenance.acquire(1).await;
        if partition.state.borrow().tail().is_dirty() || partition.is_offline() {
            self.flush_to_segments(Pace::Throttled).await?;
        }
        let (headers, batches): (Vec<BatchHeader>, Vec<Bytes>) = batches.into_iter().unzip();
        let log = partition.flush_log();
        let stored = local_store::log::append_copied(&log, &batches, &aborted).await;
        // The append may have stored only some of the batches.
        let end = log.end_offset();
        let headers = headers.iter().take_while(|batch| batch.last_offset() < end);
        let written = headers.zip(batches.iter().map(|batch| &batch[..]));
        let now_ms = self.shard.producers.clock_ms();
        let freed = partition.state.borrow_mut().commit_stored(written, &aborted, end, now_ms);
        self.shard.producers().bound_copied_producers(partition);
        self.shard.tail_shrank(freed);
        self.shard.segment_flush.schedule_checkpoint();
        match stored {
            Ok(stored) => {
                self.shard.metrics.destaged_bytes.add(stored.bytes);
                Ok(())
            }
            Err(error) => {
                if error.is_disk_full() && !isolates_full_drive(self.shard, partition) {
                    self.shard.disk.found_disk_full();
                } else if error.is_file_failure() || error.is_disk_full() {
                    self.shard.offline().take_offline(partition, &error);
                }
                Err(error.into())
            }
        }
    }

    /// Whether produce must wait for a flush.
    pub fn is_backlogged(self) -> bool {
        self.shard.backlog.is_backlogged()
    }

    /// Whether this node's replicas accept only small entries. The threshold is above the one for
    /// producers, because a leader with a smaller backlog would keep sending entries that are
    /// rejected here.
    pub fn is_far_backlogged(self) -> bool {
        self.shard.backlog.is_far_backlogged()
    }

    /// Waits until a flush has made room.
    pub async fn room(self) {
        self.shard.backlog.room().await;
    }

    /// Wakes the appends that wait for room, because a full disk will not make any.
    pub(crate) fn wake_flush_waiters(self) {
        self.shard.backlog.wake_flush_waiters();
    }

    /// Starts the flush task.
    pub(crate) fn spawn_flush_task(self) {
        let shard = self.shard.clone();
        let run = async move {
            let mut stuck = false;
            loop {
                shard.backlog.wait_until_flush_due().await;
                let Err(error) = shard.flusher().flush_or_checkpoint().await else {
                    stuck = false;
                    continue;
                };
                if error.is_disk_full() {
                    shard.flusher().make_room().await;
                }
                if !std::mem::replace(&mut stuck, true) {
                    tracing::warn!(%error, "failed to flush to segments; batches stay in the WAL; will retry");
                }
                time::sleep(RETRY_AFTER).await;
            }
        };
        // Producers wait for this task when the backlog is large, and consumers of old data would
        // starve it in the background class.
        task::spawn(Class::Latency, run).detach();
    }

    async fn flush_or_checkpoint(self) -> Result<(), CheckpointFailure> {
        let _lock = self.shard.maintenance.acquire(1).await;
        let moved = self.flush_to_segments(Pace::Background).await.map_err(CheckpointFailure::from);
        let done = match moved {
            Ok(_) if self.shard.checkpointer().checkpoint_is_due() => {
                self.shard.checkpointer().checkpoint(Pace::Background).await
            }
            moved => moved.map(drop),
        };
        if let Err(error) = &done {
            self.stop_if_fatal(error);
        }
        if self.shard.segment_flush.is_idle() {
            runtime::fs::release_free_slabs();
        }
        done
    }

    fn stop_if_fatal(self, error: &CheckpointFailure) {
        if error.is_fatal() && !crate::drives::failure::blame_drive(self.shard, error) {
            self.shard.node.fail(format!("{error}; acknowledged records are safe in the WAL"));
            runtime::shards::fail_stop("segments cannot be synced");
        }
    }

    /// Handles a write that found no space. If retention is waiting for a checkpoint, amends the
    /// last one: the segments deleted as a result may be the only space that can be freed.
    async fn make_room(self) {
        self.shard.disk.found_disk_full();
        self.shard.wal.delete_spare_files();
        if self.shard.checkpointer().is_settled() && self.shard.backlog.is_checkpoint_needed() {
            if let Err(error) = self.shard.checkpointer().amend_checkpoint().await {
                self.stop_if_fatal(&error);
                tracing::debug!(%error, "failed to amend the checkpoint; retention is delayed");
            }
            // Even after a failure: no other checkpoint will come, and retention has more to check.
            self.shard.segment_flush.checkpoint_amended();
        }
    }

    /// Flushes everything applied so far to segments, releases the Raft payloads and evicts the
    /// oldest cached batches. Returns the last flushed entry of each group.
    pub(crate) async fn flush_to_segments(
        self,
        pace: Pace,
    ) -> Result<BTreeMap<RaftGroupId, RaftIndex>, LogError> {
        let applied = self.shard.backlog.all_applied();
        let pinned = self.shard.segment_flush.pinned.get();
        // A replica that goes offline in one pass is flushed to its spill log in the next.
        let mut failures = None;
        while failures.replace(self.shard.spills.failures()) != Some(self.shard.spills.failures()) {
            backfill_spills(&self.shard.spills).await?;
            let logs = self.shard.backlog.dirty_logs();
            self.shard.log_store.make_dirs(&logs).await?;
            let mut work = FlushInProgress::take(&self.shard.segment_flush);
            let ends = flush_all_extents(self.shard, work.left.make_contiguous()).await?;
            while !work.left.is_empty() {
                let left = work.left.make_contiguous();
                let together = &left[..concurrent_flush_count(left)];
                let moved = together.iter().map(|p| self.flush_partition(p, ends.get(&p.id), pace));
                let moved = join_all(moved).await;
                work.done(moved)?;
            }
        }
        self.shard.backlog.flushed(&applied, pinned);
        self.evict_to(self.shard.node.config.tail_cache_bytes / 2);
        Ok(applied)
    }

    /// Flushes pending batches at a throttled pace, which leaves little for the next checkpoint.
    pub async fn flush_throttled(self) -> Result<(), LogError> {
        let _lock = self.shard.maintenance.acquire(1).await;
        self.flush_to_segments(Pace::Throttled).await.map(drop)
    }

    /// `until` is the result of [`flush_extents`], if this pass has called it for the partition.
    async fn flush_partition(
        self,
        partition: &Rc<Partition>,
        until: Option<&i64>,
        pace: Pace,
    ) -> Result<(), LogError> {
        // Later batches wait for the next pass; otherwise a steady stream would never let this one
        // end.
        let until = match until {
            Some(until) => *until,
            None => flush_extents(self.shard, partition).await?,
        };
        let log = partition.flush_log();
        while partition.state.borrow().flushed_end() < until {
            let is_throttled = is_throttled(self.shard, pace);
            let bytes_max = if is_throttled { THROTTLED_WRITE_BYTES } else { WRITE_BYTES };
            // The write's buffer stays resident.
            let bytes_max = bytes_max.min(self.shard.node.memory.per_shard_bytes() / 64);
            let mut batches = partition.state.borrow().tail().unflushed(bytes_max);
            if partition.extents.committed_end() > until {
                batches.retain(|batch| batch.last_offset < until);
            }
            if batches.is_empty() {
                return Ok(());
            }
            let began = Instant::now();
            let bytes: usize = batches.iter().map(|b| b.bytes.len()).sum();
            let mut batches: Vec<_> = batches.into_iter().map(|b| b.bytes).collect();
            if Mutant::ReplicasDiffer.is_on() && self.shard.node.node_id().0 == 2 {
                let mut otherwise = batches[0].to_vec();
                otherwise[layout::PARTITION_LEADER_EPOCH] ^= 1;
                batches[0] = otherwise.into();
            }
            let aborted = partition.state.borrow().transactions().aborted_among(&batches);
            if let Err(error) = log.append(&batches, &aborted).await {
                return self.shard.spills.contain_failure(partition, error);
            }
            partition.state.borrow_mut().mark_flushed(log.end_offset());
            self.shard.metrics.destaged_bytes.add(bytes as u64);
            let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
            self.shard.cached.push(partition, cached);
            // Small writes run concurrently and need no pause.
            if is_throttled && bytes >= CONCURRENT_BYTES_MAX {
                pause_after_write(self.shard, began.elapsed(), pace).await;
            } else {
                task::yield_if_needed().await;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;
    use crate::fixture::on_a_shard;

    #[test]
    fn a_cancelled_flush_leaves_its_partitions_dirty_for_the_next_one() {
        on_a_shard(|bench| async move {
            for index in [0, 1] {
                bench.write(index, 1_000).await;
            }
            let ends = || -> Vec<i64> {
                bench.shard.owned().iter().map(|partition| partition.log.end_offset()).collect()
            };
            let mut polls = 0;
            while ends() != [1, 1] {
                assert!(bench.shard.segment_flush.is_dirty(), "cancelled after {polls} polls");
                polls += 1;
                let mut work = Box::pin(bench.shard.flusher().flush_throttled());
                for _ in 0..polls {
                    let done = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx).is_ready())).await;
                    if done {
                        break;
                    }
                    time::sleep(Duration::from_micros(100)).await;
                }
            }
            assert!(polls > 1, "no flush was cancelled");
        });
    }
}
