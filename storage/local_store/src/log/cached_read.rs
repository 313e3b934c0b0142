//! Reads for consumers, through the shard's read cache, and reading ahead of them.
//!
//! Runs on the log's shard. Jobs that must learn what the files hold use [`Log::read`] instead.

use std::rc::Rc;

use runtime::buffer_pool::detach_if_sparse;

use super::chunk::Chunk;
use super::chunk_load::ChunkLoad;
use super::partition_log::Log;
use super::read::{READ_BYTES_MAX, ReadBatches, ReadRequest};
use super::read_cache::ChunkKey;

/// A log that has few other readers beside it is read ahead by this many requests at once.
const AHEAD_REQUESTS: usize = 4;
const AHEAD_BYTES_MAX: usize = 4 << 20;

/// Whole, verified batches of one segment.
#[derive(Debug)]
pub struct CachedBatches {
    /// Consecutive slices of the cache; none if the first batch exceeds the limits.
    pub pieces: Vec<ReadBatches>,
    /// Whether the read waited for no file.
    pub is_hit: bool,
}

impl Log {
    /// Like [`Log::read`], but a batch is copied and verified only when it enters the cache. Returns
    /// `None` in the place of any error, and at the end of the log.
    pub async fn read_cached(self: &Rc<Log>, request: ReadRequest) -> Option<CachedBatches> {
        let cache = &self.dir.store.read_cache;
        let first_key = self.key_of(request.offset)?;
        let segment_end = self.locate(request.offset).await.ok()?.end_offset;
        let offset_end = segment_end.min(request.offset_end);
        let bytes_max = request.bytes_max.min(READ_BYTES_MAX);
        let mut rest = ReadRequest { bytes_max, offset_end, ..request };

        let mut pieces = Vec::new();
        let mut is_hit = true;
        let mut last = None;
        while rest.offset < offset_end {
            let key = ChunkKey { offset: rest.offset, ..first_key };
            let mut chunk = cache.get(key);
            if chunk.is_none() && self.may_fit(&rest) {
                is_hit = false;
                chunk = self.load(key, bytes_max, &rest).await;
            }
            let Some(chunk) = chunk else { break };

            let mut piece = chunk.select(&rest);
            let chunk = last.insert(chunk);
            if cache.is_pinned() {
                detach_if_sparse(std::slice::from_mut(&mut piece.bytes), chunk.allocation_bytes);
            }

            rest.offset = piece.next_offset;
            rest.min_one_batch = false;
            rest.bytes_max = rest.bytes_max.saturating_sub(piece.bytes.len());
            if !piece.bytes.is_empty() {
                pieces.push(piece);
            }

            let is_at_limit =
                rest.offset < chunk.next_offset || chunk.next_batch_bytes > rest.bytes_max;
            if is_at_limit {
                break;
            }
        }

        self.check_key(first_key)?;
        match last {
            None if self.may_fit(&rest) => return None,
            Some(last) if !pieces.is_empty() && last.next_offset < request.offset_end => {
                self.read_ahead(first_key, &last, bytes_max);
            }
            Some(_) | None => {}
        }
        Some(CachedBatches { pieces, is_hit })
    }

    /// Begins to load what a [`Log::read_cached`] with this offset and limit needs first. Returns
    /// the most bytes that it can yield within the limit, or `None` if those exceed `room` or too many
    /// loads are in flight.
    pub fn prefetch(self: &Rc<Log>, offset: i64, bytes_max: usize, room: usize) -> Option<usize> {
        let Some(key) = self.key_of(offset) else { return Some(0) };
        let bytes_max = bytes_max.min(READ_BYTES_MAX).min(self.segment_bytes_from(offset) as usize);
        if bytes_max > room {
            return None;
        }

        let cache = &self.dir.store.read_cache;
        let is_missing = cache.get(key).is_none() && cache.load_at(key).is_none();
        if is_missing && self.batch_bytes_at(offset).max(1) <= bytes_max {
            if !cache.has_room_to_load(bytes_max) {
                return None;
            }
            ChunkLoad { log: Rc::clone(self), key, bytes_max, min_one_batch: false }.start();
        }
        Some(bytes_max)
    }

    /// Joins the load of `key`, or starts one.
    async fn load(
        self: &Rc<Log>,
        key: ChunkKey,
        bytes_max: usize,
        rest: &ReadRequest,
    ) -> Option<Rc<Chunk>> {
        let cache = &self.dir.store.read_cache;
        if let Some(load) = cache.load_at(key) {
            // It may have had a lower limit.
            let chunk = load.wait().await;
            if chunk.is_some() || !self.may_fit(rest) {
                return chunk;
            }
        }

        let own =
            ChunkLoad { log: Rc::clone(self), key, bytes_max, min_one_batch: rest.min_one_batch };
        // Another reader may have started a load during the wait above.
        let load = cache.load_at(key).unwrap_or_else(|| own.start());
        load.wait().await
    }

    /// Loads the chunk after `last` for a reader that has continued at `key`. The age of its previous
    /// batch shows whether it returns before the chunk is evicted: with thousands of partitions it
    /// may not.
    fn read_ahead(self: &Rc<Log>, key: ChunkKey, last: &Chunk, bytes_max: usize) {
        let cache = &self.dir.store.read_cache;
        let Some(previous) = cache.get(ChunkKey { offset: key.offset - 1, ..key }) else { return };
        let requests = (cache.ahead_bytes_max() / cache.age(&previous)).isqrt().min(AHEAD_REQUESTS);
        if requests > 0 {
            let one = bytes_max.max(last.next_batch_bytes);
            let bytes = (requests * one).min(AHEAD_BYTES_MAX).max(one);
            self.prefetch(last.next_offset, bytes, bytes);
        }
    }

    /// `None` unless `offset` can be read from the segments now.
    fn key_of(&self, offset: i64) -> Option<ChunkKey> {
        self.dir.check().ok()?;
        let segments = &self.inner.borrow().segments;
        let state = segments.state();
        let generation = segments.generation();

        let is_stored = (state.log_start_offset..state.end_offset).contains(&offset);
        let key = ChunkKey { log: self.dir.id, rewrites: segments.rewrites(), offset };
        // The generation is odd while a segment is being replaced.
        (is_stored && generation.is_multiple_of(2)).then_some(key)
    }

    /// `None` if the batches at `key` have been deleted, or may have been replaced.
    pub(super) fn check_key(&self, key: ChunkKey) -> Option<()> {
        let current = self.key_of(key.offset)?;
        if current == key { Some(()) } else { None }
    }

    /// False if the first batch is known to exceed the limit.
    fn may_fit(&self, request: &ReadRequest) -> bool {
        request.min_one_batch || self.batch_bytes_at(request.offset).max(1) <= request.bytes_max
    }

    /// The size of the batch at `offset`, or 0 if it is unknown.
    pub(super) fn batch_bytes_at(&self, offset: i64) -> usize {
        self.inner.borrow().segments.hint(offset).map_or(0, |hint| hint.batch_bytes)
    }

    /// An upper bound for the bytes from `offset` to the end of its segment.
    fn segment_bytes_from(&self, offset: i64) -> u64 {
        let segments = &self.inner.borrow().segments;
        if !segments.can_locate(offset) {
            return segments.state().closed_bytes;
        }
        let place = segments.place_of(offset);
        place.limit.saturating_sub(place.expected_position(offset).unwrap_or(0))
    }
}
