//! Paces the writes and syncs of segments.
//!
//! Requests compete with each write for the CPU and the disk. So while the backlog is small, writes
//! are small and each is followed by a pause. When ingest exceeds that rate, they are large and run
//! back to back.

use std::time::Duration;

use runtime::time::{self, Instant};

use crate::segment_flush::Flusher;

/// With time to spare, a pause is this many times as long as the preceding write, up to the limit.
const PAUSE_FACTOR: u32 = 5;
const PAUSE_MAX: Duration = Duration::from_millis(12);

/// How fast batches are flushed to segments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Like [`Pace::Throttled`], but slower while ingest is low and no task awaits the maintenance lock.
    Background,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Throttled,
    /// Without pauses, because a caller waits for completion.
    Urgent,
}

impl Flusher {
    /// Whether the backlog is small enough to throttle the flush.
    pub(crate) fn is_throttled(&self, pace: Pace) -> bool {
        pace != Pace::Urgent && self.backlog.pinned.get() <= self.backlog.bytes_max() / 2
    }

    /// Whether there is time for longer pauses.
    pub(crate) fn has_spare_time(&self, pace: Pace) -> bool {
        pace == Pace::Background
            && self.backlog.pinned.get() <= self.backlog.flush_threshold() / 4 * 5
            && !self.maintenance.is_awaited()
    }

    /// Leaves the disk and the CPU to requests after throttled work that lasted `took`.
    ///
    /// The caller holds the maintenance lock, and on a busy disk one sync can last seconds. So the pause
    /// ends early for a task that awaits the lock, such as the checkpoint of a sealed partition.
    pub(crate) async fn pause_after_write(&self, took: Duration, pace: Pace) {
        let longer = PAUSE_MAX.min(took * PAUSE_FACTOR).max(took);
        let mut left = if self.has_spare_time(pace) { longer } else { took };
        let until = Instant::now() + left;
        loop {
            time::sleep(left.min(PAUSE_MAX)).await;
            left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.maintenance.is_awaited() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join;

    use super::*;
    use crate::fixture::on_a_shard;

    #[test]
    fn a_pause_after_a_slow_write_ends_when_a_checkpoint_waits() {
        on_a_shard(|bench| async move {
            let (shard, slow) = (&bench.shard, Duration::from_secs(3_600));
            let lock = shard.maintenance.acquire(1).await;
            let pause = async {
                shard.flusher.pause_after_write(slow, Pace::Background).await;
                drop(lock);
            };
            let both = join(pause, shard.maintenance.acquire(1));
            assert!(time::timeout(slow / 60, both).await.is_ok());
        });
    }
}
