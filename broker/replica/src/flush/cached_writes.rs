//! Evicts flushed batches from the tail caches of a shard, in the order of their writes.
//!
//! That is about the order of their frames in memory, so whole frames and slabs become free. A
//! write counts until it is evicted, even if its batches were deleted earlier: the batches of other
//! partitions still pin their frames.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};

use runtime::task::yield_if_slice_used;

use crate::partitions::partition::Partition;
use crate::partitions::tail_bytes::TailBytes;

/// The most writes whose batches stay cached, since the list of them takes memory too. A large
/// cache has one for every [`WRITE_BYTES_MIN`] instead.
const CACHED_WRITES_MAX: usize = 1 << 16;
const WRITE_BYTES_MIN: usize = 1 << 10;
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
    pub fn evict_to(&self, tail: &TailBytes, bytes_max: usize) {
        let writes_max = CACHED_WRITES_MAX.max(bytes_max / WRITE_BYTES_MIN);
        let is_over = || {
            tail.get().max(self.bytes.get()) > bytes_max || self.writes.borrow().len() > writes_max
        };
        while is_over() && self.evict_oldest(tail) {}
    }

    /// Returns false if no write is left.
    fn evict_oldest(&self, tail: &TailBytes) -> bool {
        let Some((partition, bytes)) = self.writes.borrow_mut().pop_front() else { return false };
        self.bytes.set(self.bytes.get() - bytes);
        if let Some(partition) = partition.upgrade() {
            tail.shrank(partition.state.borrow_mut().evict_cache(bytes));
        }
        true
    }

    /// Evicts the batches that are flushed by now, unless they are few.
    pub async fn release(&self, tail: &TailBytes) {
        if self.bytes.get() >= RELEASED_BYTES_MIN {
            let writes = self.writes.borrow().len();
            for _ in 0..writes {
                self.evict_oldest(tail);
                yield_if_slice_used().await;
            }
            self.writes.borrow_mut().shrink_to_fit();
        }
    }
}
