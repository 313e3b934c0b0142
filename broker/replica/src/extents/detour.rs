//! When the replicated partitions of a shard send their large batches through the WAL.
//!
//! A leader writes a run before it proposes it, so the run waits for the leader's disk. Followers
//! commit a whole entry without that disk. The leader therefore writes no runs while its disk is
//! stalled, or while the followers keep *outrunning* it:
//! - they commit an entry that the leader's WAL has yet to sync; or
//! - they commit a run in less than half of the time that the leader took to write it. This counts
//!   only if no other batch is queued. On a saturated drive a write's time mostly shows the queue,
//!   and the detour would double the load that has caused it.
//!
//! The detour outlasts a stall by [`BACKOFF`], unless the WAL lacks bandwidth. A saturated drive would
//! otherwise stall again under the doubled load, and never return to extents.

use std::cell::Cell;
use std::time::Duration;

use local_store::wal::Wal;
use raft_group::{Committed, WindowTicket};
use runtime::time::Instant;

use crate::extents::route::DiskPace;

/// How long an abandoned or slow write counts against the disk.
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
    /// A run, and the time before which its commit shows that its write was slow.
    lone_run: Cell<Option<(WindowTicket, Instant)>>,
    slow_write_seen: Cell<Option<Instant>>,
    outrun_since: Cell<Option<Instant>>,
    is_slow: Cell<bool>,
    abandoned_writes: Cell<usize>,
    backoff_end: Cell<Option<Instant>>,
}

impl Detour {
    /// The state of the shard's disk now.
    pub fn pace(&self) -> DiskPace {
        let has_stalled = self.backoff_end.get().is_some_and(|end| Instant::now() < end);
        if self.abandoned_writes.get() > 0 {
            DiskPace::Stalled
        } else if self.is_slow.get() || has_stalled {
            DiskPace::Slow
        } else {
            DiskPace::Normal
        }
    }

    /// Notes a run that was just proposed, with no other batch queued.
    pub fn note_lone_run(&self, ticket: WindowTicket, write_time: Duration) {
        let fast_commit = write_time.saturating_sub(SLOW_WRITE_MIN) / 2;
        self.lone_run.set(Some((ticket, Instant::now() + fast_commit)));
    }

    /// Learns from the commit of a large entry that this shard has proposed.
    pub fn note_commit(&self, wal: &Wal, committed: &Committed) {
        let now = Instant::now();
        let was_run_slow = self
            .lone_run
            .get()
            .is_some_and(|(it, fast)| committed.ticket == Some(it) && now < fast);
        if wal.take_longest_write() >= SLOW_WRITE_MIN || was_run_slow {
            self.slow_write_seen.set(Some(now));
        }
        let is_wal_slow = wal.durable_end().sequence <= committed.position.sequence
            && self.slow_write_seen.get().is_some_and(|seen| now < seen + BACKOFF);
        let is_outrun = (was_run_slow || is_wal_slow) && wal.queued_bytes() <= QUEUED_BYTES_MAX;
        let since = is_outrun.then(|| self.outrun_since.get().unwrap_or(now));
        self.outrun_since.set(since);
        self.is_slow.set(since.is_some_and(|since| now >= since + OUTRUN_MAX));
    }

    /// Ends the backoff after a stall if the WAL lacks bandwidth. `undurable_bytes` must include the
    /// write in progress: at a commit, that write has often just emptied the WAL's queue.
    pub fn check_backoff(&self, undurable_bytes: impl FnOnce() -> usize) {
        let Some(end) = self.backoff_end.get() else { return };
        if end <= Instant::now() || undurable_bytes() as u64 > QUEUED_BYTES_MAX {
            self.backoff_end.set(None);
        }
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
