//! Paces the writes and syncs of segments.
//!
//! Requests compete with each write for the CPU and the disk. So while the backlog is small, writes
//! are small and each is followed by a pause. When ingest exceeds that rate, they are large and run
//! back to back.

use std::time::Duration;

use runtime::time;

use super::Shard;

/// With time to spare, a pause is this many times as long as the preceding write, up to the limit.
const LEISURE: u32 = 5;
const LEISURE_MAX: Duration = Duration::from_millis(12);

/// How fast batches are flushed to segments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// Like [`Pace::Calm`], but slower while ingest is low and no task awaits the maintenance lock.
    Leisurely,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Calm,
    /// Without pauses, because a caller waits for completion.
    Hurried,
}

impl Shard {
    /// Whether the backlog is small enough to throttle the flush.
    pub(super) fn is_calm(&self, pace: Pace) -> bool {
        pace != Pace::Hurried
            && self.destage.pinned.get() <= self.node.space().backlog_bytes_max / 2
    }

    /// Whether there is time for longer pauses.
    pub(super) fn has_leisure(&self, pace: Pace) -> bool {
        pace == Pace::Leisurely
            && self.destage.pinned.get() <= self.destage_threshold() / 4 * 5
            && !self.maintenance.is_awaited()
    }

    /// Leaves the disk and the CPU to requests after throttled work that lasted `took`.
    pub(super) async fn pause_behind(&self, took: Duration, pace: Pace) {
        let longer = LEISURE_MAX.min(took * LEISURE).max(took);
        time::sleep(if self.has_leisure(pace) { longer } else { took }).await;
    }
}
