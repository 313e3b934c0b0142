//! Placeholders: segments that stand for records which this log should have and does not.
//!
//! A placeholder is a `.log` file too short to hold a batch. Like any corrupt segment it fails
//! reads until it is repaired (`repair.rs`) or the log start passes it. One is written
//!
//! - for segments missing before the first one, which nothing else would reveal. Kafka moves the
//!   log start instead, so that consumers skip the records without an error;
//! - for a range that a replica could not copy because the source is corrupt;
//! - for the part of a long repair that is still to be copied.

use std::ops::Range;

use record::layout;
use runtime::Mutant;
use runtime::fs;

use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};
use super::state::ActiveState;

const PLACEHOLDER: &[u8] = b"to be copied from another replica\n";
/// How far before the log start offset a placeholder begins. The log start offset may lie within a
/// batch, and a segment must not begin after its first batch; no batch spans this many offsets.
pub const BATCH_OFFSETS_MAX: i64 = 1 << 30;

impl ClosedSegment {
    /// Whether the segment is too short for a batch. Also true if it has lost all its batches.
    pub fn is_placeholder(&self) -> bool {
        self.bytes < layout::BATCH_OVERHEAD as u64
    }
}

impl Inner {
    /// The base offset of the first placeholder that ends after the log start offset.
    pub(super) fn first_placeholder(&self) -> Option<i64> {
        let mut readable =
            self.closed_and_ends().filter(|(_, end)| *end > self.state.log_start_offset);
        let (first, _) = readable.find(|(it, _)| it.is_placeholder())?;
        Some(first.base_offset)
    }
}

impl Log {
    /// Appends a placeholder for `offsets`, whose records are not available; the log continues
    /// after them. Like an append, it takes effect durably with the next checkpoint.
    ///
    /// # Errors
    /// [`LogError::Gap`] unless `offsets` is a non-empty range at the end of the log.
    pub async fn append_missing(&self, offsets: Range<i64>) -> Result<(), LogError> {
        let _permit = self.lock().await?;
        self.prepare().await?;
        let now_ms = runtime::time::wall_clock_ms();
        let state = self.inner.borrow().state;
        if offsets.start != state.end_offset || offsets.is_empty() {
            return Err(LogError::Gap { expected: state.end_offset, found: offsets.start });
        }
        self.inner.borrow_mut().discard_ahead_from(offsets.start);
        self.truncate_discarded().await?;
        if state.active.log_bytes > 0 {
            self.roll_segment(now_ms).await?;
        }
        let placeholder = self.write_placeholder(offsets.start).await?;
        let mut inner = self.inner.borrow_mut();
        inner.state.closed_bytes += placeholder.bytes;
        inner.state.end_offset = offsets.end;
        inner.indexes.distrust_before(offsets.end);
        inner.state.active = ActiveState::new(offsets.end, now_ms);
        if let Some(closed) = &mut inner.closed {
            closed.push(placeholder);
        }
        Ok(())
    }

    /// Writes a placeholder if records are missing between the log start offset and `first`, the
    /// base offset of the first segment.
    pub(super) async fn write_placeholder_before(
        &self,
        first: i64,
    ) -> Result<Option<ClosedSegment>, LogError> {
        let start = self.log_start_offset();
        if start >= first || Mutant::MissingCountsAsDeleted.is_on() {
            return Ok(None);
        }
        tracing::error!(
            dir = %self.dir().display(), offsets = ?(start..first),
            "segments are missing: reads of these offsets fail unless another replica has them"
        );
        self.write_placeholder((start - BATCH_OFFSETS_MAX).max(0)).await.map(Some)
    }

    /// Writes a placeholder, durably on return. The caller adds it to the segment list.
    pub(super) async fn write_placeholder(
        &self,
        base_offset: i64,
    ) -> Result<ClosedSegment, LogError> {
        let path = self.path(base_offset, FileKind::Log);
        fs::write_atomic(&path, PLACEHOLDER).await.map_err(LogError::io("write", &path))?;
        self.store.files.close_segment(self.id, base_offset);
        let (bytes, written_ms) = (PLACEHOLDER.len() as u64, runtime::time::wall_clock_ms());
        Ok(ClosedSegment {
            base_offset,
            bytes,
            max_timestamp: None,
            written_ms,
            txn_index_bytes: 0,
        })
    }

    /// Fails if the log has a placeholder: a timestamp lookup might match a missing record.
    pub(super) fn fail_if_incomplete(&self) -> Result<(), LogError> {
        let Some(base) = self.inner.borrow().first_placeholder() else { return Ok(()) };
        let reason = "its batches are missing".to_owned();
        Err(LogError::Corrupt { file: self.path(base, FileKind::Log), position: 0, reason })
    }
}
