//! Compaction of closed segments: the I/O around [`crate::cleaner`].
//!
//! Makes two passes over the segments before the active one: the first collects the newest offset
//! of each key, the second filters the batches and passes the retained ones to `cleaner_output.rs`.
//! Replacing a group of segments is crash-safe at every step (`replacement.rs`).
//!
//! A corrupt segment and all segments before it are skipped (`uncleanable.rs`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use record::{BatchError, BatchHeader, BatchView, Decompressor, layout};

use super::cleaner_chunks::{Batch, Chunk};
use super::cleaner_output::CleanerOutput;
use super::error::LogError;
use super::log_dir::LogDir;
use super::partition_log::{Inner, Log};
use super::segments::ClosedSegment;
use crate::cleaner::{AbortedBatches, BatchFilter, Kept, OffsetMap, Tombstone, empty_batch};

/// A larger key map is freed on another thread; unmapping takes about 0.1 ms per MiB.
const FREED_ON_SHARD_BYTES_MAX: usize = 4 << 20;

/// What a compaction must leave for the sake of transactions and other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionBounds {
    /// Records from this offset on are not touched. Every transaction before it has ended, and is
    /// in the transaction index if it was aborted.
    pub stable_offset: i64,
    /// Tombstones and markers from this offset on are retained: another replica may need them.
    pub purge_offset: i64,
}

impl CompactionBounds {
    /// For a log without open transactions or other replicas.
    pub const NONE: CompactionBounds =
        CompactionBounds { stable_offset: i64::MAX, purge_offset: i64::MAX };
}

/// The result of a compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Bytes of the segments that were rewritten, before and after.
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub segments_before: usize,
    pub segments_after: usize,
    /// Records before this offset have been deduplicated.
    pub cleaned_offset: i64,
    /// The key map was full, so the next call has more to do.
    pub is_partial: bool,
}

/// The dirty (not yet compacted) portion of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Bytes of closed segments that are not fully compacted and are old enough to be compacted.
    pub bytes: u64,
    /// Bytes of all closed segments. `bytes / total` is compared with `min.cleanable.dirty.ratio`.
    pub total: u64,
    /// The number of offsets in the dirty portion; an upper bound on its keys.
    pub offsets: u64,
    /// A dirty record is older than `max.compaction.lag.ms`: compact regardless of the ratio.
    pub overdue: bool,
    /// With that limit, the offset of a tombstone that has expired. Its key may have to be erased
    /// too, so compact even without dirty records, once the purge offset has passed it.
    pub expired_tombstone: Option<i64>,
}

impl Log {
    /// Measures the dirty portion of the log.
    pub async fn dirty(&self, now_ms: i64) -> Result<Dirty, LogError> {
        let config = self.config();
        if config.min_compaction_lag_ms > 0 || config.max_compaction_lag_ms < i64::MAX {
            self.largest_timestamps().await?;
        }
        let (mut found, oldest) = {
            let _permit = self.lock_prepared().await?;
            self.inner.borrow().dirty_segments(now_ms)
        };
        if let Some(oldest) = oldest.filter(|_| config.max_compaction_lag_ms < i64::MAX) {
            let first_ms = first_timestamp(&self.dir, &oldest).await.unwrap_or(now_ms);
            found.overdue |= now_ms.saturating_sub(first_ms) > config.max_compaction_lag_ms;
        }

        let has_deadline = config.max_compaction_lag_ms < i64::MAX;
        let expired = self.inner.borrow().next_tombstone.filter(|it| it.horizon_ms <= now_ms);
        found.expired_tombstone = expired.filter(|_| has_deadline).map(|it| it.offset);
        Ok(found)
    }

    /// The timestamp of the active segment's first batch; `None` if the segment is empty.
    ///
    /// The result is at most `backdated_ms_max` before the segment's creation. Otherwise a producer
    /// that replays old records would force a roll and a compaction in every round of the cleaner.
    pub fn active_since_ms(&self, backdated_ms_max: i64) -> Option<i64> {
        let active = self.state().active;
        let earliest = active.created_ms.saturating_sub(backdated_ms_max);
        (active.log_bytes > 0).then_some(active.first_timestamp.max(earliest))
    }

    /// Closes the active segment unless it is empty. It can be compacted after the next checkpoint.
    pub async fn roll_active(&self, now_ms: i64) -> Result<(), LogError> {
        let _permit = self.lock_prepared().await?;
        let is_empty = self.state().active.log_bytes == 0;
        if is_empty { Ok(()) } else { self.roll_segment(now_ms).await }
    }

    /// Whether appending `bytes` of batches that end with `last` would close the active segment.
    pub fn would_roll(&self, last: &BatchHeader, bytes: usize, now_ms: i64) -> bool {
        let inner = self.inner.borrow();
        bytes > inner.config.segment_bytes as usize
            || inner.segments.state().active.should_roll(
                &BatchHeader { size: bytes, ..*last },
                &inner.config,
                now_ms,
            )
    }

    /// Whether a segment was closed since the last checkpoint, and so cannot be compacted yet.
    pub fn has_rolled_since_checkpoint(&self) -> bool {
        self.inner.borrow().checkpointed.active_base() < self.state().active.base_offset
    }

    /// Compacts the closed segments within `bounds`. `map_bytes_max` bounds the memory for keys;
    /// keys that do not fit are left for the next call. Reads and appends continue meanwhile.
    pub async fn compact(
        &self,
        now_ms: i64,
        bounds: CompactionBounds,
        map_bytes_max: usize,
    ) -> Result<Compacted, LogError> {
        let _maintenance = self.maintenance.acquire(1).await;
        self.lock_prepared().await?;
        if self.config().min_compaction_lag_ms > 0 {
            self.largest_timestamps().await?;
        }
        loop {
            match self.compact_cleanable(now_ms, bounds, map_bytes_max).await {
                Err(error)
                    if error.is_corruption()
                        && self.inner.borrow_mut().mark_uncleanable(&error) => {}
                compacted => return compacted,
            }
        }
    }

    /// Compacts the segments after the last one known to be corrupt.
    async fn compact_cleanable(
        &self,
        now_ms: i64,
        bounds: CompactionBounds,
        map_bytes_max: usize,
    ) -> Result<Compacted, LogError> {
        let segments = self.inner.borrow().compactible(bounds.stable_offset, now_ms);
        let segments = self.inner.borrow().after_corruption(segments);
        let is_corrupt = self.inner.borrow().skips_records();
        let dirty_start = self.inner.borrow().dirty_start();
        let Some(last) = segments.last() else {
            self.inner.borrow_mut().next_tombstone = None;
            return Ok(Compacted::default());
        };
        let end_offset = self.inner.borrow().segments.end_of(last.base_offset);
        let (aborted, producers) = self.scan_transactions(&segments, end_offset, now_ms).await?;
        let aborted_batches = Arc::new(AbortedBatches::new(&aborted));
        let (dir, dirty) = (&self.dir, dirty_start..end_offset);
        let map =
            KeyCollector::build_offset_map(dir, &segments, dirty, &aborted_batches, map_bytes_max)
                .await?;
        let (cleaned_offset, map) = (map.end_offset(), Arc::new(map));
        let delete_retention_ms = self.config().delete_retention_ms;
        let mut filter =
            BatchFilter::new(map.clone(), aborted_batches, now_ms, delete_retention_ms);
        if !is_corrupt {
            filter.purge_before(bounds.purge_offset);
        }
        let mapped = &segments[..segments.partition_point(|it| it.base_offset < cleaned_offset)];
        let mut output = CleanerOutput::new(self, &aborted);
        let cleaned = self.clean(mapped, Filtering { filter, producers }, &mut output).await;
        if map.bytes() > FREED_ON_SHARD_BYTES_MAX {
            runtime::task::compute(move || drop(map)).await;
        }
        let next_tombstone = match cleaned {
            Ok(next_tombstone) => next_tombstone,
            Err(error) => {
                output.discard().await;
                return Err(error);
            }
        };
        // Another pass would not remove a tombstone after a corrupt segment.
        let mut inner = self.inner.borrow_mut();
        inner.next_tombstone = next_tombstone.filter(|_| !is_corrupt);
        inner.compacted_end = inner.compacted_end.max(cleaned_offset);
        if !is_corrupt {
            inner.segments.set_cleaned_offset(cleaned_offset);
        }
        Ok(Compacted {
            cleaned_offset,
            is_partial: cleaned_offset < end_offset,
            ..output.compacted
        })
    }

    /// Filters every batch of `segments`, and replaces the segments that change. Returns the retained
    /// tombstone that expires first.
    async fn clean(
        &self,
        segments: &[ClosedSegment],
        mut filtering: Filtering,
        output: &mut CleanerOutput<'_>,
    ) -> Result<Option<Tombstone>, LogError> {
        for segment in segments {
            let end_offset = self.inner.borrow().segments.end_of(segment.base_offset);
            let mut scan = segment.scan(&self.dir).await?;
            let (mut unchanged_bytes, mut has_changed, mut last_batch) = (0, false, None);
            while let Some(chunk) = Chunk::read(&self.dir, &mut scan).await? {
                let filtered = chunk.process(filtering, Filtering::apply).await;
                let results;
                (filtering, results) = filtered.map_err(|error| match error {
                    // A repair would copy the same batch again.
                    source @ BatchError::Enlarged { .. } => {
                        LogError::NotCompactible { base_offset: segment.base_offset, source }
                    }
                    error => scan.corrupt(error.to_string()),
                })?;
                for (Batch { header, bytes }, kept) in chunk.batches().iter().zip(results) {
                    if kept == Kept::Nothing && header.next_offset() >= end_offset {
                        last_batch = Some(empty_batch(bytes, header));
                        if header.records_count == 0 {
                            continue;
                        }
                    }
                    if !has_changed && kept == Kept::All {
                        unchanged_bytes += bytes.len() as u64;
                        continue;
                    }
                    if !std::mem::replace(&mut has_changed, true) {
                        output.begin_changed(segment, unchanged_bytes).await?;
                    }
                    match kept {
                        Kept::All => output.push(bytes).await?,
                        Kept::Rewritten(batch) => output.push(&batch).await?,
                        Kept::Nothing => {}
                    }
                }
            }
            if !has_changed {
                output.accept_unchanged(segment, unchanged_bytes).await?;
            }
            output.end_segment(last_batch);
        }
        output.finish_group().await?;
        Ok(filtering.filter.next_tombstone())
    }
}

/// The timestamp of a segment's first batch. Corruption is left for the compaction to report.
async fn first_timestamp(dir: &LogDir, segment: &ClosedSegment) -> Option<i64> {
    let scan = dir.scan(segment.base_offset, 0..segment.bytes, layout::BATCH_OVERHEAD);
    let mut scan = scan.await.ok()?;
    Some(scan.header().await.ok()??.max_timestamp).filter(|timestamp| *timestamp >= 0)
}

/// The state of the first pass.
struct KeyCollector {
    map: OffsetMap,
    aborted: Arc<AbortedBatches>,
    decompressor: Decompressor,
    /// Earlier records are clean. Adding them could fill the map at the same record again.
    from: i64,
    is_full: bool,
}

impl KeyCollector {
    /// Maps each key in the dirty portion to its newest offset, until the memory limit is reached.
    async fn build_offset_map(
        dir: &LogDir,
        segments: &[ClosedSegment],
        dirty: Range<i64>,
        aborted: &Arc<AbortedBatches>,
        map_bytes_max: usize,
    ) -> Result<OffsetMap, LogError> {
        let (from, end_offset) = (dirty.start.max(segments[0].base_offset), dirty.end);
        let needed = OffsetMap::bytes_for(u64::try_from(end_offset - from).unwrap_or(0));
        let mut keys = KeyCollector {
            map: OffsetMap::allocate(needed.min(map_bytes_max)).await,
            aborted: aborted.clone(),
            decompressor: Decompressor::default(),
            from,
            is_full: false,
        };
        let begun = segments.partition_point(|segment| segment.base_offset <= from);
        for segment in &segments[begun - 1..] {
            let mut scan = segment.scan(dir).await?;
            while let Some(chunk) = Chunk::read(dir, &mut scan).await? {
                let collected = chunk.process(keys, KeyCollector::collect).await;
                keys = collected.map_err(|error| scan.corrupt(error.to_string()))?.0;
                if keys.is_full {
                    return Ok(keys.map);
                }
            }
        }
        keys.map.set_end(end_offset);
        Ok(keys.map)
    }

    fn collect(&mut self, Batch { header, bytes }: &Batch) -> Result<(), BatchError> {
        let has_keys = !header.is_control() && !self.aborted.contains(header);
        if self.is_full || header.next_offset() <= self.from || !has_keys {
            return Ok(());
        }
        let batch = BatchView::parse(bytes)?;
        let mut records = batch.plain_records(&mut self.decompressor)?;
        while let Some(record) = records.next() {
            let record = record?;
            let offset = records.offset_of(&record);
            if offset >= self.from && record.key.is_some_and(|key| !self.map.insert(key, offset)) {
                self.map.set_end(offset);
                self.is_full = true;
                break;
            }
        }
        Ok(())
    }
}

/// The state of the second pass.
struct Filtering {
    filter: BatchFilter<Arc<OffsetMap>, Arc<AbortedBatches>>,
    /// The base offset of each active producer's last batch.
    producers: BTreeMap<i64, i64>,
}

impl Filtering {
    fn apply(&mut self, Batch { header, bytes }: &Batch) -> Result<Kept, BatchError> {
        let keep_header = self.producers.get(&header.producer_id) == Some(&header.base_offset);
        self.filter.apply(bytes, keep_header)
    }
}

impl Inner {
    /// The closed segments that lie before `stable_offset`.
    fn compactible(&self, stable_offset: i64, now_ms: i64) -> Vec<ClosedSegment> {
        self.segments
            .closed_and_ends()
            .take_while(|(_, end)| *end <= stable_offset.min(self.checkpointed.active_base()))
            .take_while(|(segment, _)| self.is_old_enough(segment, now_ms))
            .map(|(segment, _)| *segment)
            .collect()
    }

    /// Whether `min.compaction.lag.ms` has passed for every record of the segment.
    fn is_old_enough(&self, segment: &ClosedSegment, now_ms: i64) -> bool {
        let lag = self.config.min_compaction_lag_ms;
        lag <= 0 || segment.largest_ms(now_ms) <= now_ms.saturating_sub(lag)
    }

    /// The dirty portion, based on each segment's largest timestamp, and the oldest dirty segment.
    fn dirty_segments(&self, now_ms: i64) -> (Dirty, Option<ClosedSegment>) {
        let closed_bytes = self.segments.state().closed_bytes;
        let dirty_start = self.dirty_start();
        let mut found = Dirty { total: closed_bytes, ..Dirty::default() };
        let mut oldest = None;
        // A partly compacted segment counts as entirely dirty.
        let dirty = self.segments.closed_and_ends().filter(|(_, end)| *end > dirty_start);
        for (segment, end) in dirty.take_while(|(segment, _)| self.is_old_enough(segment, now_ms)) {
            let age = now_ms.saturating_sub(segment.largest_ms(now_ms));
            found.overdue |= age > self.config.max_compaction_lag_ms;
            found.bytes += segment.bytes;
            found.offsets += end.abs_diff(segment.base_offset.max(dirty_start));
            oldest.get_or_insert(*segment);
        }
        (found, oldest)
    }
}
