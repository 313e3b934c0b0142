//! Turns the batches of a source log into batches that continue this log without a gap.
//!
//! Logs, tail caches, catch-up and repair all rely on contiguous offsets, and take a hole for
//! corruption. So every range that the source lacks becomes batches without records, as in a
//! catch-up from a compacted replica. Compaction and retention remove them like any other batch.

use bytes::Bytes;
use record::{BatchHeader, BatchView, mirrored};
use runtime::task::yield_if_slice_used;

use crate::format::empty_batch::{GAP_MAX, without_records};
use crate::mirrored::part::{ADVANCE_MAX, MirroredAppend, MirroredAppendError};

/// Validated batches that begin at the expected log end offset and have no gaps.
pub(super) struct AppendPlan {
    pub batches: Vec<Bytes>,
    /// The offset after the last batch.
    pub end: i64,
    end_max: i64,
}

impl AppendPlan {
    pub async fn of(append: &MirroredAppend) -> Result<AppendPlan, MirroredAppendError> {
        let end = append.expected_end;
        let mut plan =
            AppendPlan { batches: Vec::new(), end, end_max: end.saturating_add(ADVANCE_MAX) };
        let (mut rest, mut source_end) = (append.batches.clone(), 0);
        while !rest.is_empty() {
            let header = mirrored::check(&rest, source_end)?;
            source_end = header.next_offset();
            plan.add(&header, rest.split_to(header.size))?;
            yield_if_slice_used().await;
        }
        plan.fill_to(source_end.max(append.end).max(append.log_start))?;
        Ok(plan)
    }

    fn add(&mut self, header: &BatchHeader, batch: Bytes) -> Result<(), MirroredAppendError> {
        if header.last_offset() < self.end || mirrored::is_gap(header, &batch) {
            return Ok(());
        }
        let batch = match header.base_offset < self.end {
            true => mirrored::trim(&view(&batch), self.end)?,
            false => batch,
        };
        if view(&batch).header.records_count > 0 {
            self.fill_to(header.base_offset)?;
            self.batches.push(batch);
            self.end = header.next_offset();
        }
        Ok(())
    }

    fn fill_to(&mut self, offset: i64) -> Result<(), MirroredAppendError> {
        if offset > self.end_max {
            return Err(MirroredAppendError::GapTooLarge { from: self.end, to: offset });
        }
        while self.end < offset {
            let count = (offset - self.end).min(GAP_MAX);
            self.batches.push(without_records(self.end, count, 0));
            self.end += count;
        }
        Ok(())
    }
}

/// A batch of a plan.
pub(super) fn view(batch: &[u8]) -> BatchView<'_> {
    BatchView::parse(batch).expect("the batch was validated or built here")
}
