//! Erases deleted records from the segment in which the log begins. Retention deletes only whole
//! segments.
//!
//! The segment is rewritten without them, and swapped in like a compacted one (`replacement.rs`).
//! It keeps its base offset. Zeroing the records in place was rejected: Kafka, earlier releases and
//! compaction read a segment from its first byte, and a batch may hold records that are not deleted.
//!
//! Invariant: only records before the checkpointed log start offset are dropped.

use std::ops::Range;

use bytes::Bytes;
use record::BatchHeader;
use runtime::{Mutant, task};

use super::aborted::Order;
use super::error::LogError;
use super::partition_log::Log;
use super::prepare::REBUILD_READ_BYTES;
use super::replacement::{Cleaned, drop_cleaned};
use super::segment_check::OffsetCheck;
use super::segment_scan::SegmentScan;
use super::segments::ClosedSegment;
use crate::cleaner::trimmed_batch;

/// The result of [`Log::erase_before`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Erasure {
    /// Only segments that retention deletes as a whole still have such records.
    Done,
    /// Call again after the next checkpoint.
    WaitsForCheckpoint,
}

impl Log {
    /// Erases the deleted records before `offset` from the segment that has later ones too. Closes
    /// that segment if it is active. Reads and appends continue meanwhile.
    pub async fn erase_before(&self, offset: i64) -> Result<Erasure, LogError> {
        let _maintenance = self.maintenance.acquire(1).await;
        let permit = self.lock_prepared().await?;
        let state = self.state();
        if offset > state.end_offset.min(state.log_start_offset) {
            return Ok(Erasure::WaitsForCheckpoint);
        }
        if offset > state.active.base_offset && state.active.log_bytes > 0 {
            self.roll_segment(runtime::time::wall_clock_ms()).await?;
            return Ok(Erasure::WaitsForCheckpoint);
        }
        drop(permit);

        let Some((segment, end_offset)) = self.partly_deleted_segment(offset) else {
            return Ok(Erasure::Done);
        };
        let checkpointed = self.inner.borrow().checkpointed;
        if !checkpointed.has_closed(segment.base_offset) || checkpointed.log_start_offset() < offset
        {
            return Ok(Erasure::WaitsForCheckpoint);
        }

        let rewritten = self.rewrite_front(segment, offset..end_offset).await;
        if rewritten.is_err() {
            drop_cleaned(&self.dir, segment.base_offset).await;
        }
        rewritten.map(|()| Erasure::Done)
    }

    /// The closed segment that begins before `offset` and ends after the log start offset, and its end.
    fn partly_deleted_segment(&self, offset: i64) -> Option<(ClosedSegment, i64)> {
        let segments = &self.inner.borrow().segments;
        let start = segments.state().log_start_offset;
        let (first, end_offset) = segments.closed_and_ends().find(|(_, end)| *end > start)?;
        (first.base_offset < offset && !first.is_placeholder()).then_some((*first, end_offset))
    }

    /// Replaces a segment with its records at the `kept` offsets, unless it has no others.
    async fn rewrite_front(
        &self,
        segment: ClosedSegment,
        kept: Range<i64>,
    ) -> Result<(), LogError> {
        let base = segment.base_offset;
        let Some(mut rest) = self.copy_batches(base, kept.clone()).await? else { return Ok(()) };
        if segment.txn_index_bytes > 0 {
            // The lookup rebuilds an invalid index.
            self.aborted_transactions(kept.start, kept.end).await?;
        }

        // The swap would undo a rebuild of the index that follows this read.
        let _rebuilding = self.rebuilding.acquire(1).await;
        for aborted in self.txn_entries(base, kept, Order::Unchecked).await? {
            aborted.push_to(&mut rest.indexes.txn_index);
        }
        let rest = rest.finish(&self.dir, segment.written_ms).await?;

        let _permit = self.lock().await?;
        self.swap_in(&[segment], rest).await
    }

    /// Begins the replacement of segment `base`; `None` if it has no record before `kept`.
    async fn copy_batches(&self, base: i64, kept: Range<i64>) -> Result<Option<Cleaned>, LogError> {
        let offset = kept.start;
        let place = self.find_segment(offset).await?;
        let found = self.scan_from(&place, offset, REBUILD_READ_BYTES).await?;
        let (mut scan, _) = found.ok_or_else(|| place.ends_before(&self.dir, offset))?;

        let is_first = scan.position == 0;
        let mut offsets = OffsetCheck::new(base..kept.end);
        let (header, first) = next_batch(&mut scan, &mut offsets).await?;
        let mut trimmed = None;
        if header.base_offset < offset && !Mutant::TrimmedBatchKeptWhole.is_on() {
            let whole = first.clone();
            let result = task::compress(move || trimmed_batch(&whole, offset)).await;
            trimmed = result.map_err(|error| scan.corrupt(error.to_string()))?;
        }
        if is_first && trimmed.is_none() {
            return Ok(None);
        }

        let index_interval_bytes = self.config().index_interval_bytes;
        let mut rest = Cleaned::create(&self.dir, base).await?;
        rest.push(trimmed.as_deref().unwrap_or(&first), index_interval_bytes).await?;
        while scan.remaining() > 0 {
            self.dir.check()?;
            let (_, batch) = next_batch(&mut scan, &mut offsets).await?;
            rest.push(&batch, index_interval_bytes).await?;
            task::yield_if_needed().await;
        }
        offsets.finish().map_err(|reason| scan.corrupt(reason))?;
        Ok(Some(rest))
    }
}

/// The verified batch at the cursor.
async fn next_batch(
    scan: &mut SegmentScan,
    offsets: &mut OffsetCheck,
) -> Result<(BatchHeader, Bytes), LogError> {
    let next = scan.next_verified().await?;
    let (header, batch) = next.ok_or_else(|| scan.corrupt("a batch is missing".to_owned()))?;
    offsets.accept(&header).map_err(|reason| scan.corrupt(reason))?;
    Ok((header, batch))
}
