//! Paces the writes and syncs of segments.
//!
//! Requests compete with each write for the CPU and the disk. So while the backlog is small, writes
//! are small and each is followed by a pause. When ingest exceeds that rate, they are large and run
//! back to back.

use std::time::Duration;

use runtime::time;

use super::Shard;

/// With time to spare, a pause is this many times as long as the preceding write, up to the limit.
const PAUSE_FACTOR: u32 = 5;
const PAUSE_MAX: Duration = Duration::from_millis(12);

/// How fast batches are flushed to segments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Like [`Pace::Throttled`], but slower while ingest is low and no task awaits the maintenance lock.
    Background,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Throttled,
    /// Without pauses, because a caller waits for completion.
    Urgent,
}

impl Shard {
    /// Whether the backlog is small enough to throttle the flush.
    pub(super) fn is_throttled(&self, pace: Pace) -> bool {
        pace != Pace::Urgent
            && self.segment_flush.pinned.get() <= self.node.space().backlog_bytes_max / 2
    }

    /// Whether there is time for longer pauses.
    pub(super) fn has_spare_time(&self, pace: Pace) -> bool {
        pace == Pace::Background
            && self.segment_flush.pinned.get() <= self.flush_threshold() / 4 * 5
            && !self.maintenance.is_awaited()
    }

    /// Leaves the disk and the CPU to requests after throttled work that lasted `took`.
    pub(super) async fn pause_after_write(&self, took: Duration, pace: Pace) {
        let longer = PAUSE_MAX.min(took * PAUSE_FACTOR).max(took);
        time::sleep(if self.has_spare_time(pace) { longer } else { took }).await;
    }
}
