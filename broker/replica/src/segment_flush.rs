//! Flushes committed batches from the tail cache to segments: deferred, in large writes, unsynced.
//!
//! Lives on: every shard, under the maintenance lock. `flush_task.rs` decides when.

use std::collections::BTreeMap;
use std::rc::Rc;

use context::ShardContext;
use futures_util::future::join_all;
use local_store::log::{LogError, LogStore};
use partition::cached_bytes;
use raft_group::{RaftGroupId, RaftIndex};
use record::layout;
use runtime::Mutant;
use runtime::sync::Semaphore;
use runtime::task;
use runtime::time::Instant;

use crate::backlog::{Backlog, FlushInProgress};
use crate::cache_eviction::CachedWrites;
use crate::extents::ExtentQueues;
use crate::pace::Pace;
use crate::shard::Partition;
use crate::spill::{Spills, backfill_spills};
use crate::tail_bytes::TailBytes;

/// Bytes per segment write of one partition, unthrottled and throttled. They are gathered without
/// yielding. Unthrottled writes of 1 MiB cost 7% of the throughput (benchmark scenario 4).
const WRITE_BYTES: usize = 4 << 20;
const THROTTLED_WRITE_BYTES: usize = 384 << 10;
/// The most partitions that are written concurrently, and the limit on their combined bytes.
const CONCURRENT_WRITES_MAX: usize = 32;
const CONCURRENT_BYTES_MAX: usize = 256 << 10;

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
pub struct Flusher {
    pub(crate) shard: ShardContext,
    pub(crate) tail: TailBytes,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) maintenance: Semaphore,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) spills: Rc<Spills>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) state: CachedWrites,
}

impl Flusher {
    /// Flushes everything applied so far to segments, releases the Raft payloads and evicts the
    /// oldest cached batches. Returns the last flushed entry of each group.
    pub async fn flush_to_segments(
        &self,
        pace: Pace,
    ) -> Result<BTreeMap<RaftGroupId, RaftIndex>, LogError> {
        let applied = self.backlog.all_applied();
        let pinned = self.backlog.pinned.get();
        // A replica that goes offline in one pass is flushed to its spill log in the next.
        let mut failures = None;
        while failures.replace(self.spills.failures()) != Some(self.spills.failures()) {
            backfill_spills(&self.spills).await?;
            let logs = self.backlog.dirty_logs();
            self.log_store.make_dirs(&logs).await?;
            let mut work = FlushInProgress::take(&self.backlog);
            let ends = self.flush_all_extents(work.left.make_contiguous()).await?;
            while !work.left.is_empty() {
                let left = work.left.make_contiguous();
                let together = &left[..concurrent_flush_count(left)];
                let moved = together.iter().map(|p| self.flush_partition(p, ends.get(&p.id), pace));
                let moved = join_all(moved).await;
                work.done(moved)?;
            }
        }
        self.backlog.flushed(&applied, pinned);
        self.evict_to(self.shard.node.config.tail_cache_bytes / 2);
        Ok(applied)
    }

    /// Flushes pending batches at a throttled pace, which leaves little for the next checkpoint.
    pub async fn flush_throttled(&self) -> Result<(), LogError> {
        let _lock = self.maintenance.acquire(1).await;
        self.flush_to_segments(Pace::Throttled).await.map(drop)
    }

    /// `until` is the result of [`Flusher::flush_extents`], if this pass has called it for the partition.
    async fn flush_partition(
        &self,
        partition: &Rc<Partition>,
        until: Option<&i64>,
        pace: Pace,
    ) -> Result<(), LogError> {
        // Later batches wait for the next pass; otherwise a steady stream would never let this one
        // end.
        let until = match until {
            Some(until) => *until,
            None => self.flush_extents(partition).await?,
        };
        let log = partition.flush_log();
        while partition.state.borrow().flushed_end() < until {
            let is_throttled = self.is_throttled(pace);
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
                return self.spills.contain_failure(partition, error);
            }
            partition.state.borrow_mut().mark_flushed(log.end_offset());
            self.shard.metrics.destaged_bytes.add(bytes as u64);
            let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
            self.state.push(partition, cached);
            // Small writes run concurrently and need no pause.
            if is_throttled && bytes >= CONCURRENT_BYTES_MAX {
                self.pause_after_write(began.elapsed(), pace).await;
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
    use std::time::Duration;

    use runtime::time;

    use crate::fixture::on_a_shard;

    #[test]
    fn a_cancelled_flush_leaves_its_partitions_dirty_for_the_next_one() {
        on_a_shard(|bench| async move {
            for index in [0, 1] {
                bench.write(index, 1_000).await;
            }
            let ends = || -> Vec<i64> {
                bench
                    .shard
                    .partitions
                    .owned()
                    .iter()
                    .map(|partition| partition.log.end_offset())
                    .collect()
            };
            let mut polls = 0;
            while ends() != [1, 1] {
                assert!(bench.shard.backlog.is_dirty(), "cancelled after {polls} polls");
                polls += 1;
                let mut work = Box::pin(bench.shard.flusher.flush_throttled());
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
