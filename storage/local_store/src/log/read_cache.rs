//! The verified batches that consumers have read from the segments of one shard.
//!
//! Owned by that shard. Buffers are evicted in the order of their allocation, so that whole slabs
//! become free. Invariants:
//! - A chunk's bytes were verified in this memory and never change. The page cache cannot promise
//!   that, because the kernel may drop a page and read it again.
//! - Nothing is invalidated. A key counts the rewrites of its log, so outdated chunks are not found.
//! - A buffer counts from its allocation to its eviction, and those that count fit the capacity.
//! - Responses keep evicted buffers alive. Beyond half of the capacity in those, readers get copies.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use runtime::fs::{ALIGNMENT, AlignedBuf, SLAB_BYTES};
use runtime::memory::{CacheCapacity, wait_for_slab};
use runtime::sync::Notify;
use runtime::task::{Class, spawn, yield_if_slice_used};

use super::allocation::{Allocation, LiveBytes};
use super::chunk::Chunk;

/// A smaller cache uses the heap, because the slabs at both of its ends are partly unused.
const SLAB_CAPACITY_MIN: usize = 3 * SLAB_BYTES;
/// The first buffers come from the heap too, so that a few small reads map no slab.
const HEAP_BYTES_MAX: usize = 512 << 10;
/// With this many loads in flight, none begins ahead of its reader. Each keeps a file open.
const LOADS_MAX: usize = 64;

/// Where a chunk begins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChunkKey {
    pub log: u64,
    pub rewrites: u64,
    pub offset: i64,
}

/// Memory for a chunk, and the allocation that it is part of.
type Buffer = (AlignedBuf, Arc<Allocation>);

/// The read of one chunk, which any number of readers may await.
pub(super) struct Load {
    bytes: usize,
    result: OnceCell<Option<Rc<Chunk>>>,
    done: Notify,
}

impl Load {
    pub async fn wait(&self) -> Option<Rc<Chunk>> {
        loop {
            match self.result.get() {
                Some(result) => return result.clone(),
                None => self.done.notified().await,
            }
        }
    }
}

/// The read cache of one shard.
pub struct ReadCache {
    /// After it is lowered, [`ReadCache::shrink_to`] frees the excess.
    pub capacity: CacheCapacity,
    loads_max: usize,
    inner: RefCell<Inner>,
}

#[derive(Default)]
struct Inner {
    chunks: BTreeMap<ChunkKey, Rc<Chunk>>,
    /// The size of each buffer that counts, oldest first.
    buffers: VecDeque<(ChunkKey, usize)>,
    /// The bytes that were ever allocated, which is the cache's clock.
    allocated: u64,
    evicted: u64,
    /// The unused rest of the newest slab.
    remainder: Option<Buffer>,
    live_bytes: LiveBytes,
    loads: BTreeMap<ChunkKey, Rc<Load>>,
    loading_bytes: usize,
}

impl ReadCache {
    pub(super) fn new(open_files_max: usize) -> ReadCache {
        let loads_max = LOADS_MAX.min(open_files_max.div_ceil(4));
        ReadCache { capacity: CacheCapacity::default(), loads_max, inner: RefCell::default() }
    }

    /// The memory of the cached batches.
    pub fn bytes(&self) -> usize {
        let inner = self.inner.borrow();
        (inner.allocated - inner.evicted) as usize
    }

    /// How much may be loaded ahead of its readers without being evicted before they arrive.
    pub fn ahead_bytes_max(&self) -> usize {
        self.capacity.bytes() / 2
    }

    /// Evicts the oldest batches until at most `bytes_max` are left of the present ones.
    pub async fn shrink_to(&self, bytes_max: usize) {
        let until = self.inner.borrow().allocated.saturating_sub(bytes_max as u64);
        while self.inner.borrow().evicted < until {
            self.inner.borrow_mut().evict_oldest();
            yield_if_slice_used().await;
        }

        let mut inner = self.inner.borrow_mut();
        if inner.buffers.is_empty() {
            inner.buffers = VecDeque::new();
            inner.remainder = None;
        }
    }

    /// The chunk with the batch that contains the offset or is the first after it.
    pub(super) fn get(&self, key: ChunkKey) -> Option<Rc<Chunk>> {
        let inner = self.inner.borrow();
        let (_, chunk) =
            inner.chunks.range(ChunkKey { offset: i64::MIN, ..key }..=key).next_back()?;
        (key.offset < chunk.next_offset).then(|| Rc::clone(chunk))
    }

    /// The bytes that have entered the cache since `chunk`, including its own.
    pub(super) fn age(&self, chunk: &Chunk) -> usize {
        (self.inner.borrow().allocated - chunk.allocated_at) as usize
    }

    /// Whether responses keep so much evicted memory alive that no further one may pin any.
    pub(super) fn is_pinned(&self) -> bool {
        self.inner.borrow().live_bytes.get() > self.capacity.bytes() / 2 * 3
    }

    /// A buffer of `bytes` for the chunk at `key`, and the clock.
    pub(super) async fn allocate(&self, key: ChunkKey, bytes: usize) -> (Buffer, u64) {
        let bytes = bytes.next_multiple_of(ALIGNMENT);
        let is_in_slab = self.capacity.bytes() >= SLAB_CAPACITY_MIN
            && bytes <= SLAB_BYTES
            && self.bytes() + bytes > HEAP_BYTES_MAX;

        self.shrink_to(self.capacity.bytes().saturating_sub(bytes)).await;
        if is_in_slab && self.inner.borrow().remainder_bytes() < bytes {
            wait_for_slab().await;
        }

        let mut inner = self.inner.borrow_mut();
        let (buffer, used) = match is_in_slab {
            true => inner.cut(bytes),
            false => ((AlignedBuf::with_capacity(bytes), inner.live_bytes.count(bytes)), bytes),
        };

        let now = inner.allocated;
        inner.buffers.push_back((key, used));
        inner.allocated += used as u64;

        while inner.allocated - inner.evicted > self.capacity.bytes() as u64 {
            inner.evict_oldest();
        }
        (buffer, now)
    }

    pub(super) fn load_at(&self, key: ChunkKey) -> Option<Rc<Load>> {
        self.inner.borrow().loads.get(&key).cloned()
    }

    /// Whether a load may begin that no reader is waiting for yet.
    pub(super) fn has_room_to_load(&self, bytes: usize) -> bool {
        let inner = self.inner.borrow();
        inner.loads.len() < self.loads_max && inner.loading_bytes + bytes <= self.ahead_bytes_max()
    }

    pub(super) fn begin_load(&self, key: ChunkKey, bytes: usize) -> Rc<Load> {
        let load = Rc::new(Load { bytes, result: OnceCell::new(), done: Notify::new() });
        let mut inner = self.inner.borrow_mut();
        let other = inner.loads.insert(key, Rc::clone(&load));
        assert!(other.is_none(), "two loads at offset {}", key.offset);
        inner.loading_bytes += bytes;
        load
    }

    /// Hands the chunk to the load's readers, and keeps it unless its buffer was evicted meanwhile.
    pub(super) fn end_load(&self, key: ChunkKey, chunk: Option<Chunk>) {
        let mut inner = self.inner.borrow_mut();
        let load = inner.loads.remove(&key).expect("the load has begun");
        inner.loading_bytes -= load.bytes;

        let result = load.result.get_or_init(|| chunk.map(Rc::new));
        if let Some(chunk) = result
            && chunk.allocated_at >= inner.evicted
        {
            inner.chunks.insert(key, Rc::clone(chunk));
        }
        load.done.notify_waiters();
    }
}

impl Inner {
    fn remainder_bytes(&self) -> usize {
        self.remainder.as_ref().map_or(0, |(buffer, _)| buffer.capacity())
    }

    /// A buffer in a slab, and the memory that it uses up, including a remainder that was too small.
    fn cut(&mut self, bytes: usize) -> (Buffer, usize) {
        let left = self.remainder_bytes();
        if left < bytes {
            self.remainder = None;
        }

        let mut used = bytes;
        let (mut buffer, slab) = match self.remainder.take() {
            Some(remainder) => remainder,
            None => {
                used += left;
                if self.allocated - self.evicted >= 2 * SLAB_BYTES as u64 {
                    // A long read has its next slab mapped while the drive fills this one.
                    spawn(Class::Latency, wait_for_slab()).detach();
                }
                (AlignedBuf::in_slab(), self.live_bytes.count(SLAB_BYTES))
            }
        };

        self.remainder = buffer.split_remainder_after(bytes).map(|it| (it, Arc::clone(&slab)));
        ((buffer, slab), used)
    }

    fn evict_oldest(&mut self) {
        let (key, bytes) = self.buffers.pop_front().expect("the cache is not empty");
        if self.chunks.get(&key).is_some_and(|chunk| chunk.allocated_at == self.evicted) {
            self.chunks.remove(&key);
        }
        self.evicted += bytes as u64;
    }
}
