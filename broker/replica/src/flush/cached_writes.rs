//! Evicts flushed batches from the tail caches of a shard, in the order of their writes.
//!
//! That is about the order of their frames in memory, so whole frames and slabs become free. A
//! write counts until it is evicted, even if its batches were deleted earlier: the batches of other
//! partitions still pin their frames.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use crate::partitions::partition::Partition;
use crate::partitions::tail_bytes::TailBytes;

/// The most writes whose batches stay cached; the list of them takes memory too.
const CACHED_WRITES_MAX: usize = 1 << 16;
/// A smaller cache is not worth emptying after a burst.
pub(super) const RELEASED_BYTES_MIN: usize = 4 << 20;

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

    /// Evicts the oldest flushed batches until the tail caches fit `bytes_max` and the list of
    /// cached writes is within its limit.
    pub fn evict_to(&self, tail: &TailBytes, bytes_max: usize) {
        while tail.get().max(self.bytes.get()) > bytes_max
            || self.writes.borrow().len() > CACHED_WRITES_MAX
        {
            let Some((partition, bytes)) = self.writes.borrow_mut().pop_front() else { return };
            self.bytes.set(self.bytes.get() - bytes);
            let Some(partition) = partition.upgrade() else { continue };
            let freed = partition.state.borrow_mut().evict_cache(bytes);
            tail.shrank(freed);
        }
    }

    /// Evicts all flushed batches, unless they are few.
    pub fn release(&self, tail: &TailBytes) {
        if self.bytes.get() >= RELEASED_BYTES_MIN {
            self.evict_to(tail, 0);
            self.writes.borrow_mut().shrink_to_fit();
        }
    }
}
