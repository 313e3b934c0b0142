//! Flushes committed batches from the tail cache to segments: deferred, in large writes, unsynced.
//!
//! Lives on: every shard, under the maintenance lock. `checkpoint/flush_task.rs` decides when.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use context::ShardContext;
use futures_util::future::{LocalBoxFuture, join_all};
use local_store::log::{AbortedTransaction, Log, LogError, LogStore, WRITE_BATCHES_MAX};
use partition::cached_bytes;
use raft_group::{RaftGroupId, RaftIndex};
use record::layout;
use runtime::fs::IoClass;
use runtime::recorder::Timer;
use runtime::sync::Semaphore;
use runtime::{Mutant, task};

use crate::extents::queue::ExtentQueues;
use crate::flush::cached_writes::{CachedWrites, RELEASED_BYTES_MIN};
use crate::handles::backlog::{Backlog, FlushInProgress};
use crate::handles::maintenance::{Maintenance, MaintenanceLock};
use crate::partitions::partition::Partition;
use crate::partitions::tail_bytes::TailBytes;
use crate::spill::backfill::backfill_spills;
use crate::spill::spills::Spills;

/// The size of one segment write. Writes of 1 MiB cost 7% of the throughput (benchmark scenario 4).
const WRITE_BYTES_MAX: usize = 4 << 20;
/// The most logs of a drive that are flushed at a time. Each holds descriptors that the file cache
/// cannot close.
const OPEN_LOGS_MAX: usize = 32;
/// The copies of the batches that are being written take at most this part of a shard's memory.
const MEMORY_DIVISOR: usize = 64;

/// The memory for the writes to one drive.
struct WriteMemory {
    free: Semaphore,
    write_bytes_max: usize,
}

/// Flushes committed batches to segments.
pub struct Flusher {
    pub(crate) shard: ShardContext,
    pub(crate) tail: TailBytes,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) maintenance: Maintenance,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) spills: Rc<Spills>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) state: CachedWrites,
}

impl Flusher {
    /// Flushes everything applied so far to segments, releases the Raft payloads and evicts the
    /// oldest cached batches. Returns the last flushed entry of each group.
    ///
    /// It is ingest whichever task calls it, because producers may be waiting for the lock.
    pub fn flush_to_segments<'a>(
        &'a self,
        lock: &'a MaintenanceLock,
    ) -> LocalBoxFuture<'a, Result<BTreeMap<RaftGroupId, RaftIndex>, LogError>> {
        Box::pin(IoClass::Ingest.run(async move {
            let applied = self.backlog.all_applied();
            self.extent_queues.state.flush_begins();
            let (timer, pinned) = (Timer::background("flush"), self.backlog.pinned.get());
            self.flush_dirty(lock).await?;
            let failures = self.spills.failures();
            self.backlog.flushed(&applied, pinned).await;
            self.state.evict_to(&self.tail, self.tail.capacity.bytes()).await;
            // Freeing yields, and a checkpoint relies on the spill logs being complete.
            if failures != self.spills.failures() {
                self.flush_dirty(lock).await?;
            }
            timer.stop(pinned as u64);
            Ok(applied)
        }))
    }

    /// A replica that goes offline in one pass is flushed to its spill log in the next.
    async fn flush_dirty(&self, lock: &MaintenanceLock) -> Result<(), LogError> {
        let mut failures = None;
        while failures.replace(self.spills.failures()) != Some(self.spills.failures()) {
            backfill_spills(lock, &self.spills).await?;
            let logs = self.backlog.dirty_logs();
            self.log_store.make_dirs(&logs).await?;
            let work = FlushInProgress::take(&self.backlog);
            let drives = Vec::from_iter(work.split_by_drive());
            let bytes =
                self.shard.node.memory.per_shard_bytes() / MEMORY_DIVISOR / drives.len().max(1);
            let drives = drives.into_iter().map(|work| self.flush_drive(lock, work, bytes));
            join_all(drives).await.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(())
    }

    /// Flushes the partitions of one drive, with up to `memory_bytes` in its queue. After a
    /// failure it starts no further partition.
    async fn flush_drive(
        &self,
        lock: &MaintenanceLock,
        work: FlushInProgress<'_>,
        memory_bytes: usize,
    ) -> Result<(), LogError> {
        let memory = WriteMemory {
            free: Semaphore::new(memory_bytes),
            write_bytes_max: WRITE_BYTES_MAX.min(memory_bytes / 2),
        };
        let left = RefCell::new(work.partitions.iter());
        let next = || left.borrow_mut().next();
        let flush_some = async |_| {
            while let Some(partition) = next() {
                let flushed = self.flush_partition(lock, partition, &memory).await;
                flushed.inspect_err(|_| _ = left.take())?;
            }
            Ok(())
        };
        let results = join_all((0..OPEN_LOGS_MAX.min(work.partitions.len())).map(flush_some)).await;
        results.into_iter().collect::<Result<(), _>>().map(|()| work.finish())
    }

    /// Takes the maintenance lock and flushes the pending batches.
    pub async fn flush(&self) -> Result<(), LogError> {
        let lock = self.maintenance.lock().await;
        self.flush_to_segments(&lock).await.map(drop)
    }

    async fn flush_partition(
        &self,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
        memory: &WriteMemory,
    ) -> Result<(), LogError> {
        // Later batches wait for the next pass; otherwise a steady stream would never let this one
        // end.
        let until = self.flush_extents(lock, partition).await?;
        let log = partition.flush_log();
        while partition.state.borrow().flushed_end() < until {
            let bytes_max =
                partition.state.borrow().tail().unflushed_bytes().min(memory.write_bytes_max);
            let _memory = memory.free.acquire(bytes_max).await;
            let mut batches =
                partition.state.borrow().tail().unflushed(bytes_max, WRITE_BATCHES_MAX);
            if partition.extents.committed_end() > until {
                batches.retain(|batch| batch.last_offset < until);
            }
            if batches.is_empty() {
                return Ok(());
            }
            let bytes: usize = batches.iter().map(|b| b.bytes.len()).sum();
            let mut batches: Vec<_> = batches.into_iter().map(|b| b.bytes).collect();
            if Mutant::ReplicasDiffer.is_on() && self.shard.node.node_id().0 == 2 {
                let mut otherwise = batches[0].to_vec();
                otherwise[layout::PARTITION_LEADER_EPOCH] ^= 1;
                batches[0] = otherwise.into();
            }
            let aborted = partition.state.borrow().transactions().aborted_among(&batches);
            if let Err(error) = self.append(partition, &log, &batches, &aborted).await {
                return self.spills.contain_failure(lock, partition, error);
            }
            partition.state.borrow_mut().mark_flushed(log.end_offset());
            self.shard.metrics.destaged_bytes.add(bytes as u64);
            let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
            self.state.push(partition, cached);
            task::yield_if_needed().await;
        }
        Ok(())
    }

    /// Flushes a partition up to its last referenced batch, and includes that batch in its log's
    /// synced state. Returns the offset up to which the flush continues: at most the high watermark
    /// at the call, and 0 if the replica has gone offline.
    async fn flush_extents(
        &self,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
    ) -> Result<i64, LogError> {
        let mut until = partition.state.borrow().high_watermark();
        if let Some(limit) = self.extent_queues.flush_limit(partition) {
            self.backlog.mark_dirty(partition);
            until = until.min(limit);
        }
        let end = partition.extents.committed_end().min(until);
        if !has_unflushed_extents(partition) || end <= partition.state.borrow().flushed_end() {
            return Ok(until);
        }
        let (batches, aborted) = {
            let state = partition.state.borrow();
            let unflushed =
                state.tail().iter_unflushed().take_while(|batch| batch.last_offset < end);
            let batches: Vec<Bytes> = unflushed.map(|batch| batch.bytes.clone()).collect();
            let aborted = state.transactions().aborted_among(&batches);
            (batches, aborted)
        };
        let stored = async {
            let log = partition.flush_log();
            self.append(partition, &log, &batches, &aborted).await?;
            // A spill log whose drive fails is kept only if nothing of it is left to sync.
            match partition.is_offline() {
                true => log.sync().await.map(drop),
                false => log.sync_batches().await,
            }
        };
        // Boxed to keep the future of every flush small.
        if let Err(error) = Box::pin(stored).await {
            return self.spills.contain_failure(lock, partition, error).map(|()| 0);
        }
        partition.state.borrow_mut().mark_flushed(end);
        self.shard.metrics.destaged_bytes.add(batches.iter().map(|batch| batch.len() as u64).sum());
        let cached = batches.iter().map(|batch| cached_bytes(batch.len())).sum();
        self.state.push(partition, cached);
        Ok(until)
    }

    async fn append(
        &self,
        partition: &Partition,
        log: &Log,
        batches: &[Bytes],
        aborted: &[AbortedTransaction],
    ) -> Result<(), LogError> {
        if log.append(batches, aborted).await?.rolled > 0 {
            self.extent_queues.segment_rolled(partition);
        }
        Ok(())
    }

    /// Flushes the backlog, so that [`Flusher::release_caches`] can evict it.
    pub async fn flush_before_release(&self) {
        if self.backlog.pinned.get() >= RELEASED_BYTES_MIN
            && let Err(error) = self.flush().await
        {
            tracing::debug!(%error, "failed to flush before releasing memory; the flush task will retry");
        }
    }

    /// Evicts all flushed batches, so that their slabs become free, and frees the unused read
    /// buffers. Keeping some of the batches would keep whole slabs.
    pub async fn release_caches(&self) {
        self.tail.capacity.reset();
        self.state.release(&self.tail).await;
        local_store::wal::release_slab_remainders();
        runtime::buffer_pool::release();
        self.extent_queues.state.release_slab_remainder();
    }

    /// Evicts all flushed batches.
    pub(crate) async fn evict_all(&self) {
        self.state.evict_to(&self.tail, 0).await;
    }
}

/// A spill log can fail too, and the WAL cannot supply referenced batches to its successor.
fn has_unflushed_extents(partition: &Partition) -> bool {
    partition.extents.committed_end() > partition.state.borrow().flushed_end()
        && !(Mutant::SpilledRunNotSynced.is_on() && partition.is_offline())
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;
    use std::time::Duration;

    use runtime::time;

    use crate::fixture::{MIB, on_a_shard};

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
                let mut work = Box::pin(bench.shard.flusher.flush());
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

    #[test]
    fn the_cache_of_a_burst_is_released() {
        on_a_shard(|bench| async move {
            for _ in 0..12 {
                bench.write_value(0, 1_000, &vec![0; MIB / 2]).await;
            }
            let (flusher, metrics) = (&bench.shard.flusher, &bench.shard.shard.metrics);
            assert!(metrics.tail_cache_bytes.get() > 6 << 20);
            flusher.flush_before_release().await;
            flusher.release_caches().await;
            assert_eq!(metrics.tail_cache_bytes.get(), 0);
            assert_eq!(bench.shard.raft.stats().log_bytes, 0);
        });
    }
}
