//! Segments that are gone although the checkpoint knows of no deletion: a lost file, a removed directory.
//!
//! Behind a segment that is there they show as its damage, for it ends too early. Before the first one nothing would show
//! them. The only copy of a partition then begins where its segments do, as in Kafka. A replica must not: when it leads,
//! readers would skip what the others have. So it puts a *placeholder* there, a segment too short to hold a batch, which is
//! damage like any other until it is repaired (`repair.rs`) or retention takes it.

use record::layout;
use runtime::fs;

use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};

const PLACEHOLDER: &[u8] = b"to be copied from another replica\n";
/// The log start may lie within a batch, and a segment must not begin behind its first batch: so far before it none begins.
const BATCH_OFFSETS_MAX: i64 = 1 << 30;

impl ClosedSegment {
    /// Also one that has lost all its batches.
    pub fn is_placeholder(&self) -> bool {
        self.bytes < layout::BATCH_OVERHEAD as u64
    }
}

impl Inner {
    /// Base offset of the first one that stands for records which may be read.
    pub(super) fn first_placeholder(&self) -> Option<i64> {
        let mut readable =
            self.closed_and_ends().filter(|(_, end)| *end > self.state.log_start_offset);
        let (first, _) =
            readable.find(|(it, _)| self.config.has_replicas && it.is_placeholder())?;
        Some(first.base_offset)
    }
}

impl Log {
    /// A placeholder for what a replica lacks before its first segment, which begins at `first`.
    pub(super) async fn hold_place_before(
        &self,
        first: i64,
    ) -> Result<Option<ClosedSegment>, LogError> {
        let start = self.log_start_offset();
        if start >= first
            || !self.config().has_replicas
            || runtime::mutant::is("missing-counts-as-deleted")
        {
            return Ok(None);
        }
        tracing::error!(
            dir = %self.dir().display(), offsets = ?(start..first),
            "segments are missing: they are copied from another replica"
        );
        self.write_placeholder((start - BATCH_OFFSETS_MAX).max(0)).await.map(Some)
    }

    /// Durable on return; the caller takes it into the list of segments.
    pub(super) async fn write_placeholder(
        &self,
        base_offset: i64,
    ) -> Result<ClosedSegment, LogError> {
        let path = self.path(base_offset, FileKind::Log);
        fs::write_atomic(&path, PLACEHOLDER).await.map_err(LogError::io("write", &path))?;
        self.store.files.close_segment(self.id, base_offset);
        let (bytes, written_ms) = (PLACEHOLDER.len() as u64, runtime::time::wall_clock_ms());
        Ok(ClosedSegment { base_offset, bytes, max_timestamp: None, written_ms })
    }

    /// For searches by timestamp: what they look for may be among what is missing.
    pub(super) fn refuse_if_incomplete(&self) -> Result<(), LogError> {
        let Some(base) = self.inner.borrow().first_placeholder() else { return Ok(()) };
        let reason = "its batches are missing".to_owned();
        Err(LogError::Corrupt { file: self.path(base, FileKind::Log), position: 0, reason })
    }
}
