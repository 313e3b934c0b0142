//! Evicts flushed batches from the tail caches of a shard, in the order of their writes.
//!
//! That is about the order of their frames in memory, so whole frames and slabs become free. A write
//! counts until it is evicted, even if its batches were deleted earlier: the batches of other
//! partitions still pin their frames.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use crate::segment_flush::Flusher;
use crate::shard::Partition;

/// The most writes whose batches stay cached; the list of them takes memory too.
const CACHED_WRITES_MAX: usize = 1 << 16;
/// A smaller cache is not worth emptying after a burst.
const RELEASED_BYTES_MIN: usize = 4 << 20;

/// The writes whose batches are flushed and still cached, oldest first.
#[derive(Default)]
pub(crate) struct CachedWrites {
    writes: RefCell<VecDeque<(Weak<Partition>, usize)>>,
    bytes: Cell<usize>,
}

impl CachedWrites {
    /// Adds a write whose batches take `bytes` of the cache.
    pub fn push(&self, partition: &Rc<Partition>, bytes: usize) {
        self.writes.borrow_mut().push_back((Rc::downgrade(partition), bytes));
        self.bytes.set(self.bytes.get() + bytes);
    }
}

impl Flusher {
    /// Evicts the oldest flushed batches until the tail caches fit `bytes_max` and the list of
    /// cached writes is within its limit.
    pub(crate) fn evict_to(&self, bytes_max: usize) {
        let cached = &self.state;
        while self.tail.get().max(cached.bytes.get()) > bytes_max
            || cached.writes.borrow().len() > CACHED_WRITES_MAX
        {
            let Some((partition, bytes)) = cached.writes.borrow_mut().pop_front() else { return };
            cached.bytes.set(cached.bytes.get() - bytes);
            let Some(partition) = partition.upgrade() else { continue };
            let freed = partition.state.borrow_mut().evict_cache(bytes);
            self.tail.shrank(freed);
        }
    }

    /// Flushes what a burst has left, so that [`Flusher::release_caches`] can evict it.
    pub async fn flush_after_burst(&self) {
        if self.backlog.pinned.get() >= RELEASED_BYTES_MIN
            && let Err(error) = self.flush_throttled().await
        {
            tracing::debug!(%error, "failed to flush after a burst; the flush task will retry");
        }
    }

    /// Evicts all flushed batches, so that their slabs become free, and frees the unused read
    /// buffers. Keeping some of the batches would keep whole slabs.
    pub fn release_caches(&self) {
        if self.state.bytes.get() >= RELEASED_BYTES_MIN {
            self.evict_to(0);
            self.state.writes.borrow_mut().shrink_to_fit();
        }
        local_store::wal::release_slab_remainders();
        runtime::buffer_pool::release();
        self.extent_queues.state.release_slab_remainder();
    }
}

#[cfg(test)]
mod tests {
    use crate::fixture::{MIB, on_a_shard};

    #[test]
    fn the_cache_of_a_burst_is_released() {
        on_a_shard(|bench| async move {
            for _ in 0..12 {
                bench.write_value(0, 1_000, &vec![0; MIB / 2]).await;
            }
            let (flusher, metrics) = (&bench.shard.flusher, &bench.shard.shard.metrics);
            assert!(metrics.tail_cache_bytes.get() > 6 << 20);
            flusher.flush_after_burst().await;
            flusher.release_caches();
            assert_eq!(metrics.tail_cache_bytes.get(), 0);
            assert_eq!(bench.shard.raft.stats().log_bytes, 0);
        });
    }
}
