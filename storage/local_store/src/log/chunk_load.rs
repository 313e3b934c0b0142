//! Reads one chunk into the read cache and verifies it, in a task of its own.
//!
//! Runs on the log's shard. Bytes that are read for the first time bypass the page cache. Bytes that
//! are read again have proved the read cache too small, so it grows by them. Once it cannot, they
//! fill the page cache, which may be far larger than the node's budget.
//!
//! A load reports no error. Its reader falls back to [`Log::read`], which does.

use std::rc::Rc;

use record::layout::BATCH_OVERHEAD;
use runtime::fs::{ALIGNMENT, PageCache};
use runtime::task::{Class, deferred, spawn};

use super::chunk::Chunk;
use super::file_names::FileKind;
use super::hints::Hint;
use super::partition_log::Log;
use super::read::{Place, ValidBatches};
use super::read_cache::{ChunkKey, Load};
use super::segment_scan::SegmentScan;

/// The read size while looking for the first batch: the default index interval, and a header.
const SEEK_BYTES: usize = 5 << 10;

/// The parameters of a load.
pub(super) struct ChunkLoad {
    pub log: Rc<Log>,
    pub key: ChunkKey,
    pub bytes_max: usize,
    /// Load the first batch even if it exceeds `bytes_max`.
    pub min_one_batch: bool,
}

/// A cursor whose next bytes are in a buffer of the cache.
struct Filled {
    scan: SegmentScan,
    allocated_at: u64,
    allocation_bytes: usize,
}

impl ChunkLoad {
    /// No other load of the same key may be in flight.
    pub fn start(self) -> Rc<Load> {
        let load = self.log.dir.store.read_cache.begin_load(self.key, self.bytes_max);
        let run = async move {
            let generation = || self.log.inner.borrow().segments.generation();
            let before = generation();
            let mut chunk = deferred(Box::pin(self.run())).await;
            if generation() != before {
                // A segment was replaced meanwhile, so the chunk may mix old and new data.
                chunk = None;
            }
            self.log.dir.store.read_cache.end_load(self.key, chunk);
        };
        spawn(Class::Latency, run).detach();
        load
    }

    async fn run(&self) -> Option<Chunk> {
        self.log.check_key(self.key)?;
        let place = self.log.find_segment(self.key.offset).await.ok()?;
        let Filled { scan, allocated_at, allocation_bytes } = self.read(&place).await?;

        let bytes = scan.buffered();
        let valid = self.log.valid_batches(&scan, bytes.len(), i64::MAX, &place).await.ok()?;
        let ValidBatches { end, next_offset, .. } = valid;

        let next = scan.header_ahead(end).await.ok()?.map(|header| header.size);
        let next_bytes = next.filter(|size| (end + size) as u64 <= scan.remaining()).unwrap_or(0);
        self.add_hint(&place, next_offset, scan.position + end as u64, next_bytes)?;

        let batches = valid.corrected(bytes.slice(..end));
        Some(Chunk::new(batches, next_bytes, allocated_at, allocation_bytes).await)
    }

    /// Reads at least the first batch. That takes one read if its position is known.
    async fn read(&self, place: &Place) -> Option<Filled> {
        let offset = self.key.offset;
        let mut filled = None;
        let mut found = None;
        if let Some(position) = place.expected_position(offset) {
            let read = self.fill(place, position, self.log.batch_bytes_at(offset)).await?;
            let stored = filled.insert(read);
            let first = stored.scan.header().await.ok().flatten();
            found = first.filter(|it| it.base_offset == offset).map(|it| (position, it.size));
        }

        if found.is_none() {
            let (scan, first) = self.log.scan_from(place, offset, SEEK_BYTES).await.ok()??;
            found = Some((scan.position, first.size));
        }
        let (position, size) = found?;

        let has_first_batch =
            |it: &Filled| it.scan.position == position && it.scan.buffered().len() >= size;
        match filled.filter(has_first_batch) {
            Some(filled) => Some(filled),
            None if size <= self.bytes_max || self.min_one_batch => {
                self.fill(place, position, size).await
            }
            None => {
                // The size in the hint spares later readers a load of a batch that is too large.
                self.add_hint(place, offset, position, size)?;
                None
            }
        }
    }

    async fn fill(&self, place: &Place, position: u64, first_bytes: usize) -> Option<Filled> {
        let dir = &self.log.dir;
        let left = place.limit.checked_sub(position).filter(|left| *left > 0)?;
        let skipped = position as usize % ALIGNMENT;
        let len = skipped + read_bytes(self.bytes_max, first_bytes, left as usize);
        let page_cache = self.count_miss(len);

        let (file, path) = dir.open_required(place.base_offset, FileKind::Log).await.ok()?;
        let ((buffer, allocation), allocated_at) =
            dir.store.read_cache.allocate(self.key, len).await;
        let read = file.read_into(position - skipped as u64, len, buffer, page_cache).await;

        let allocation_bytes = allocation.bytes;
        let buffer = read.ok().filter(|it| it.len() == len)?;
        let bytes = allocation.freeze(buffer);

        let mut scan = SegmentScan::new(file, path, position, place.limit, BATCH_OVERHEAD);
        scan.set_buffered(bytes.slice(skipped..));
        Some(Filled { scan, allocated_at, allocation_bytes })
    }

    /// Makes room for `bytes` that were evicted before this load, in the read cache or else in the
    /// page cache.
    fn count_miss(&self, bytes: usize) -> PageCache {
        if !self.log.inner.borrow().segments.was_read(self.key.offset) {
            return PageCache::Bypass;
        }

        let cache = &self.log.dir.store.read_cache;
        if !cache.capacity.can_grow() {
            return PageCache::Fill;
        }
        cache.capacity.count_miss(bytes, cache.bytes() + bytes);
        PageCache::Bypass
    }

    /// `None` if the log has changed, so that the load may have mixed old and new data.
    fn add_hint(
        &self,
        place: &Place,
        offset: i64,
        position: u64,
        batch_bytes: usize,
    ) -> Option<()> {
        self.log.check_key(self.key)?;

        let base_offset = place.base_offset;
        let read_from = self.key.offset;
        let hint = Hint { offset, base_offset, position, batch_bytes, read_from };
        self.log.inner.borrow_mut().segments.add_hint(hint);
        Some(())
    }
}

/// How many of the `left` bytes to read. A partial batch at the end is read in vain, so this expects
/// batches of about the size of the first. It adds the next header, which confirms their offsets.
fn read_bytes(bytes_max: usize, first_bytes: usize, left: usize) -> usize {
    let count = if left > bytes_max { bytes_max.checked_div(first_bytes) } else { None };
    let batches = match count {
        None => bytes_max,
        Some(0 | 1) => first_bytes,
        Some(count) => bytes_max.min(count * first_bytes + first_bytes / 16),
    };
    left.min(batches + BATCH_OVERHEAD)
}
