//! The newest committed batches of one partition, held as slices of their WAL frames' payloads.
//!
//! Reads at the tail never touch a file, and the flush to segments takes its batches from here. A
//! batch is evicted once it is flushed and the shard's budget needs the space. A slice pins its
//! payload (the frame itself if it is large, otherwise a copy). Payloads are released oldest first,
//! because flushing and eviction run in offset order.
//!
//! Invariants: batches ascend without gaps (`b[i].last_offset + 1 == b[i + 1].base_offset` unless
//! the log start offset moved past them), and the flushed batches form a prefix.

use std::collections::VecDeque;

use bytes::Bytes;
use runtime::task::{FREES_PER_STEP, drop_sliced};

/// A read looks at this many of the newest batches before it searches all of them.
const RECENT_BATCHES: usize = 16;

/// The most flushed batches that a partition keeps. Growing or trimming the queue takes time in
/// proportion, during which the shard does nothing else.
const FLUSHED_BATCHES_MAX: usize = 1 << 18;

/// The memory of a cached batch beyond its bytes: its slot in a queue that is half full, the
/// allocator's header and a reference count. That is more than the smallest batches take.
const BATCH_OVERHEAD_BYTES: usize = 2 * size_of::<TailBatch>() + 48;

/// The memory of a batch of `bytes` in the cache. All sizes but those of reads are in this measure.
pub const fn cached_bytes(bytes: usize) -> usize {
    bytes + BATCH_OVERHEAD_BYTES
}

/// One committed batch.
#[derive(Clone, Debug)]
pub struct TailBatch {
    /// First offset.
    pub base_offset: i64,
    /// Last offset.
    pub last_offset: i64,
    /// The stored batch.
    pub bytes: Bytes,
}

/// The cached committed batches of one partition, in offset order.
#[derive(Debug, Default)]
pub struct TailCache {
    batches: VecDeque<TailBatch>,
    /// The number of batches at the front that are also in segments.
    flushed: usize,
    bytes: usize,
    flushed_bytes: usize,
    empty_end: i64,
    /// The first offset that was evicted to make room.
    evicted_from: Option<i64>,
}

impl TailCache {
    /// Appends a batch after the last one.
    pub(crate) fn push(&mut self, batch: TailBatch) {
        if let Some(last) = self.batches.back() {
            assert_eq!(
                last.last_offset + 1,
                batch.base_offset,
                "tail cache: batch at {} does not follow {}",
                batch.base_offset,
                last.last_offset
            );
        }

        self.bytes += cached_bytes(batch.bytes.len());
        self.batches.push_back(batch);
    }

    /// Records that a batch without records ends before `end`.
    pub(crate) fn mark_empty_until(&mut self, end: i64) {
        self.empty_end = end;
    }

    /// The offset after the last batch without records, which consumers must not be sent.
    pub fn empty_end(&self) -> i64 {
        self.empty_end
    }

    /// First offset held; absent when empty.
    pub fn start(&self) -> Option<i64> {
        self.batches.front().map(|b| b.base_offset)
    }

    /// Whether `offset`, which precedes the cache, was once in it and had to make room.
    pub fn has_evicted(&self, offset: i64) -> bool {
        self.evicted_from.is_some_and(|from| from <= offset)
    }

    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Bytes that have not been flushed to segments.
    pub fn unflushed_bytes(&self) -> usize {
        self.bytes - self.flushed_bytes
    }

    /// The bytes that a flush will add to the segments, without the cache's overhead.
    pub fn unflushed_record_bytes(&self) -> usize {
        self.unflushed_bytes() - (self.batches.len() - self.flushed) * BATCH_OVERHEAD_BYTES
    }

    /// The bytes to evict because the flushed batches are too many.
    pub fn excess_bytes(&self) -> usize {
        let excess = self.batches.range(..self.flushed.saturating_sub(FLUSHED_BATCHES_MAX));
        excess.map(|batch| cached_bytes(batch.bytes.len())).sum()
    }

    /// True if any batch has not been flushed.
    pub fn is_dirty(&self) -> bool {
        self.flushed < self.batches.len()
    }

    /// Pushes whole batches to `out`, starting with the one that holds `offset`, up to `bytes_max`
    /// in total. With `at_least_one`, the first batch may exceed that. Stops before the batch that
    /// holds `limit`. Returns the bytes pushed, or `None` if `offset` precedes the cache.
    pub fn read(
        &self,
        offset: i64,
        limit: i64,
        bytes_max: usize,
        at_least_one: bool,
        out: &mut Vec<Bytes>,
    ) -> Option<usize> {
        if self.start()? > offset {
            return None;
        }

        let mut total = 0;
        for batch in self.batches.range(self.position(offset)..) {
            if batch.last_offset >= limit {
                break;
            }

            let is_forced = at_least_one && total == 0;
            if total + batch.bytes.len() > bytes_max && !is_forced {
                break;
            }

            total += batch.bytes.len();
            out.push(batch.bytes.clone());
        }
        Some(total)
    }

    /// The index of the first batch that ends at or after `offset`.
    ///
    /// Most readers are at the end, and each step of a binary search is a cache miss.
    fn position(&self, offset: i64) -> usize {
        let is_before = |batch: &TailBatch| batch.last_offset < offset;
        match self.batches.iter().rev().take(RECENT_BATCHES).position(is_before) {
            Some(later) => self.batches.len() - later,
            None => self.batches.partition_point(is_before),
        }
    }

    /// The batches that have not been flushed to segments, oldest first.
    pub fn iter_unflushed(&self) -> impl Iterator<Item = &TailBatch> {
        self.batches.range(self.flushed..)
    }

    /// The cached batches that begin at or after `offset`.
    pub fn batches_from(&self, offset: i64) -> Vec<Bytes> {
        let first = self.batches.partition_point(|b| b.base_offset < offset);
        self.batches.range(first..).map(|b| b.bytes.clone()).collect()
    }

    /// The offset after the last flushed batch that begins before `offset`.
    pub fn end_of_flushed_before(&self, offset: i64) -> Option<i64> {
        let count = self.batches.partition_point(|b| b.base_offset < offset).min(self.flushed);
        count.checked_sub(1).map(|last| self.batches[last].last_offset + 1)
    }

    /// The oldest unflushed batches, up to both limits but at least one.
    pub fn unflushed(&self, bytes_max: usize, batches_max: usize) -> Vec<TailBatch> {
        let mut total = 0;
        let mut out = Vec::new();
        for b in self.iter_unflushed().take(batches_max) {
            if !out.is_empty() && total + b.bytes.len() > bytes_max {
                break;
            }
            total += b.bytes.len();
            out.push(b.clone());
        }
        out
    }

    /// Records that everything below `end` is in segments.
    pub(crate) fn mark_flushed(&mut self, end: i64) {
        while let Some(b) = self.batches.get(self.flushed) {
            if b.last_offset >= end {
                break;
            }
            self.flushed_bytes += cached_bytes(b.bytes.len());
            self.flushed += 1;
        }

        self.assert_flushed_prefix();
    }

    /// Drops flushed batches from the front until `bytes` are freed. Returns the bytes freed.
    pub(crate) fn evict(&mut self, bytes: usize) -> usize {
        let (mut count, mut freed) = (0, 0);
        while freed < bytes && count < self.flushed {
            freed += cached_bytes(self.batches[count].bytes.len());
            count += 1;
        }

        if count > 0 && self.evicted_from.is_none() {
            self.evicted_from = self.start();
        }
        self.drop_oldest(count)
    }

    /// Drops batches that lie wholly below the new log start; returns the bytes freed.
    pub(crate) fn trim(&mut self, log_start_offset: i64) -> usize {
        self.drop_oldest(self.position(log_start_offset))
    }

    /// Drops all batches, flushed or not. Returns the bytes freed.
    pub(crate) fn clear(&mut self) -> usize {
        std::mem::take(self).bytes
    }

    /// Returns the bytes freed.
    fn drop_oldest(&mut self, count: usize) -> usize {
        let size = |batch: &TailBatch| cached_bytes(batch.bytes.len());
        let freed = self.batches.range(..count).map(size).sum();
        self.bytes -= freed;
        self.flushed = self.flushed.saturating_sub(count);
        self.flushed_bytes = self.flushed_bytes.saturating_sub(freed);
        // Of many batches, the smaller part moves to a new queue.
        if count <= FREES_PER_STEP {
            self.batches.drain(..count);
        } else if count <= self.batches.len() / 2 {
            drop_sliced(self.batches.drain(..count).collect());
        } else {
            let kept = self.batches.split_off(count);
            drop_sliced(std::mem::replace(&mut self.batches, kept));
        }
        self.shrink();

        self.assert_flushed_prefix();
        freed
    }

    fn assert_flushed_prefix(&self) {
        assert!(
            self.flushed <= self.batches.len() && self.flushed_bytes <= self.bytes,
            "tail cache: {} of {} batches and {} of {} bytes are flushed",
            self.flushed,
            self.batches.len(),
            self.flushed_bytes,
            self.bytes
        );
    }

    /// Otherwise every partition would keep the capacity of its largest burst.
    fn shrink(&mut self) {
        if self.batches.len() <= self.batches.capacity() / 4 {
            self.batches.shrink_to(2 * self.batches.len());
        }
    }
}

impl Drop for TailCache {
    fn drop(&mut self) {
        drop_sliced(std::mem::take(&mut self.batches));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(n: i64) -> TailCache {
        let mut c = TailCache::default();
        for i in 0..n {
            let bytes = Bytes::from(vec![i as u8; 10]);
            c.push(TailBatch { base_offset: i * 2, last_offset: i * 2 + 1, bytes });
        }
        c
    }

    #[test]
    fn clearing_frees_the_cached_bytes_once() {
        let mut c = cache(3);
        c.mark_flushed(2);
        assert_eq!((c.clear(), c.clear()), (3 * cached_bytes(10), 0));
        c.mark_flushed(6);
        assert_eq!((c.evict(30), c.bytes(), c.unflushed_bytes()), (0, 0, 0));
    }

    #[test]
    fn a_read_starts_in_the_batch_that_holds_the_offset_and_stops_at_the_limit() {
        let c = cache(5);
        let mut out = Vec::new();
        assert_eq!(c.read(3, 8, 1000, true, &mut out), Some(30));
        assert_eq!(out[0][0], 1);
        out.clear();
        assert_eq!(c.read(0, 10, 25, true, &mut out), Some(20));
        out.clear();
        assert_eq!(c.read(0, 10, 5, true, &mut out), Some(10), "the first batch always fits");
        assert_eq!(c.read(0, 10, 5, false, &mut out), Some(0));
    }

    #[test]
    fn every_offset_is_found_among_recent_and_older_batches() {
        for count in [0, 1, RECENT_BATCHES, RECENT_BATCHES + 1, 3 * RECENT_BATCHES] {
            let c = cache(count as i64);
            for offset in 0..2 * count + 3 {
                assert_eq!(c.position(offset as i64), count.min(offset / 2), "{offset} of {count}");
            }
        }
    }

    #[test]
    fn only_flushed_batches_are_evicted_and_byte_counts_stay_correct() {
        let mut c = cache(4);
        assert_eq!(c.evict(1000), 0);
        c.mark_flushed(4);
        assert_eq!((c.unflushed(1000, 9).len(), c.unflushed(1000, 1).len()), (2, 1));
        let one = cached_bytes(10);
        assert_eq!((c.unflushed_bytes(), c.unflushed_record_bytes()), (2 * one, 20));
        assert_eq!(c.evict(one + 1), 2 * one);
        assert_eq!((c.bytes(), c.start()), (2 * one, Some(4)));
        let mut out = Vec::new();
        assert_eq!(c.read(1, 8, 100, true, &mut out), None, "evicted offsets are not here");
        assert_eq!(c.trim(6), one);
        assert!(c.is_dirty());
    }

    #[test]
    fn only_flushed_batches_beyond_the_limit_are_an_excess() {
        let mut c = cache(FLUSHED_BATCHES_MAX as i64 + 3);
        assert_eq!(c.excess_bytes(), 0);
        c.mark_flushed(i64::MAX);
        assert_eq!(c.evict(c.excess_bytes()), 3 * cached_bytes(10));
    }

    #[test]
    fn the_queue_shrinks_with_the_batches_of_a_burst() {
        let mut c = cache(10_000);
        c.mark_flushed(20_000);
        c.evict(9_990 * cached_bytes(10));
        assert!(c.batches.capacity() <= 40, "{}", c.batches.capacity());
        c.trim(20_000);
        assert_eq!((c.batches.capacity(), c.bytes()), (0, 0));
    }

    #[test]
    fn trimming_any_number_of_batches_keeps_the_others_and_their_sizes() {
        for count in [0, 256, 257, 500, 501, 900, 1_000] {
            let mut c = cache(1_000);
            c.mark_flushed(2 * 800);
            assert_eq!(c.trim(2 * count as i64), count * cached_bytes(10));
            assert_eq!(c.start(), (count < 1_000).then_some(2 * count as i64));
            let unflushed = 200.min(1_000 - count);
            assert_eq!(c.iter_unflushed().count(), unflushed);
            assert_eq!(c.unflushed_bytes(), unflushed * cached_bytes(10));
        }
    }
}
