//! Compaction of closed segments: the I/O around [`crate::cleaner`].
//!
//! Two passes over the segments before the active one: the first collects the newest offset of each
//! key, the second writes what stays. Segments that have become small are merged. A group of
//! segments is replaced so that a crash may come anywhere (`replacement.rs`).
//!
//! What is damaged, and what is before it, is left alone (`soundness.rs`).
//!
//! The last batch of each group stays, if only as a header, so that the group ends at the offset
//! where the next segment begins.

use std::collections::BTreeMap;

use record::{BatchError, BatchView, Decompressor};

use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};
use super::replacement::Cleaned;
use super::segment_scan::SegmentScan;
use super::txn_index::AbortedTransaction;
use crate::cleaner::{BatchFilter, Kept, OffsetMap};

const READ_BYTES: usize = 1 << 20;

/// What a compaction did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compacted {
    /// Bytes of the segments that were rewritten, before and after.
    pub bytes_before: u64,
    pub bytes_after: u64,
    pub segments_before: usize,
    pub segments_after: usize,
    /// Records before this offset have been compared with each other.
    pub cleaned_offset: i64,
}

/// What there is to compact.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Bytes of closed segments that were not compacted to their end and are old enough.
    pub bytes: u64,
    /// Bytes of all closed segments: the ratio is what `min.cleanable.dirty.ratio` is compared with.
    pub total: u64,
    /// Something is older than `max.compaction.lag.ms`, whatever the ratio.
    pub overdue: bool,
}

impl Log {
    /// What there is to compact.
    pub async fn dirty(&self, now_ms: i64) -> Result<Dirty, LogError> {
        let config = self.config();
        if config.min_compaction_lag_ms > 0 || config.max_compaction_lag_ms < i64::MAX {
            self.largest_timestamps().await?;
        }
        let _permit = self.lock().await?;
        self.prepare().await?;
        let inner = self.inner.borrow();
        let cleaned = inner.state.cleaned_offset;
        let mut found = Dirty { total: inner.state.closed_bytes, ..Dirty::default() };
        // One that was compacted in part is dirty as a whole.
        let dirty = inner.closed_and_ends().filter(|(_, end)| *end > cleaned);
        for (segment, _) in dirty.take_while(|(segment, _)| inner.is_old_enough(segment, now_ms)) {
            let age = now_ms.saturating_sub(segment.largest_ms(now_ms));
            found.overdue |= age > config.max_compaction_lag_ms;
            found.bytes += segment.bytes;
        }
        Ok(found)
    }

    /// Compacts the closed segments. `stable_offset`: nothing at or behind it is touched, since
    /// transactions are open there. `map_bytes_max` bounds the memory for keys; what does not fit
    /// is left for the next call. Reading goes on meanwhile, appending too.
    pub async fn compact(
        &self,
        now_ms: i64,
        stable_offset: i64,
        map_bytes_max: usize,
    ) -> Result<Compacted, LogError> {
        let _maintenance = self.maintenance.acquire(1).await;
        {
            let _permit = self.lock().await?;
            self.prepare().await?;
        }
        if self.config().min_compaction_lag_ms > 0 {
            self.largest_timestamps().await?;
        }
        loop {
            match self.compact_sound(now_ms, stable_offset, map_bytes_max).await {
                Err(error) if error.is_damage() && self.leave_alone(&error) => {}
                compacted => return compacted,
            }
        }
    }

    /// Compacts what is behind the damage that is known.
    async fn compact_sound(
        &self,
        now_ms: i64,
        stable_offset: i64,
        map_bytes_max: usize,
    ) -> Result<Compacted, LogError> {
        let segments = self.inner.borrow().compactible(stable_offset, now_ms);
        let (segments, is_damaged) = self.inner.borrow().behind_damage(segments);
        let Some(last) = segments.last() else { return Ok(Compacted::default()) };
        let end_offset = self.inner.borrow().segment_after(last.base_offset).unwrap_or(0);
        let start = segments[0].base_offset;
        let aborted = self.aborted_transactions(start, end_offset).await?;
        let map = self.build_map(&segments, end_offset, &aborted, map_bytes_max).await?;
        let active_since_ms = now_ms.saturating_sub(self.config().producer_id_expiration_ms);
        let producers = self.survey(&segments, &aborted, active_since_ms).await?;
        let delete_retention_ms = self.config().delete_retention_ms;
        let mut filter = BatchFilter::new(&map, &aborted, now_ms, delete_retention_ms);
        if is_damaged {
            filter.keep_tombstones();
        }
        let mut compacted = Compacted { cleaned_offset: map.end_offset(), ..Compacted::default() };
        let groups = self.inner.borrow().groups(&segments, map.end_offset());
        for group in groups {
            let cleaned = self.clean_group(&group, &mut filter, &producers, &aborted).await;
            if !matches!(cleaned, Ok(Some(_))) {
                self.drop_cleaned(group[0].base_offset).await;
            }
            let Some(cleaned) = cleaned? else { continue };
            compacted.segments_before += group.len();
            compacted.segments_after += 1;
            compacted.bytes_before += group.iter().map(|segment| segment.bytes).sum::<u64>();
            compacted.bytes_after += cleaned.bytes;
            let _permit = self.lock().await?;
            self.swap_in(&group, cleaned).await?;
        }
        self.inner.borrow_mut().state.cleaned_offset = compacted.cleaned_offset;
        Ok(compacted)
    }

    pub(super) async fn scan_closed(
        &self,
        segment: &ClosedSegment,
    ) -> Result<SegmentScan, LogError> {
        let path = self.path(segment.base_offset, FileKind::Log);
        let key = (self.id, segment.base_offset, FileKind::Log);
        let file = self.store.files.open(key, &path, false).await?;
        Ok(SegmentScan::new(file, path, 0, segment.bytes, READ_BYTES))
    }

    /// The newest offsets of the keys that were not compared yet, as far as the memory goes.
    async fn build_map(
        &self,
        segments: &[ClosedSegment],
        end_offset: i64,
        aborted: &[AbortedTransaction],
        map_bytes_max: usize,
    ) -> Result<OffsetMap, LogError> {
        let mut map = OffsetMap::new(map_bytes_max);
        let mut decompressor = Decompressor::default();
        let cleaned = self.inner.borrow().state.cleaned_offset;
        let begun = segments.partition_point(|segment| segment.base_offset <= cleaned);
        for segment in &segments[begun.saturating_sub(1)..] {
            let mut scan = self.scan_closed(segment).await?;
            while let Some((header, bytes)) = scan.next_sound().await? {
                // From the start of the segment on the map would be full at the same place again.
                let is_new = header.next_offset() > cleaned;
                if is_new && map.is_full() {
                    return Ok(map);
                }
                if is_new && !header.is_control() && !BatchFilter::is_aborted(&header, aborted) {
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

    /// Writes what stays of a group to `.cleaned` files, synced; `None` if all of it stays. Without a segment to swap in
    /// the files are of no use ([`Log::drop_cleaned`]).
    async fn clean_group(
        &self,
        group: &[ClosedSegment],
        filter: &mut BatchFilter<'_>,
        producers: &BTreeMap<i64, i64>,
        aborted: &[AbortedTransaction],
    ) -> Result<Option<ClosedSegment>, LogError> {
        let base = group[0].base_offset;
        let end_offset = {
            let inner = self.inner.borrow();
            inner.segment_after(group[group.len() - 1].base_offset).unwrap_or(base)
        };
        let mut cleaned = Cleaned::create(self, base).await?;
        let interval = self.config().index_interval_bytes;
        let mut changed = group.len() > 1;
        for segment in group {
            let mut scan = self.scan_closed(segment).await?;
            while let Some((header, bytes)) = scan.next_sound().await? {
                let keep_header = header.next_offset() >= end_offset
                    || producers.get(&header.producer_id) == Some(&header.base_offset);
                let kept = filter.apply(&bytes, keep_header);
                match kept.map_err(|error| scan.corrupt(error.to_string()))? {
                    Kept::All => cleaned.push(&bytes, interval).await?,
                    Kept::Rewritten(bytes) => {
                        changed = true;
                        cleaned.push(&bytes, interval).await?;
                    }
                    Kept::Nothing => changed = true,
                }
                runtime::task::yield_if_needed().await;
            }
        }
        if !changed {
            return Ok(None);
        }
        for entry in aborted.iter().filter(|entry| (base..end_offset).contains(&entry.last_offset))
        {
            entry.push_to(&mut cleaned.indexes.txn_index);
        }
        self.finish_cleaned(cleaned, base, group[0].written_ms).await.map(Some)
    }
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

    /// Whether `min.compaction.lag.ms` has passed for all of it.
    fn is_old_enough(&self, segment: &ClosedSegment, now_ms: i64) -> bool {
        let lag = self.config.min_compaction_lag_ms;
        lag <= 0 || segment.largest_ms(now_ms) <= now_ms.saturating_sub(lag)
    }

    /// Neighbours that fit into one segment together; only those that begin before `end_offset`.
    fn groups(&self, segments: &[ClosedSegment], end_offset: i64) -> Vec<Vec<ClosedSegment>> {
        let mut groups: Vec<Vec<ClosedSegment>> = Vec::new();
        for segment in segments.iter().filter(|segment| segment.base_offset < end_offset) {
            let end = self.segment_after(segment.base_offset).unwrap_or(end_offset);
            let joins = groups.last().is_some_and(|group| {
                let bytes: u64 = group.iter().map(|member| member.bytes).sum();
                bytes + segment.bytes <= u64::from(self.config.segment_bytes)
                    && end - group[0].base_offset <= i64::from(i32::MAX)
            });
            match groups.last_mut() {
                Some(group) if joins => group.push(*segment),
                _ => groups.push(vec![*segment]),
            }
        }
        groups
    }
}
