//! What tiered storage needs from a log: the segments that await their upload, and a roll.

use super::error::LogError;
use super::partition_log::Log;
use super::state::ActiveState;

/// The part of a log from some offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backlog {
    /// The end of the closed segment that holds the offset, unless the active one does.
    pub segment_end: Option<i64>,
    /// The number of closed segments that end after the offset.
    pub closed_segments: usize,
    /// Their size.
    pub closed_bytes: u64,
    /// The size of the segments that begin at or after the offset, including the active one.
    pub later_bytes: u64,
    pub active: ActiveState,
}

impl Log {
    /// Describes the segments from `offset` on. Needs no I/O if that is in the active segment.
    pub async fn backlog(&self, offset: i64) -> Result<Backlog, LogError> {
        if !self.inner.borrow().segments.can_locate(offset) {
            self.lock_prepared().await?;
        }
        let inner = self.inner.borrow();
        let active = inner.segments.state().active;
        let later_bytes = if active.base_offset >= offset { active.log_bytes.into() } else { 0 };
        let mut backlog =
            Backlog { segment_end: None, closed_segments: 0, closed_bytes: 0, later_bytes, active };
        let mut end = active.base_offset;
        for segment in inner.segments.closed().iter().rev() {
            if end <= offset {
                break;
            }
            backlog.segment_end = Some(end);
            backlog.closed_segments += 1;
            backlog.closed_bytes += segment.bytes;
            backlog.later_bytes += if segment.base_offset >= offset { segment.bytes } else { 0 };
            end = segment.base_offset;
        }
        Ok(backlog)
    }

    /// Closes the active segment unless it is empty.
    pub async fn roll(&self) -> Result<(), LogError> {
        let _permit = self.lock_prepared().await?;
        let is_empty = self.state().active.log_bytes == 0;
        if is_empty { Ok(()) } else { self.roll_segment(runtime::time::wall_clock_ms()).await }
    }
}
