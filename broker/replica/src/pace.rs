//! Paces the writes and syncs of segments.
//!
//! Requests compete with each write for the CPU and the disk. So while the backlog is small, writes
//! are small and each is followed by a pause. When ingest exceeds that rate, they are large and run
//! back to back.

use std::rc::Rc;
use std::time::Duration;

use runtime::time;

use crate::shard::ReplicaShard;

/// With time to spare, a pause is this many times as long as the preceding write, up to the limit.
const PAUSE_FACTOR: u32 = 5;
const PAUSE_MAX: Duration = Duration::from_millis(12);

/// How fast batches are flushed to segments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Like [`Pace::Throttled`], but slower while ingest is low and no task awaits the maintenance lock.
    Background,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Throttled,
    /// Without pauses, because a caller waits for completion.
    Urgent,
}

/// Whether the backlog is small enough to throttle the flush.
pub(crate) fn is_throttled(shard: &Rc<ReplicaShard>, pace: Pace) -> bool {
    pace != Pace::Urgent
        && shard.segment_flush.pinned.get() <= shard.node.space().backlog_bytes_max / 2
}

/// Whether there is time for longer pauses.
pub(crate) fn has_spare_time(shard: &Rc<ReplicaShard>, pace: Pace) -> bool {
    pace == Pace::Background
        && shard.segment_flush.pinned.get() <= shard.flusher().flush_threshold() / 4 * 5
        && !shard.maintenance.is_awaited()
}

/// Leaves the disk and the CPU to requests after throttled work that lasted `took`.
pub(crate) async fn pause_after_write(shard: &Rc<ReplicaShard>, took: Duration, pace: Pace) {
    let longer = PAUSE_MAX.min(took * PAUSE_FACTOR).max(took);
    time::sleep(if has_spare_time(shard, pace) { longer } else { took }).await;
}
