//! When the replicated partitions of a shard send their large batches through the WAL.
//!
//! A leader writes a run before it proposes it, so the run waits for the leader's disk. Followers
//! commit a whole entry without that disk. The leader therefore writes no runs while its disk is
//! stalled, or while the followers keep committing entries that its own WAL has yet to sync.
//!
//! The time of a run's write is no measure: on a saturated drive it mostly shows the queue, and the
//! detour would double the load that has caused it.

use std::cell::Cell;
use std::time::Duration;

use local_store::wal::{Wal, WalPosition};
use runtime::time::Instant;

/// The time after an abandoned write until the next attempt.
const BACKOFF: Duration = Duration::from_secs(5);
/// A shorter wait for the disk is not worth writing every byte twice.
const SLOW_WRITE_MIN: Duration = Duration::from_millis(5);
/// A disk is slow once the followers have outrun it with every entry for this long.
const OUTRUN_MAX: Duration = Duration::from_millis(250);
/// A WAL with a longer queue lacks bandwidth, of which the detour needs more.
const QUEUED_BYTES_MAX: u64 = 8 << 20;

/// How a shard's disk compares with those of its followers.
#[derive(Default)]
pub(super) struct Detour {
    outrun_since: Cell<Option<Instant>>,
    is_slow: Cell<bool>,
    abandoned_writes: Cell<usize>,
    backoff_end: Cell<Option<Instant>>,
}

impl Detour {
    /// Whether replicated partitions keep to the WAL now.
    pub fn is_on(&self) -> bool {
        self.is_slow.get()
            || self.abandoned_writes.get() > 0
            || self.backoff_end.get().is_some_and(|end| Instant::now() < end)
    }

    /// Learns from the commit of a large entry that this shard has proposed at `position`.
    pub fn note_commit(&self, wal: &Wal, position: WalPosition) {
        let is_outrun = wal.durable_end().sequence <= position.sequence
            && wal.last_write_time() >= SLOW_WRITE_MIN
            && wal.queued_bytes() <= QUEUED_BYTES_MAX;
        let since = is_outrun.then(|| self.outrun_since.get().unwrap_or_else(Instant::now));
        self.outrun_since.set(since);
        self.is_slow.set(since.is_some_and(|since| since.elapsed() >= OUTRUN_MAX));
    }

    /// Keeps the detour on until `write` ends, and for a while afterwards.
    pub async fn during<T>(&self, write: impl Future<Output = T>) -> T {
        self.abandoned_writes.update(|count| count + 1);
        let written = write.await;
        self.abandoned_writes.update(|count| count - 1);
        self.backoff_end.set(Some(Instant::now() + BACKOFF));
        written
    }
}
