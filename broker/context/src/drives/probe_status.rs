//! What the probe of one drive has found, and its deadline.
//!
//! The probe's thread (`broker/millrace/src/node/drives/probe.rs`) begins and ends checks, and the
//! watchdog counts its own rounds against them. A process that is paused or lacks CPU time counts no
//! rounds, and so does not blame its drives.
//!
//! A check misses its deadline only while the drive completes no other write either, for any
//! program. A saturated drive is therefore at most slow.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use runtime::Mutant;
use runtime::fs::DriveWatch;

use crate::DiskLag;

/// A drive is slow after this many slow test writes in a row.
const SLOW_WRITES: u32 = 3;
/// The rounds from one test write to the next.
const WRITE_INTERVAL_ROUNDS: u64 = 10;

/// Why a check has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeFault {
    /// This path on the drive is missing, or now belongs to another drive.
    Gone(PathBuf),
    /// The drive returns this error.
    Error(String),
}

/// What is wrong with a drive, apart from its free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DriveCondition {
    /// It completes writes, but takes long.
    Slow,
    /// It has completed no write for [`DiskLag::DEADLINE_ROUNDS`].
    Hung,
    /// It is offline, or its last check has failed.
    Failed,
}

/// How long a drive keeps its probe waiting, in rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbeLag {
    /// For how long a check has waited while the drive completed no write.
    pub silent: u64,
    /// The wait since the check was due. Like the lag of a busy WAL, it includes the wait for the
    /// previous write, or an idle drive would seem twice as fast as a busy one.
    pub since_due: u64,
}

/// The findings of one probe.
pub struct ProbeStatus {
    device: Option<DriveWatch>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The rounds that the running check has taken.
    waited: Option<u64>,
    silent: u64,
    /// The rounds by which the last test write has delayed the next one.
    overrun: u64,
    slow_writes: u32,
    writes_completed: u64,
    fault: Option<ProbeFault>,
}

impl ProbeStatus {
    /// The status of a new probe on `device`, if that is known.
    pub fn new(device: Option<DriveWatch>) -> ProbeStatus {
        ProbeStatus { device, state: Mutex::default() }
    }

    /// See [`DriveWatch::writes_completed`].
    pub fn writes_completed(&self) -> u64 {
        self.device.as_ref().map_or(0, DriveWatch::writes_completed)
    }

    /// Starts the deadline of a check.
    pub fn begin_check(&self) {
        self.lock().waited = Some(0);
    }

    /// Ends a check. Only one with a test write clears an earlier fault.
    pub fn end_check(&self, has_written: bool, fault: Option<ProbeFault>) {
        let mut state = self.lock();
        let waited = state.waited.take().unwrap_or(0);
        state.silent = 0;
        if has_written {
            state.overrun = waited.saturating_sub(WRITE_INTERVAL_ROUNDS);
            state.slow_writes = match DiskLag::is_slow(waited) {
                true => state.slow_writes.saturating_add(1),
                false => 0,
            };
        }
        if has_written || fault.is_some() {
            state.fault = fault;
        }
    }

    /// Counts one round of the watchdog.
    pub fn end_round(&self) -> ProbeLag {
        let is_checking = self.lock().waited.is_some();
        let device = self.device.as_ref().filter(|_| is_checking);
        let completed = device.map_or(0, |it| it.writes_completed() + it.device_writes_completed());
        let mut state = self.lock();
        let has_progressed = std::mem::replace(&mut state.writes_completed, completed) != completed
            && !Mutant::SaturatedDriveHangs.is_on();
        state.waited = state.waited.map(|rounds| rounds + 1);
        state.silent = if state.waited.is_none() || has_progressed { 0 } else { state.silent + 1 };
        ProbeLag { silent: state.silent, since_due: state.waited.unwrap_or(0) + state.overrun }
    }

    /// Whether the running check has missed its deadline.
    pub fn is_hung(&self) -> bool {
        self.condition() == Some(DriveCondition::Hung)
    }

    /// Whether the drive works, and keeps no check waiting.
    pub fn is_prompt(&self) -> bool {
        let waited = self.lock().waited.unwrap_or(0);
        self.condition().is_none() && !DiskLag::is_slow(waited)
    }

    /// Whether the last test write was slow.
    pub fn was_write_slow(&self) -> bool {
        self.lock().slow_writes > 0
    }

    /// Why a check has failed, unless a test write has succeeded since.
    pub fn fault(&self) -> Option<ProbeFault> {
        self.lock().fault.clone()
    }

    pub(super) fn condition(&self) -> Option<DriveCondition> {
        let state = self.lock();
        let is_overdue = state.waited.is_some_and(|rounds| rounds >= DiskLag::DEADLINE_ROUNDS);
        if state.silent >= DiskLag::DEADLINE_ROUNDS {
            Some(DriveCondition::Hung)
        } else if state.fault.is_some() {
            Some(DriveCondition::Failed)
        } else {
            (is_overdue || state.slow_writes >= SLOW_WRITES).then_some(DriveCondition::Slow)
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ProbeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lock().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(status: &ProbeStatus, rounds: u64) -> ProbeLag {
        (0..rounds).map(|_| status.end_round()).fold(ProbeLag::default(), |_, last| last)
    }

    fn write(status: &ProbeStatus, rounds: u64) -> Option<DriveCondition> {
        status.begin_check();
        wait(status, rounds);
        status.end_check(true, None);
        status.condition()
    }

    #[test]
    fn a_drive_hangs_from_the_deadline_of_a_check_until_that_check_ends() {
        let status = ProbeStatus::new(None);
        assert_eq!(wait(&status, 100), ProbeLag::default(), "no check runs");
        status.begin_check();
        wait(&status, DiskLag::DEADLINE_ROUNDS - 1);
        assert_eq!(status.condition(), None);
        assert_eq!(wait(&status, 1), ProbeLag { silent: 50, since_due: 50 });
        assert_eq!(status.condition(), Some(DriveCondition::Hung));
        status.end_check(true, None);
        assert_eq!(status.condition(), None);
        assert_eq!(wait(&status, 1), ProbeLag { silent: 0, since_due: 40 });
    }

    #[test]
    fn a_drive_is_slow_only_after_several_slow_writes_in_a_row() {
        let status = ProbeStatus::new(None);
        let is_slow = [9, 9, 5, 6, 6, 6, 0].map(|rounds| write(&status, rounds).is_some());
        assert_eq!(is_slow, [false, false, false, false, false, true, false]);
    }

    #[test]
    fn a_failed_write_counts_until_a_write_succeeds() {
        let status = ProbeStatus::new(None);
        status.end_check(true, Some(ProbeFault::Error("read-only".to_owned())));
        status.end_check(false, None);
        assert_eq!(status.condition(), Some(DriveCondition::Failed));
        assert_eq!(write(&status, 0), None);
    }
}
