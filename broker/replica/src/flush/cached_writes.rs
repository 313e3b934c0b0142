//! Evicts flushed batches from the tail caches of a shard, in the order of their writes.
//!
//! That is about the order of their frames in memory, so whole frames and slabs become free. A
//! write counts until it is evicted, even if its batches were deleted earlier: the batches of other
//! partitions still pin their frames.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use partition::cached_bytes;
use runtime::task::{FREES_PER_STEP, yield_if_slice_used};

use crate::partitions::partition::Partition;
use crate::partitions::tail_bytes::TailBytes;

/// The most writes whose batches stay cached, since the list of them takes memory too. A large
/// cache has one for every [`WRITE_BYTES_MIN`] instead.
const CACHED_WRITES_MAX: usize = 1 << 16;
const WRITE_BYTES_MIN: usize = 1 << 10;
/// One step of an eviction, which is at most [`FREES_PER_STEP`] batches however small they are.
const EVICTED_BYTES_MAX: usize = FREES_PER_STEP * cached_bytes(0);
/// A smaller cache is not worth emptying.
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
        let mut state = partition.state.borrow_mut();
        let excess = state.tail().excess_bytes();
        if excess > 0 {
            partition.tail.shrank(state.evict_cache(excess));
        }
    }

    /// Evicts the oldest flushed batches until the tail caches fit `bytes_max` and the list of
    /// cached writes is within its limit.
    pub async fn evict_to(&self, tail: &TailBytes, bytes_max: usize) {
        let writes_max = CACHED_WRITES_MAX.max(bytes_max / WRITE_BYTES_MIN);
        let is_over = || {
            tail.get().max(self.bytes.get()) > bytes_max || self.writes.borrow().len() > writes_max
        };
        while is_over() && self.evict_oldest(tail) {
            yield_if_slice_used().await;
        }
    }

    /// Evicts one step of the oldest write. Returns false if no write is left.
    fn evict_oldest(&self, tail: &TailBytes) -> bool {
        let mut writes = self.writes.borrow_mut();
        let Some((partition, left)) = writes.front_mut() else { return false };
        let step = EVICTED_BYTES_MAX.min(*left);
        let freed = partition.upgrade().map_or(0, |it| it.state.borrow_mut().evict_cache(step));
        tail.shrank(freed);
        let evicted = if freed < step { *left } else { freed.min(*left) };
        self.bytes.set(self.bytes.get() - evicted);
        *left -= evicted;
        if *left == 0 {
            writes.pop_front();
        }
        true
    }

    /// Evicts the flushed batches, unless they are few.
    pub async fn release(&self, tail: &TailBytes) {
        if self.bytes.get() >= RELEASED_BYTES_MIN {
            self.evict_to(tail, 0).await;
            self.writes.borrow_mut().shrink_to_fit();
        }
    }
}
