//! How fast segments are written and synced.
//!
//! Requests wait behind each write, for the CPU and for the disk. So as long as little has gathered, writes are small and a
//! pause follows each; when more comes than that moves, they are large and follow one another.

use std::time::Duration;

use runtime::time;

use super::Shard;

/// While there is time to spare, a pause is so many times as long as the write before it, up to the limit.
const LEISURE: u32 = 5;
const LEISURE_MAX: Duration = Duration::from_millis(12);

/// How fast batches are moved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// As [`Pace::Calm`], and slower while little comes in and nobody waits for the maintenance turn.
    Leisurely,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Calm,
    /// Somebody waits for the end of it.
    Hurried,
}

impl Shard {
    /// Whether there is time to move batches slowly.
    pub(super) fn is_calm(&self, pace: Pace) -> bool {
        pace != Pace::Hurried
            && self.destage.pinned.get() <= self.node.space().backlog_bytes_max / 2
    }

    /// Whether there is time to be slower still.
    pub(super) fn has_leisure(&self, pace: Pace) -> bool {
        pace == Pace::Leisurely
            && self.destage.pinned.get() <= self.destage_threshold() / 4 * 5
            && !self.maintenance.is_awaited()
    }

    /// Leaves disk and CPU to requests, behind calm work that took so long.
    pub(super) async fn pause_behind(&self, took: Duration, pace: Pace) {
        let longer = LEISURE_MAX.min(took * LEISURE).max(took);
        time::sleep(if self.has_leisure(pace) { longer } else { took }).await;
    }
}
