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

use runtime::Mutant;
use runtime::fs;

use super::error::LogError;
use super::file_names::FileKind;
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::segments::ClosedSegment;

const PLACEHOLDER: &[u8] = b"to be copied from another replica\n";
/// How far before the log start offset a placeholder begins. The log start offset may lie within a
/// batch, and a segment must not begin after its first batch; no batch spans this many offsets.
pub const BATCH_OFFSETS_MAX: i64 = 1 << 30;

impl Log {
    /// Appends a placeholder for `offsets`, whose records are not available; the log continues
    /// after them. Like an append, it takes effect durably with the next checkpoint.
    ///
    /// # Errors
    /// [`LogError::Gap`] unless `offsets` is a non-empty range at the end of the log.
    pub async fn append_missing(&self, offsets: Range<i64>) -> Result<(), LogError> {
        let _permit = self.lock_prepared().await?;
        let now_ms = runtime::time::wall_clock_ms();
        let state = self.state();
        if offsets.start != state.end_offset || offsets.is_empty() {
            return Err(LogError::Gap { expected: state.end_offset, found: offsets.start });
        }
        self.inner.borrow_mut().extents.discard_from(offsets.start, &state);
        self.truncate_discarded().await?;
        if state.active.log_bytes > 0 {
            self.roll_segment(now_ms).await?;
        }
        let placeholder = write_placeholder(&self.dir, offsets.start).await?;
        let mut inner = self.inner.borrow_mut();
        inner.extents.begin_segment();
        inner.segments.skip_to(offsets.end, placeholder, now_ms);
        inner.indexes.distrust_before(offsets.end);
        Ok(())
    }
}

/// Writes a placeholder if records are missing between the log start offset `start` and `first`,
/// the base offset of the first segment.
pub(super) async fn write_placeholder_before(
    dir: &LogDir,
    start: i64,
    first: i64,
) -> Result<Option<ClosedSegment>, LogError> {
    if start >= first || Mutant::MissingCountsAsDeleted.is_on() {
        return Ok(None);
    }
    tracing::error!(
        dir = %dir.path().display(), offsets = ?(start..first),
        "segments are missing: reads of these offsets fail unless another replica has them"
    );
    write_placeholder(dir, (start - BATCH_OFFSETS_MAX).max(0)).await.map(Some)
}

/// Writes a placeholder, durably on return. The caller adds it to the segment list.
pub(super) async fn write_placeholder(
    dir: &LogDir,
    base_offset: i64,
) -> Result<ClosedSegment, LogError> {
    let path = dir.file(base_offset, FileKind::Log);
    fs::write_atomic(&path, PLACEHOLDER).await.map_err(LogError::io("write", &path))?;
    dir.close_segment(base_offset);
    let (bytes, written_ms) = (PLACEHOLDER.len() as u64, runtime::time::wall_clock_ms());
    Ok(ClosedSegment { base_offset, bytes, max_timestamp: None, written_ms, txn_index_bytes: 0 })
}
