//! Loads the indexes and blocks of remote segments into the shard's caches, and reads ahead.
//!
//! No call here waits. A load that a reader waits for wakes the partition's fetches.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use context::{MemoryReservation, MemoryShare, Sharded};
use metadata::PartitionId;
use remote_log::{CorruptObject, RemoteLog, RemoteSegment, SegmentIndex, SegmentName, StoreError};
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task::Class;
use runtime::time::Instant;

use super::cache::{Cache, Key, Lookup, Miss, Need};
use super::tiering::{BLOCK_BYTES, Tiering};

/// Read-ahead doubles with each block that is read in sequence, up to this many blocks.
const DEPTH_MAX: usize = 16;
/// A decoded index is at most about this many times as large as its object.
const INDEX_EXPANSION: usize = 3;

/// Indexes have a cache of their own: a block is useless to a reader that cannot load its index.
pub(super) struct Caches {
    indexes: RefCell<Cache<Rc<SegmentIndex>>>,
    blocks: RefCell<Cache<Bytes>>,
    memory: RefCell<Option<MemoryReservation>>,
    /// Notified when a load ends.
    pub loaded: Notify,
}

impl Caches {
    pub fn new(bytes: usize) -> Caches {
        Caches {
            indexes: RefCell::new(Cache::new(bytes / 8)),
            blocks: RefCell::new(Cache::new(bytes - bytes / 8)),
            memory: RefCell::default(),
            loaded: Notify::new(),
        }
    }
}

impl Tiering<'_> {
    /// The index of a segment.
    pub(super) fn index(
        self,
        id: PartitionId,
        segment: &RemoteSegment,
        need: Need,
    ) -> Result<Rc<SegmentIndex>, Miss> {
        let (name, bytes) = (segment.name, segment.index_bytes as usize * INDEX_EXPANSION);
        let key = (id, name.id, 0);
        let indexes = &self.shard.tiering.caches.indexes;
        let found = indexes.borrow_mut().get(key, bytes, need, 0, Instant::now());
        if found.must_load {
            let decode = move |bytes: Bytes| SegmentIndex::decode(&bytes, name).map(Rc::new);
            self.load(key, name, None, decode, |caches| &caches.indexes);
        }
        found.value
    }

    /// A block of a segment. `depth` is the read-ahead for the reader that gets to it.
    pub(super) fn block(
        self,
        id: PartitionId,
        index: &SegmentIndex,
        nth: usize,
        need: Need,
        depth: usize,
    ) -> Lookup<Bytes> {
        let (key, block) = ((id, index.name.id, nth), index.blocks[nth]);
        let blocks = &self.shard.tiering.caches.blocks;
        let found = blocks.borrow_mut().get(key, block.bytes as usize, need, depth, Instant::now());
        if found.must_load {
            let verify = move |bytes: Bytes| match Mutant::RemoteChecksumIgnored.is_on() {
                true => Ok(bytes),
                false => block.verify(&bytes).map(|()| bytes),
            };
            let part = Some((block.part, block.range()));
            self.load(key, index.name, part, verify, |caches| &caches.blocks);
        }
        found
    }

    /// Notes that a reader has reached the end of a block.
    pub(super) fn mark_consumed(self, id: PartitionId, index: &SegmentIndex, nth: usize) {
        let caches = &self.shard.tiering.caches;
        caches.blocks.borrow_mut().mark_consumed((id, index.name.id, nth));
        if nth + 1 == index.blocks.len() {
            caches.indexes.borrow_mut().mark_consumed((id, index.name.id, 0));
        }
    }

    /// Loads `depth` blocks from the first offset of `offsets` on, across segments.
    pub(super) fn read_ahead(
        self,
        id: PartitionId,
        remote: &RemoteLog,
        offsets: Range<i64>,
        depth: usize,
    ) {
        let (mut left, next_depth) = (depth, DEPTH_MAX.min(2 * depth));
        for segment in remote.segments_from(offsets.start) {
            if left == 0 || segment.name.base_offset.max(offsets.start) >= offsets.end {
                return;
            }
            let Ok(index) = self.index(id, segment, Need::Ahead) else {
                left = left.saturating_sub((segment.bytes as usize).div_ceil(BLOCK_BYTES));
                continue;
            };
            for nth in (index.block_of(offsets.start)..index.blocks.len()).take(left) {
                self.block(id, &index, nth, Need::Ahead, next_depth);
                left -= 1;
            }
        }
    }

    /// Starts loading an index, or a range of a part.
    fn load<T: Clone + 'static>(
        self,
        key: Key,
        name: SegmentName,
        part: Option<(u32, Range<u64>)>,
        decode: impl FnOnce(Bytes) -> Result<T, CorruptObject> + 'static,
        cache: fn(&Caches) -> &RefCell<Cache<T>>,
    ) {
        self.account_cached();
        // Consumers wait for it.
        self.shard.spawn(Class::Latency, |shard| async move {
            let (id, caches) = (key.0, &shard.tiering.caches);
            let value = shard.tiering().fetch(id, name, part, decode).await;
            let is_awaited = cache(caches).borrow_mut().finish(key, value, Instant::now());
            if let Some(partition) = shard.partition(id).filter(|_| is_awaited) {
                partition.state.borrow_mut().waiters.wake_fetches();
            }
            caches.loaded.notify_waiters();
        });
    }

    async fn fetch<T>(
        self,
        id: PartitionId,
        name: SegmentName,
        part: Option<(u32, Range<u64>)>,
        decode: impl FnOnce(Bytes) -> Result<T, CorruptObject>,
    ) -> Result<T, Miss> {
        let (bucket, dir) = self.locate(id).ok_or(Miss::Failed)?;
        let (key, range) = match part {
            Some((part, range)) => (name.part_key(&dir, part), Some(range)),
            None => (name.index_key(&dir), None),
        };
        let bytes = range.as_ref().map_or(0, |range| range.end - range.start);
        let rate = || self.shard.settings().remote.fetch_bytes_per_second / self.shard.count as u64;
        self.shard.tiering.read_throttle.admit(bytes as usize, rate).await;
        let report = |error: &dyn std::error::Error| {
            // Otherwise the leader may have deleted the segment.
            if let Some(partition) = self.shard.partition(id) {
                let state = partition.state.borrow();
                if state.remote.as_ref().is_some_and(|remote| remote.contains(name)) {
                    bucket.report_unreadable(&partition.name(), &key, error);
                }
            }
        };
        match bucket.get(&key, range).await {
            Ok(bytes) => decode(bytes).inspect_err(|error| report(error)).or(Err(Miss::Corrupt)),
            Err(error @ StoreError::NotFound) => {
                report(&error);
                Err(Miss::Missing)
            }
            Err(StoreError::Failed(_)) => Err(Miss::Failed),
        }
    }

    /// Frees the entries that have no reader.
    pub(super) fn expire_cached(self) {
        let caches = &self.shard.tiering.caches;
        caches.indexes.borrow_mut().expire(Instant::now());
        caches.blocks.borrow_mut().expire(Instant::now());
        self.account_cached();
    }

    fn account_cached(self) {
        let caches = &self.shard.tiering.caches;
        let bytes = caches.indexes.borrow().bytes() + caches.blocks.borrow().bytes();
        self.shard.metrics.remote_cache_bytes.set(bytes as u64);
        let reserve = || self.shard.node.memory.reserve(MemoryShare::Remote, 0);
        caches.memory.borrow_mut().get_or_insert_with(reserve).resize(bytes);
    }
}
