//! The queue of one drive.
//!
//! All shards share it. Its lock is taken twice per commit and about three times per piece, and is
//! held neither across I/O nor while a task is woken.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;

use super::budget::{Budget, Contention, SmallCommit};
use super::class::IoClass;
use super::scheduler::{ClassStats, Scheduler, Ticket};
use crate::fs::TRUNCATION_BYTES;
use crate::time::Instant;
use crate::world;

/// The latency of a larger WAL write says more about its size than about the drive's queue.
const SMALL_COMMIT_BYTES_MAX: u64 = 64 << 10;
/// A truncation frees this many times the largest piece. Deletion then keeps up with ingest,
/// although each step waits for one piece of it, and its sync for another.
const FREED_PIECES: u64 = 8;

#[derive(Default)]
pub(crate) struct DriveQueue {
    state: Mutex<State>,
    /// Outside the lock, which a thread of a lower priority than the shards must not hold.
    writes_completed: AtomicU64,
    /// The kernel's counters of the device.
    stat_file: Option<PathBuf>,
}

#[derive(Default)]
struct State {
    /// A commit does not flush the drive's write cache.
    commits_bypass_cache: bool,
    budget: Budget,
    scheduler: Scheduler,
    commits: ClassStats,
    commits_ended: u64,
    large_commits_begun: u64,
    large_commits_ended: u64,
    /// [`Scheduler::saturations`] at the end of the last small commit.
    saturations_seen: u64,
    last_bulk_end: Option<Instant>,
    last_large_commit_end: Option<Instant>,
}

impl State {
    /// Large commits count as bulk work only while they keep the drive busy half of the time. Fewer
    /// do not explain why another write has not ended.
    fn large_commit_ended(&mut self, now: Instant, latency: Duration) {
        let previous = self.last_large_commit_end.replace(now);
        if previous.is_some_and(|previous| now <= previous + 2 * latency) {
            self.last_bulk_end = Some(now);
        }
    }

    fn release(&mut self, ticket: Ticket) {
        let Some(bytes) = self.scheduler.release(ticket) else { return };
        let now = Instant::now();
        self.last_bulk_end = Some(now);
        self.budget.throughput.piece_ended(now, bytes, self.scheduler.is_idle());
    }
}

/// The state of a drive's queue.
#[derive(Clone, Debug)]
pub struct DriveStats {
    /// The device's name.
    pub device: String,
    /// The bytes that may be in flight now.
    pub budget_bytes: u64,
    /// The latency of a small commit on the idle drive; `None` before the first.
    pub commit_floor: Option<Duration>,
    /// The WAL's writes, which never wait.
    pub commits: ClassStats,
    /// The work of each class of [`IoClass::ALL`].
    pub classes: [ClassStats; IoClass::ALL.len()],
}

/// Whether a drive completes its bulk work.
#[derive(Clone, Copy, Debug)]
pub struct DriveProgress {
    /// When the drive last completed a piece of queued work, or one of a run of large commits.
    pub last_bulk_end: Option<Instant>,
}

/// Reports the progress of one drive, and keeps no file on it open.
pub struct DriveWatch(pub(crate) Arc<DriveQueue>);

impl DriveWatch {
    /// The drive's progress now.
    pub fn progress(&self) -> DriveProgress {
        DriveProgress { last_bulk_end: self.0.state().last_bulk_end }
    }

    /// The number of commits and pieces of bulk writes that the drive has completed; on any thread.
    /// Reads do not count, because a frozen file system still serves them.
    pub fn writes_completed(&self) -> u64 {
        self.0.writes_completed.load(Ordering::Relaxed)
    }

    /// The kernel's count of completed writes, which includes write-back and other programs. Zero
    /// for a file system without a block device. Reads sysfs, so call it outside the shards.
    pub fn device_writes_completed(&self) -> u64 {
        self.0.stat_file.as_deref().and_then(world::drives::writes_completed).unwrap_or(0)
    }
}

/// The progress of the drives that this process has used.
pub fn drive_progress() -> impl Iterator<Item = DriveProgress> {
    world::drives::queues().into_iter().map(|queue| DriveWatch(queue).progress())
}

/// The queues of those drives. Blocks, to read the names of their devices.
pub fn drive_stats() -> Vec<DriveStats> {
    let stats = |(device, queue): (String, Arc<DriveQueue>)| {
        let state = queue.current();
        DriveStats {
            device,
            budget_bytes: state.budget.bytes(),
            commit_floor: state.budget.floor(),
            commits: state.commits,
            classes: IoClass::ALL.map(|class| state.scheduler.stats(class)),
        }
    };
    world::drives::all().into_iter().map(stats).collect()
}

impl DriveQueue {
    #[cfg(not(simulation))]
    pub fn new(commits_bypass_cache: bool, stat_file: PathBuf) -> DriveQueue {
        let state = Mutex::new(State { commits_bypass_cache, ..State::default() });
        DriveQueue { state, stat_file: Some(stat_file), ..DriveQueue::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The state, with the budget open if small commits have ceased.
    fn current(&self) -> MutexGuard<'_, State> {
        let (now, mut state) = (Instant::now(), self.state());
        state.budget.advance(now);
        state
    }

    /// Limits the budget for the commits that may follow this one.
    pub fn expect_small_commits(&self, commit: SmallCommit) {
        let now = Instant::now();
        self.state().budget.limit(now, commit);
    }

    /// Whether small commits flow.
    pub fn is_limited(&self) -> bool {
        self.current().budget.is_limited()
    }

    /// Whether bulk work must sync each piece. A commit that flushes the drive's write cache also
    /// waits for pieces that have ended but are still in that cache.
    pub fn syncs_pieces(&self) -> bool {
        let state = self.current();
        state.budget.is_limited() && !state.commits_bypass_cache
    }

    /// How many bytes one truncation may free: a multiple of [`TRUNCATION_BYTES`].
    pub fn truncation_bytes(&self) -> u64 {
        let piece_bytes = Scheduler::piece_bytes_max(self.current().budget.bytes());
        (FREED_PIECES * piece_bytes / TRUNCATION_BYTES).max(1) * TRUNCATION_BYTES
    }

    /// Announces a WAL write, which does not wait.
    pub fn begin_commit(&self, bufs: &[Bytes]) -> Commit<'_> {
        let bytes: u64 = bufs.iter().map(|buf| buf.len() as u64).sum();
        let (mut state, is_large) = (self.state(), bytes > SMALL_COMMIT_BYTES_MAX);
        state.commits.operations += 1;
        state.commits.bytes += bytes;
        if is_large {
            state.large_commits_begun += 1;
            state.budget.observe_large_commit(bytes);
        }
        Commit {
            queue: self,
            is_large,
            was_idle: state.scheduler.is_idle(),
            grants: state.scheduler.grants(),
            commits_ended: state.commits_ended,
            large_commits_ended: state.large_commits_ended,
            has_ended: false,
        }
    }

    /// Ends `previous` and queues the next piece in one step, so that the class competes for the
    /// room that it leaves.
    pub(super) fn submit(&self, previous: Option<Ticket>, class: IoClass, bytes: u64) -> Ticket {
        let mut state = self.current();
        if let Some(previous) = previous {
            state.release(previous);
        }
        let ticket = state.scheduler.submit(class, bytes);
        dispatch(state);
        ticket
    }

    pub(super) fn poll(&self, ticket: Ticket, waker: &Waker) -> Option<u64> {
        self.state().scheduler.poll(ticket, waker)
    }

    pub(super) fn release(&self, ticket: Ticket) {
        let mut state = self.state();
        state.release(ticket);
        dispatch(state);
    }

    pub(super) fn count_completed_write(&self) {
        self.writes_completed.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn grants(&self) -> u64 {
        self.state().scheduler.grants()
    }

    /// Lets waiting operations pass those in flight, unless there has been a grant since `grants`.
    pub(super) fn bypass_if_stalled(&self, grants: u64) {
        let mut state = self.state();
        if state.scheduler.grants() == grants {
            state.scheduler.forget_costs();
            dispatch(state);
        }
    }

    pub(super) fn count_wait(&self, ticket: Ticket, waited: Duration) {
        self.state().scheduler.count_wait(ticket, waited);
    }
}

fn dispatch(mut state: MutexGuard<'_, State>) {
    let budget = state.budget.bytes();
    let wakers = state.scheduler.dispatch(budget);
    if !state.scheduler.is_idle() {
        state.budget.throughput.piece_began(Instant::now());
    }

    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

/// A WAL write in flight, and what the drive was doing when it began.
pub(crate) struct Commit<'a> {
    queue: &'a DriveQueue,
    is_large: bool,
    was_idle: bool,
    grants: u64,
    commits_ended: u64,
    large_commits_ended: u64,
    has_ended: bool,
}

impl Commit<'_> {
    /// Reports the write's result with its duration, and returns the result.
    pub fn end(mut self, written: io::Result<Duration>) -> io::Result<()> {
        let latency = written?;
        self.queue.count_completed_write();
        let mut state = self.queue.state();
        self.count_end(&mut state);
        if self.is_large {
            state.large_commit_ended(Instant::now(), latency);
        }

        // No budget would shorten the wait for another shard's large commit.
        if state.large_commits_begun != self.large_commits_ended {
            return Ok(());
        }
        let saturations = state.scheduler.saturations();
        let was_saturated =
            std::mem::replace(&mut state.saturations_seen, saturations) < saturations;
        let contention = match self.was_idle && state.scheduler.grants() == self.grants {
            true => Contention::Idle,
            false if was_saturated => Contention::Saturated,
            false => Contention::Light,
        };
        let commits = state.commits.operations - self.commits_ended;
        state.budget.observe(latency, commits, contention);
        Ok(())
    }

    fn count_end(&mut self, state: &mut State) {
        self.has_ended = true;
        state.commits_ended += 1;
        state.large_commits_ended += u64::from(self.is_large);
    }
}

impl Drop for Commit<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.count_end(&mut self.queue.state());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether commits of 10 ms that end at this interval count as the drive's bulk work.
    fn counts_as_bulk(interval_ms: u64) -> bool {
        let mut state = State::default();
        for nth in 1..5 {
            let now = Instant::from_nanos(nth * interval_ms * 1_000_000);
            state.large_commit_ended(now, Duration::from_millis(10));
        }
        state.last_bulk_end.is_some()
    }

    #[test]
    fn large_commits_count_as_progress_only_while_they_keep_the_drive_busy() {
        assert!(counts_as_bulk(12));
        assert!(!counts_as_bulk(100));
    }
}
