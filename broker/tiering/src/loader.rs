//! Loads the indexes and blocks of remote segments into the shard's caches, and reads ahead.
//!
//! No call here waits. A load that a reader waits for wakes the partition's fetches.

use std::cell::RefCell;
use std::ops::{Deref, Range};
use std::rc::Rc;

use bytes::Bytes;
use context::{Images, MemoryReservation, MemoryShare, ShardContext};
use metadata::PartitionId;
use remote_log::{Block, RemoteLog, RemoteSegment, SegmentIndex, SegmentName, StoreError};
use replica::{Partition, Partitions};
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::Instant;

use crate::cache::{Cache, Key, Lookup, Miss, Need};
use crate::limits::{BLOCK_BYTES, Throttle};
use crate::reindex::Reindexer;
use crate::state::RemoteState;
use crate::store::Store;
use crate::window::{Transfer, Window};

/// Read-ahead doubles with each block that is read in sequence, up to this many blocks.
const DEPTH_MAX: usize = 16;
/// A decoded index is at most about this many times as large as its object.
const INDEX_EXPANSION: usize = 3;

/// The index of a segment, from its object or from its records.
pub(crate) struct LoadedIndex {
    index: SegmentIndex,
    pub is_rebuilt: bool,
}

impl LoadedIndex {
    /// The error for a lost block or an undecided transaction. The parts that a rebuild lacked may
    /// return, or the leader may have deleted the segment.
    pub fn loss(&self) -> Miss {
        if self.is_rebuilt { Miss::Missing } else { Miss::Corrupt }
    }
}

impl Deref for LoadedIndex {
    type Target = SegmentIndex;

    fn deref(&self) -> &SegmentIndex {
        &self.index
    }
}

fn index_key(id: PartitionId, name: SegmentName) -> Key {
    (id, name.id, 0, 0)
}

fn block_key(id: PartitionId, index: &SegmentIndex, nth: usize) -> Key {
    (id, index.name.id, index.blocks[nth].end_offset, index.blocks[nth].bytes)
}

/// Indexes have a cache of their own: a block is useless to a reader that cannot load its index.
pub(crate) struct Caches {
    indexes: RefCell<Cache<Rc<LoadedIndex>>>,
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

/// Fills a shard's caches.
pub(crate) struct Loader {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub store: Rc<Store>,
    pub reindexer: Rc<Reindexer>,
    pub read_throttle: Rc<Throttle>,
    pub downloads: Rc<Window>,
    pub caches: Caches,
}

impl Loader {
    /// The index of a segment.
    pub fn index(
        self: &Rc<Self>,
        id: PartitionId,
        segment: &RemoteSegment,
        need: Need,
    ) -> Result<Rc<LoadedIndex>, Miss> {
        let (name, bytes) = (segment.name, segment.index_bytes as usize * INDEX_EXPANSION);
        let (key, indexes) = (index_key(id, name), &self.caches.indexes);
        let found = indexes.borrow_mut().get(key, bytes, need, 0, Instant::now());
        if found.must_load {
            let fetch = async move |loader: &Loader| loader.fetch_index(id, name).await;
            self.load(key, fetch, |caches| &caches.indexes);
        }
        found.value
    }

    /// A block of a segment. `depth` is the read-ahead for the reader that gets to it.
    pub fn block(
        self: &Rc<Self>,
        id: PartitionId,
        index: &LoadedIndex,
        nth: usize,
        need: Need,
        depth: usize,
    ) -> Lookup<Bytes> {
        let (key, name, block) = (block_key(id, index, nth), index.name, index.blocks[nth]);
        if block.is_lost() {
            return Lookup { value: Err(index.loss()), must_load: false, depth };
        }
        let blocks = &self.caches.blocks;
        let found = blocks.borrow_mut().get(key, block.bytes as usize, need, depth, Instant::now());
        if found.must_load {
            let transfer = self.downloads.begin(block.bytes as usize);
            let fetch =
                async move |loader: &Loader| loader.fetch_block(id, name, block, transfer).await;
            self.load(key, fetch, |caches| &caches.blocks);
        }
        found
    }

    /// Notes that a reader has failed in a segment. A rebuilt index is then loaded again in a while.
    pub fn doubt(&self, id: PartitionId, index: &LoadedIndex) {
        if index.is_rebuilt {
            let indexes = &self.caches.indexes;
            indexes.borrow_mut().doubt(index_key(id, index.name), Instant::now());
        }
    }

    /// Notes that a reader has reached the end of a block.
    pub fn mark_consumed(&self, id: PartitionId, index: &SegmentIndex, nth: usize) {
        let caches = &self.caches;
        caches.blocks.borrow_mut().mark_consumed(block_key(id, index, nth));
        if nth + 1 == index.blocks.len() {
            caches.indexes.borrow_mut().mark_consumed(index_key(id, index.name));
        }
    }

    /// Loads `depth` blocks from the first offset of `offsets` on, across segments, as far as the
    /// store's speed allows.
    pub fn read_ahead(
        self: &Rc<Self>,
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
                if self.downloads.room() == 0 {
                    return;
                }
                self.block(id, &index, nth, Need::Ahead, next_depth);
                left -= 1;
            }
        }
    }

    /// Starts loading an entry.
    fn load<T: Clone + 'static>(
        self: &Rc<Self>,
        key: Key,
        fetch: impl AsyncFnOnce(&Loader) -> Result<T, Miss> + 'static,
        cache: fn(&Caches) -> &RefCell<Cache<T>>,
    ) {
        self.account_cached();
        let loader = self.clone();
        let load = async move {
            let (id, caches) = (key.0, &loader.caches);
            let value = fetch(&loader).await;
            let is_awaited = cache(caches).borrow_mut().finish(key, value, Instant::now());
            if let Some(partition) = loader.partitions.get(id).filter(|_| is_awaited) {
                partition.wake(partition::Wake::Fetches);
            }
            caches.loaded.notify_waiters();
        };
        // Consumers wait for it.
        task::spawn(Class::Latency, load).detach();
    }

    async fn fetch_index(
        &self,
        id: PartitionId,
        name: SegmentName,
    ) -> Result<Rc<LoadedIndex>, Miss> {
        let (bucket, dir) = self.store.locate(id).ok_or(Miss::Failed)?;
        let key = name.index_key(&dir);
        let (miss, error): (_, Box<dyn std::error::Error>) = match bucket.get(&key, None).await {
            Ok(bytes) => match SegmentIndex::decode(&bytes, name) {
                Ok(index) => return Ok(Rc::new(LoadedIndex { index, is_rebuilt: false })),
                // A rebuild reads the whole segment, which one bad response does not justify.
                Err(_) if bucket.get(&key, None).await.ok() != Some(bytes) => {
                    return Err(Miss::Failed);
                }
                Err(error) => (Miss::Corrupt, error.into()),
            },
            Err(error @ StoreError::NotFound) => (Miss::Missing, error.into()),
            Err(StoreError::Failed(_)) => return Err(Miss::Failed),
        };
        let partition = self.listing(id, name).ok_or(miss)?;
        bucket.report_unreadable(&partition.name(), &key, &*error);
        if Mutant::RemoteIndexNotRebuilt.is_on() {
            return Err(miss);
        }
        // Boxed to keep the future of every load small.
        let index = Box::pin(self.reindexer.rebuild(&partition, (&bucket, &dir), name)).await?;
        Ok(Rc::new(LoadedIndex { index, is_rebuilt: true }))
    }

    async fn fetch_block(
        &self,
        id: PartitionId,
        name: SegmentName,
        block: Block,
        transfer: Transfer,
    ) -> Result<Bytes, Miss> {
        let (bucket, dir) = self.store.locate(id).ok_or(Miss::Failed)?;
        let key = name.part_key(&dir, block.part);
        let rate =
            || self.images.settings().remote.fetch_bytes_per_second / self.shard.count as u64;
        self.read_throttle.admit(block.bytes as usize, rate).await;
        let report = |error: &dyn std::error::Error, miss| {
            if let Some(partition) = self.listing(id, name) {
                bucket.report_unreadable(&partition.name(), &key, error);
            }
            miss
        };
        match transfer.run(bucket.get(&key, Some(block.range()))).await {
            Ok(bytes) if Mutant::RemoteChecksumIgnored.is_on() => Ok(bytes),
            Ok(bytes) => {
                block.verify(&bytes).map(|()| bytes).map_err(|e| report(&e, Miss::Corrupt))
            }
            Err(error @ StoreError::NotFound) => Err(report(&error, Miss::Missing)),
            Err(StoreError::Failed(_)) => Err(Miss::Failed),
        }
    }

    /// The partition, if it still lists the segment. Otherwise the leader may have deleted that.
    fn listing(&self, id: PartitionId, name: SegmentName) -> Option<Rc<Partition>> {
        let lists = |it: &Rc<Partition>| it.state().remote().is_some_and(|it| it.contains(name));
        self.partitions.get(id).filter(lists)
    }

    /// Frees the entries that have no reader.
    pub fn expire_cached(&self) {
        let caches = &self.caches;
        caches.indexes.borrow_mut().expire(Instant::now());
        caches.blocks.borrow_mut().expire(Instant::now());
        self.account_cached();
    }

    fn account_cached(&self) {
        let caches = &self.caches;
        let bytes = caches.indexes.borrow().bytes() + caches.blocks.borrow().bytes();
        self.shard.metrics.remote_cache_bytes.set(bytes as u64);
        let reserve = || self.shard.node.memory.reserve(MemoryShare::Remote, 0);
        caches.memory.borrow_mut().get_or_insert_with(reserve).resize(bytes);
    }
}
