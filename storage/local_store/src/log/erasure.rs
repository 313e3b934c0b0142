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
use record::{BatchError, BatchHeader};
use runtime::{Mutant, fs, task};

use super::aborted::Order;
use super::error::LogError;
use super::partition_log::Log;
use super::prepare::REBUILD_READ_BYTES;
use super::replacement::{Cleaned, drop_cleaned};
use super::segment_check::OffsetCheck;
use super::segment_scan::SegmentScan;
use super::segments::ClosedSegment;
use crate::cleaner::trimmed_batch;

/// A rewrite checks the free space again after this many bytes: other shards write too.
const UNCHECKED_BYTES_MAX: u64 = 4 << 20;

/// The result of [`Log::erase_before`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Erasure {
    /// Only segments that retention deletes as a whole, and the batch `kept_whole`, still have such
    /// records.
    Done { written_bytes: u64, kept_whole: Option<WholeBatch> },
    /// Call again after the next checkpoint.
    WaitsForCheckpoint,
    /// The drive has no room for the rest of the segment. Nothing has changed.
    LacksSpace { needed_bytes: u64 },
}

/// The batch at the log start offset, if it cannot be rewritten without its deleted records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WholeBatch {
    /// The offset after the batch.
    pub next_offset: i64,
    pub cause: BatchError,
}

impl Log {
    /// Erases the deleted records before `offset` from the segment that has later ones too. Closes
    /// that segment if it is active. Reads and appends continue meanwhile. The copy of the segment
    /// leaves `reserve_bytes` of the drive free.
    pub async fn erase_before(&self, offset: i64, reserve_bytes: u64) -> Result<Erasure, LogError> {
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
            return Ok(Erasure::Done { written_bytes: 0, kept_whole: None });
        };
        let checkpointed = self.inner.borrow().checkpointed;
        if !checkpointed.has_closed(segment.base_offset) || checkpointed.log_start_offset() < offset
        {
            return Ok(Erasure::WaitsForCheckpoint);
        }

        let erasure = self.rewrite_front(segment, offset..end_offset, reserve_bytes).await;
        if !matches!(erasure, Ok(Erasure::Done { .. })) {
            drop_cleaned(&self.dir, segment.base_offset).await;
        }
        erasure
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
        reserve_bytes: u64,
    ) -> Result<Erasure, LogError> {
        let offset = kept.start;
        let place = self.find_segment(offset).await?;
        let found = self.scan_from(&place, offset, REBUILD_READ_BYTES).await?;
        let (mut scan, _) = found.ok_or_else(|| place.ends_before(&self.dir, offset))?;

        let is_first = scan.position == 0;
        let mut offsets = OffsetCheck::new(segment.base_offset..kept.end);
        let (header, first) = next_batch(&mut scan, &mut offsets).await?;
        // The checksum is valid, so a failure is not corruption: every replica has the same batch.
        let (trimmed, kept_whole) = match trim_batch(&header, first.clone(), offset).await {
            Ok(trimmed) => (trimmed, None),
            Err(cause) => (None, Some(WholeBatch { next_offset: header.next_offset(), cause })),
        };
        if is_first && trimmed.is_none() {
            return Ok(Erasure::Done { written_bytes: 0, kept_whole });
        }

        let first = trimmed.map_or(first, Bytes::from);
        let needed_bytes = first.len() as u64 + scan.remaining();
        if !self.has_room(needed_bytes, reserve_bytes).await? {
            return Ok(Erasure::LacksSpace { needed_bytes });
        }

        let index_interval_bytes = self.config().index_interval_bytes;
        let mut rest = Cleaned::create(&self.dir, segment.base_offset).await?;
        rest.push(&first, index_interval_bytes).await?;
        let mut checked_bytes = 0;
        while scan.remaining() > 0 {
            self.dir.check()?;
            if rest.bytes() - checked_bytes >= UNCHECKED_BYTES_MAX {
                checked_bytes = rest.bytes();
                if !self.has_room(scan.remaining(), reserve_bytes).await? {
                    return Ok(Erasure::LacksSpace { needed_bytes });
                }
            }

            let (_, batch) = next_batch(&mut scan, &mut offsets).await?;
            rest.push(&batch, index_interval_bytes).await?;
            task::yield_if_needed().await;
        }
        offsets.finish().map_err(|reason| scan.corrupt(reason))?;
        drop(scan);

        self.swap_in_rest(segment, kept, rest).await?;
        Ok(Erasure::Done { written_bytes: needed_bytes, kept_whole })
    }

    async fn has_room(&self, bytes: u64, reserve_bytes: u64) -> Result<bool, LogError> {
        let dir = self.dir.path();
        let space = fs::disk_space(dir.as_path()).await;
        let space = space.map_err(LogError::io("read the free space of", dir.as_path()))?;
        Ok(space.available.saturating_sub(reserve_bytes) >= bytes)
    }

    /// Replaces `segment` with `rest`, which has its batches at the `kept` offsets.
    async fn swap_in_rest(
        &self,
        segment: ClosedSegment,
        kept: Range<i64>,
        mut rest: Cleaned,
    ) -> Result<(), LogError> {
        if segment.txn_index_bytes > 0 {
            // The lookup rebuilds an invalid index.
            self.aborted_transactions(kept.start, kept.end).await?;
        }

        // The swap would undo a rebuild of the index that follows this read.
        let _rebuilding = self.rebuilding.acquire(1).await;
        for aborted in self.txn_entries(segment.base_offset, kept, Order::Unchecked).await? {
            aborted.push_to(&mut rest.indexes.txn_index);
        }
        let rest = rest.finish(&self.dir, segment.written_ms).await?;

        let _permit = self.lock().await?;
        self.swap_in(&[segment], rest).await
    }
}

/// Runs [`trimmed_batch`] off the shard.
async fn trim_batch(
    header: &BatchHeader,
    batch: Bytes,
    offset: i64,
) -> Result<Option<Vec<u8>>, BatchError> {
    if header.base_offset >= offset || Mutant::TrimmedBatchKeptWhole.is_on() {
        return Ok(None);
    }
    task::compress(move || trimmed_batch(&batch, offset)).await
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
