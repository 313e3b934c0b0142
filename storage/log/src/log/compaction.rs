//! Compaction of closed segments: the I/O around [`crate::cleaner`].
//!
//! Makes two passes over the segments before the active one: the first collects the newest offset
//! of each key, the second writes the retained records. Segments that have become small are merged.
//! Replacing a group of segments is crash-safe at every step (`replacement.rs`).
//!
//! A corrupt segment and all segments before it are skipped (`uncleanable.rs`).
//!
//! A segment must end at the offset where the next one begins, or a missing segment could not be
//! detected (`segment_check.rs`). So a group whose last batch is removed absorbs the next segment.
//! That batch is kept as an empty batch only at the end of the pass, as in Kafka, or when the group
//! has reached `segment.bytes`.

use std::collections::BTreeMap;

use bytes::Bytes;
use record::{BatchError, BatchView, Decompressor, layout};

use super::aborted::TxnIndexReader;
use super::append::SegmentWriter;
use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};
use super::read::SegmentReader;
use super::replacement::Cleaned;
use super::replacement::SegmentSwap;
use super::segment_scan::SegmentScan;
use super::timestamps::TimeSearch;
use super::txn_index::AbortedTransaction;
use crate::cleaner::{AbortedBatches, BatchFilter, Kept, OffsetMap};

const READ_BYTES: usize = 1 << 20;
/// Leaves room below the format's limit of 2 GiB for batches that grow when they are rewritten.
const MERGED_BYTES_MAX: u64 = 7 << 28;

/// What a compaction must leave for the sake of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionBounds {
    /// Records from this offset on are not touched. Every transaction before it has ended, and is
    /// in the transaction index if it was aborted.
    pub stable_offset: i64,
    /// Markers from this offset on are retained, because another replica may still need them.
    pub markers_needed_from: i64,
}

impl CompactionBounds {
    /// For a log without open transactions or other replicas.
    pub const NONE: CompactionBounds =
        CompactionBounds { stable_offset: i64::MAX, markers_needed_from: i64::MAX };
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
}

/// The dirty (not yet compacted) portion of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Bytes of closed segments that are not fully compacted and are old enough to be compacted.
    pub bytes: u64,
    /// Bytes of all closed segments. `bytes / total` is compared with `min.cleanable.dirty.ratio`.
    pub total: u64,
    /// A dirty record is older than `max.compaction.lag.ms`: compact regardless of the ratio.
    pub overdue: bool,
}

impl Log {
    /// Measures the dirty portion of the log.
    pub async fn dirty(&self, now_ms: i64) -> Result<Dirty, LogError> {
        let config = self.config();
        if config.min_compaction_lag_ms > 0 || config.max_compaction_lag_ms < i64::MAX {
            TimeSearch::of(self).largest_timestamps().await?;
        }
        let (mut found, oldest) = {
            let _permit = self.lock().await?;
            self.prepare().await?;
            self.inner.borrow().dirty_segments(now_ms)
        };
        if let Some(oldest) = oldest.filter(|_| config.max_compaction_lag_ms < i64::MAX) {
            let first_ms = Compactor::of(self).first_timestamp(&oldest).await.unwrap_or(now_ms);
            found.overdue |= now_ms.saturating_sub(first_ms) > config.max_compaction_lag_ms;
        }
        Ok(found)
    }

    /// The timestamp of the active segment's first batch; `None` if the segment is empty.
    ///
    /// The result is at most `backdated_ms_max` before the segment's creation. Otherwise a producer
    /// that replays old records would force a roll and a compaction in every round of the cleaner.
    pub fn active_since_ms(&self, backdated_ms_max: i64) -> Option<i64> {
        let active = self.inner.borrow().state.active;
        let earliest = active.created_ms.saturating_sub(backdated_ms_max);
        (active.log_bytes > 0).then_some(active.first_timestamp.max(earliest))
    }

    /// Closes the active segment unless it is empty. It can be compacted after the next checkpoint.
    pub async fn roll_active(&self, now_ms: i64) -> Result<(), LogError> {
        let _permit = self.lock().await?;
        self.prepare().await?;
        let is_empty = self.inner.borrow().state.active.log_bytes == 0;
        if is_empty { Ok(()) } else { SegmentWriter::of(self).roll(now_ms).await }
    }

    /// Whether a segment was closed since the last checkpoint, and so cannot be compacted yet.
    pub fn has_rolled_since_checkpoint(&self) -> bool {
        let inner = self.inner.borrow();
        inner.checkpointed_base < inner.state.active.base_offset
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
        {
            let _permit = self.lock().await?;
            self.prepare().await?;
        }
        if self.config().min_compaction_lag_ms > 0 {
            TimeSearch::of(self).largest_timestamps().await?;
        }
        loop {
            let compactor = Compactor::of(self);
            match compactor.compact_cleanable(now_ms, bounds, map_bytes_max).await {
                Err(error) if error.is_corruption() && compactor.mark_uncleanable(&error) => {}
                compacted => return compacted,
            }
        }
    }
}

/// Scans a log's closed segments and rewrites them without obsolete records.
#[derive(Clone, Copy)]
pub(super) struct Compactor<'a> {
    pub(super) log: &'a Log,
}

impl<'a> Compactor<'a> {
    pub(super) fn of(log: &'a Log) -> Self {
        Self { log }
    }

    /// The timestamp of a segment's first batch. Corruption is left for the compaction to report.
    async fn first_timestamp(self, segment: &ClosedSegment) -> Option<i64> {
        let file = SegmentReader::of(self.log).open_segment(segment.base_offset).await.ok()?;
        let path = self.log.path(segment.base_offset, FileKind::Log);
        let mut scan = SegmentScan::new(file, path, 0, segment.bytes, layout::BATCH_OVERHEAD);
        Some(scan.header().await.ok()??.max_timestamp).filter(|timestamp| *timestamp >= 0)
    }

    /// Compacts the segments after the last one known to be corrupt.
    async fn compact_cleanable(
        self,
        now_ms: i64,
        bounds: CompactionBounds,
        map_bytes_max: usize,
    ) -> Result<Compacted, LogError> {
        let segments = self.log.inner.borrow().compactible(bounds.stable_offset, now_ms);
        let (segments, is_corrupt) = self.log.inner.borrow().after_corruption(segments);
        let Some(last) = segments.last() else { return Ok(Compacted::default()) };
        let end_offset = self.log.inner.borrow().segment_after(last.base_offset).unwrap_or(0);
        let start = segments[0].base_offset;
        let aborted = TxnIndexReader::of(self.log).aborted_from(|| start, end_offset).await?;
        let aborted_batches = AbortedBatches::new(&aborted);
        let map = self.build_map(&segments, end_offset, &aborted_batches, map_bytes_max).await?;
        let active_since_ms = now_ms.saturating_sub(self.log.config().producer_id_expiration_ms);
        let producers = self.scan_producers(&segments, &aborted, active_since_ms).await?;
        let delete_retention_ms = self.log.config().delete_retention_ms;
        let mut filter = BatchFilter::new(&map, &aborted_batches, now_ms, delete_retention_ms);
        if is_corrupt {
            filter.keep_tombstones();
        } else {
            filter.remove_markers_before(bounds.markers_needed_from);
        }
        let mut compacted = Compacted { cleaned_offset: map.end_offset(), ..Compacted::default() };
        let mut rest =
            &segments[..segments.partition_point(|it| it.base_offset < map.end_offset())];
        while let Some(first) = rest.first() {
            let result = self.clean_group(rest, &mut filter, &producers, &aborted).await;
            if !matches!(result, Ok((_, Some(_)))) {
                SegmentSwap::of(self.log).drop_cleaned(first.base_offset).await;
            }
            let (count, cleaned) = result?;
            let group;
            (group, rest) = rest.split_at(count);
            let Some(cleaned) = cleaned else { continue };
            compacted.segments_before += group.len();
            compacted.segments_after += 1;
            compacted.bytes_before += group.iter().map(|segment| segment.bytes).sum::<u64>();
            compacted.bytes_after += cleaned.bytes;
            let _permit = self.log.lock().await?;
            SegmentSwap::of(self.log).swap_in(group, cleaned).await?;
        }
        self.log.inner.borrow_mut().state.cleaned_offset = compacted.cleaned_offset;
        Ok(compacted)
    }

    pub(super) async fn scan_closed(
        self,
        segment: &ClosedSegment,
    ) -> Result<SegmentScan, LogError> {
        let path = self.log.path(segment.base_offset, FileKind::Log);
        let file = SegmentReader::of(self.log).open_segment(segment.base_offset).await?;
        Ok(SegmentScan::new(file, path, 0, segment.bytes, READ_BYTES))
    }

    /// Maps each key in the dirty portion to its newest offset, until the memory limit is reached.
    async fn build_map(
        self,
        segments: &[ClosedSegment],
        end_offset: i64,
        aborted: &AbortedBatches,
        map_bytes_max: usize,
    ) -> Result<OffsetMap, LogError> {
        let mut map = OffsetMap::new(map_bytes_max);
        let mut decompressor = Decompressor::default();
        let cleaned = self.log.inner.borrow().state.cleaned_offset;
        let begun = segments.partition_point(|segment| segment.base_offset <= cleaned);
        for segment in &segments[begun.saturating_sub(1)..] {
            let mut scan = self.scan_closed(segment).await?;
            while let Some((header, bytes)) = scan.next_verified().await? {
                // Resume at the cleaned offset, or the map would fill up at the same batch again.
                let is_new = header.next_offset() > cleaned;
                if is_new && map.is_full() {
                    return Ok(map);
                }
                if is_new && !header.is_control() && !aborted.contains(&header) {
                    collect_keys(&bytes, &mut decompressor, &mut map)
                        .map_err(|error| scan.corrupt(error.to_string()))?;
                }
                map.set_end(header.next_offset());
                runtime::task::yield_if_needed().await;
            }
        }
        map.set_end(end_offset);
        Ok(map)
    }

    /// Cleans a group of segments from the start of `segments` into synced `.cleaned` files.
    /// Returns the size of the group and its replacement. The replacement is `None` if nothing
    /// changes; the caller then discards the files ([`SegmentSwap::drop_cleaned`]).
    async fn clean_group(
        self,
        segments: &[ClosedSegment],
        filter: &mut BatchFilter<'_>,
        producers: &BTreeMap<i64, i64>,
        aborted: &[AbortedTransaction],
    ) -> Result<(usize, Option<ClosedSegment>), LogError> {
        let base = segments[0].base_offset;
        let mut cleaned = Cleaned::create(self.log, base).await?;
        let interval = self.log.config().index_interval_bytes;
        let (mut count, mut changed) = (0, false);
        loop {
            let end_offset = self.log.inner.borrow().end_of(&segments[count]);
            let mut scan = self.scan_closed(&segments[count]).await?;
            let mut removed_last = None;
            while let Some((header, bytes)) = scan.next_verified().await? {
                let keep_header = producers.get(&header.producer_id) == Some(&header.base_offset);
                let kept = filter.apply(&bytes, keep_header);
                let kept = kept.map_err(|error| scan.corrupt(error.to_string()))?;
                // An entry lives as long as its marker: consumers need both or neither.
                if header.is_control()
                    && kept.has_records(&header)
                    && let Ok(at) =
                        aborted.binary_search_by_key(&header.base_offset, |it| it.last_offset)
                {
                    aborted[at].push_to(&mut cleaned.indexes.txn_index);
                }
                match kept {
                    Kept::Nothing if header.next_offset() >= end_offset => {
                        removed_last = Some(bytes)
                    }
                    kept => changed |= push_kept(&mut cleaned, &bytes, kept, interval).await?,
                }
                runtime::task::yield_if_needed().await;
            }
            count += 1;
            let joins = |next| {
                self.log.inner.borrow().joins(base, cleaned.bytes(), removed_last.is_some(), next)
            };
            if segments.get(count).is_some_and(joins) {
                continue;
            }
            if let Some(bytes) = removed_last {
                let kept = filter.apply(&bytes, true);
                let kept = kept.map_err(|error| scan.corrupt(error.to_string()))?;
                changed |= push_kept(&mut cleaned, &bytes, kept, interval).await?;
            }
            break;
        }
        if !changed && count == 1 {
            return Ok((count, None));
        }
        let swap = SegmentSwap::of(self.log);
        Ok((count, Some(swap.finish_cleaned(cleaned, base, segments[0].written_ms).await?)))
    }
}

/// Writes the retained part of `batch`. Returns whether it differs from the batch.
async fn push_kept(
    cleaned: &mut Cleaned,
    batch: &Bytes,
    kept: Kept,
    index_interval_bytes: u32,
) -> Result<bool, LogError> {
    match &kept {
        Kept::All => cleaned.push(batch, index_interval_bytes).await?,
        Kept::Rewritten(batch) => cleaned.push(batch, index_interval_bytes).await?,
        Kept::Nothing => {}
    }
    Ok(kept != Kept::All)
}

fn collect_keys(
    bytes: &[u8],
    decompressor: &mut Decompressor,
    map: &mut OffsetMap,
) -> Result<(), BatchError> {
    let batch = BatchView::parse(bytes)?;
    let mut records = batch.plain_records(decompressor)?;
    while let Some(record) = records.next() {
        let record = record?;
        if let Some(key) = record.key {
            map.insert(key, records.offset_of(&record));
        }
    }
    Ok(())
}

impl Inner {
    /// The closed segments, each with the offset where the next one begins.
    pub(super) fn closed_and_ends(&self) -> impl Iterator<Item = (&ClosedSegment, i64)> {
        let closed = self.closed.as_deref().unwrap_or_default();
        let next = closed.iter().skip(1).map(|segment| segment.base_offset);
        closed.iter().zip(next.chain([self.state.active.base_offset]))
    }

    /// The closed segments that lie before `stable_offset`.
    fn compactible(&self, stable_offset: i64, now_ms: i64) -> Vec<ClosedSegment> {
        self.closed_and_ends()
            .take_while(|(_, end)| *end <= stable_offset.min(self.checkpointed_base))
            .take_while(|(segment, _)| self.is_old_enough(segment, now_ms))
            .map(|(segment, _)| *segment)
            .collect()
    }

    /// Whether `min.compaction.lag.ms` has passed for every record of the segment.
    fn is_old_enough(&self, segment: &ClosedSegment, now_ms: i64) -> bool {
        let lag = self.config.min_compaction_lag_ms;
        lag <= 0 || segment.largest_ms(now_ms) <= now_ms.saturating_sub(lag)
    }

    /// The offset where the segment after `segment` begins.
    pub(super) fn end_of(&self, segment: &ClosedSegment) -> i64 {
        self.segment_after(segment.base_offset).unwrap_or(self.state.end_offset)
    }

    /// The dirty portion, based on each segment's largest timestamp, and the oldest dirty segment.
    fn dirty_segments(&self, now_ms: i64) -> (Dirty, Option<ClosedSegment>) {
        let mut found = Dirty { total: self.state.closed_bytes, ..Dirty::default() };
        let mut oldest = None;
        // A partly compacted segment counts as entirely dirty.
        let dirty = self.closed_and_ends().filter(|(_, end)| *end > self.state.cleaned_offset);
        for (segment, _) in dirty.take_while(|(segment, _)| self.is_old_enough(segment, now_ms)) {
            let age = now_ms.saturating_sub(segment.largest_ms(now_ms));
            found.overdue |= age > self.config.max_compaction_lag_ms;
            found.bytes += segment.bytes;
            oldest.get_or_insert(*segment);
        }
        (found, oldest)
    }

    /// Whether `next` joins the group that begins at `base_offset` and has kept `kept_bytes`.
    fn joins(
        &self,
        base_offset: i64,
        kept_bytes: u64,
        lacks_last_batch: bool,
        next: &ClosedSegment,
    ) -> bool {
        let segment_bytes = u64::from(self.config.segment_bytes);
        let bytes = kept_bytes + next.bytes;
        (bytes <= segment_bytes || (lacks_last_batch && kept_bytes < segment_bytes))
            && bytes <= MERGED_BYTES_MAX
            && self.end_of(next) - base_offset <= i64::from(i32::MAX)
    }
}
