//! A connection's deadlines, and the activity that the sweeper checks against them. Sans-I/O.
//!
//! One sweep per shard checks all connections, instead of a timer per connection or request, so a
//! request arms and cancels nothing. A deadline fires at most one sweep interval late.

use std::{
    cell::{Cell, RefCell},
    task::{Context, Waker},
    time::Duration,
};

use runtime::time::Instant;

use crate::{close_reason::CloseReason, options::Options};

/// Progress that earns a partial frame one more second.
const FRAME_BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// The same while other connections wait for memory. Otherwise a client could send a burst, then
/// trickle bytes, and hold the reserved memory for minutes.
const PRESSED_FRAME_BYTES_PER_SECOND_MIN: usize = 1 << 20;

/// A stall that harms other connections is tolerated for 1/N of the partial frame timeout. This
/// applies to a partial frame while others wait for memory, and to responses that pin shared
/// buffers.
const SOON_DIVISOR: u32 = 8;

/// The activity of a connection. Written by its task and read by the sweeper, on the same shard.
#[derive(Debug)]
pub struct Vitals {
    /// The time of the last read or write progress.
    pub active: Cell<Instant>,
    /// When a write last completed, or the first unsent response was queued.
    taken: Cell<Instant>,
    /// When the partial frame's first byte arrived, and how many bytes have arrived. `None` if
    /// there is no partial frame, or while the shard itself has paused reading.
    pub begun_frame: Cell<Option<(Instant, usize)>>,
    /// Requests in progress.
    pub calls: Cell<usize>,
    /// Bytes of responses not yet written to the socket.
    pub unsent: Cell<usize>,
    /// Set when the client has stopped reading, so its responses should be copied out of shared
    /// buffers.
    pub neglected: Cell<bool>,
    /// Set once to close the connection immediately.
    verdict: RefCell<Option<CloseReason>>,
    waker: RefCell<Option<Waker>>,
}

impl Vitals {
    pub fn new(now: Instant) -> Vitals {
        Vitals {
            active: Cell::new(now),
            taken: Cell::new(now),
            begun_frame: Cell::new(None),
            calls: Cell::new(0),
            unsent: Cell::new(0),
            neglected: Cell::new(false),
            verdict: RefCell::default(),
            waker: RefCell::default(),
        }
    }

    /// Records progress in sending responses.
    pub fn note_taken(&self, now: Instant) {
        self.active.set(now);
        self.taken.set(now);
    }

    /// Notifies the connection's task if the client has stopped reading its responses.
    pub fn look_for_neglect(&self, now: Instant, deadlines: &Deadlines) {
        let waited = now.saturating_duration_since(self.taken.get());
        if self.unsent.get() > 0 && waited >= deadlines.soon() && !self.neglected.replace(true) {
            self.wake();
        }
    }

    /// Makes the connection's task close the connection.
    pub fn condemn(&self, reason: CloseReason) {
        self.verdict.borrow_mut().get_or_insert(reason);
        self.wake();
    }

    pub fn take_verdict(&self) -> Option<CloseReason> {
        self.verdict.borrow_mut().take()
    }

    /// Runs the connection's task.
    pub fn wake(&self) {
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }

    /// Called by the connection's task whenever it runs.
    pub fn set_waker(&self, cx: &Context<'_>) {
        let mut waker = self.waker.borrow_mut();
        match waker.as_mut() {
            Some(waker) => waker.clone_from(cx.waker()),
            None => *waker = Some(cx.waker().clone()),
        }
    }

    /// Why this connection must end now, if it must.
    pub fn overdue(
        &self,
        now: Instant,
        deadlines: &Deadlines,
        pressure: Pressure,
    ) -> Option<CloseReason> {
        let waited = now.saturating_duration_since(self.active.get());
        if let Some((begun, bytes)) = self.begun_frame.get() {
            let since_begun = now.saturating_duration_since(begun);
            let stalls = pressure.requests && waited >= deadlines.soon();
            if stalls || since_begun >= deadlines.frame(bytes, pressure) {
                return Some(CloseReason::PartialFrame { waited: since_begun });
            }
        }
        if self.unsent.get() > 0 {
            let waited = now.saturating_duration_since(self.taken.get());
            let patience = match pressure.answers {
                true => deadlines.partial_frame,
                false => deadlines.idle,
            };
            return (waited >= patience).then_some(CloseReason::SlowReader { waited });
        }
        (self.calls.get() == 0 && waited >= deadlines.idle).then_some(CloseReason::Idle { waited })
    }
}

/// Which of the shard's memory budgets are used up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pressure {
    pub requests: bool,
    pub answers: bool,
}

/// How long connections may be inactive.
#[derive(Clone, Copy, Debug)]
pub struct Deadlines {
    pub partial_frame: Duration,
    pub idle: Duration,
}

impl Deadlines {
    pub fn new(options: &Options) -> Deadlines {
        Deadlines { partial_frame: options.partial_frame_timeout, idle: options.idle_timeout }
    }

    fn soon(&self) -> Duration {
        self.partial_frame / SOON_DIVISOR
    }

    /// The time allowed for a frame of which `bytes` have arrived.
    fn frame(&self, bytes: usize, pressure: Pressure) -> Duration {
        let (least, bytes_per_second) = match pressure.requests {
            true => (self.soon(), PRESSED_FRAME_BYTES_PER_SECOND_MIN),
            false => (self.partial_frame, FRAME_BYTES_PER_SECOND_MIN),
        };
        least + Duration::from_secs((bytes / bytes_per_second) as u64)
    }

    /// The time between sweeps: short relative to the shortest timeout, but never a busy loop.
    pub fn sweep_interval(&self) -> Duration {
        let shortest = self.partial_frame.min(self.idle);
        (shortest / 8).clamp(Duration::from_millis(5), Duration::from_secs(2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINES: Deadlines =
        Deadlines { partial_frame: Duration::from_secs(30), idle: Duration::from_secs(600) };

    fn vitals() -> Vitals {
        Vitals::new(Instant::from_nanos(0))
    }

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn a_partial_frame_times_out_although_bytes_trickle_in() {
        let vitals = vitals();
        vitals.begun_frame.set(Some((at(10), 100)));
        vitals.active.set(at(39));
        assert!(vitals.overdue(at(39), &DEADLINES, Pressure::default()).is_none());
        let reason = vitals.overdue(at(40), &DEADLINES, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::PartialFrame { .. })), "{reason:?}");
    }

    #[test]
    fn a_large_frame_that_makes_progress_gets_more_time() {
        let vitals = vitals();
        vitals.begun_frame.set(Some((at(0), 20 * FRAME_BYTES_PER_SECOND_MIN)));
        vitals.active.set(at(49));
        assert!(vitals.overdue(at(49), &DEADLINES, Pressure::default()).is_none());
        assert!(vitals.overdue(at(50), &DEADLINES, Pressure::default()).is_some());
    }

    #[test]
    fn a_stalled_partial_frame_times_out_sooner_when_others_wait_for_memory() {
        let vitals = vitals();
        let pressure = Pressure { requests: true, answers: false };
        vitals.begun_frame.set(Some((at(0), 1 << 30)));
        vitals.active.set(at(100));
        assert!(vitals.overdue(at(103), &DEADLINES, pressure).is_none());
        assert!(vitals.overdue(at(104), &DEADLINES, Pressure::default()).is_none());
        assert!(vitals.overdue(at(104), &DEADLINES, pressure).is_some());
    }

    #[test]
    fn a_trickling_partial_frame_times_out_sooner_when_others_wait_for_memory() {
        let vitals = vitals();
        let pressure = Pressure { requests: true, answers: false };
        vitals.begun_frame.set(Some((at(0), 13 << 20)));
        vitals.active.set(at(16));
        assert!(vitals.overdue(at(16), &DEADLINES, pressure).is_none());
        vitals.active.set(at(17));
        assert!(vitals.overdue(at(17), &DEADLINES, Pressure::default()).is_none());
        let reason = vitals.overdue(at(17), &DEADLINES, pressure);
        assert!(matches!(reason, Some(CloseReason::PartialFrame { .. })), "{reason:?}");
    }

    #[test]
    fn an_idle_connection_ends_and_one_with_a_long_poll_does_not() {
        let vitals = vitals();
        assert!(vitals.overdue(at(599), &DEADLINES, Pressure::default()).is_none());
        let reason = vitals.overdue(at(600), &DEADLINES, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::Idle { .. })), "{reason:?}");
        vitals.calls.set(1);
        assert!(vitals.overdue(at(6000), &DEADLINES, Pressure::default()).is_none());
    }

    #[test]
    fn a_client_that_reads_no_responses_times_out_sooner_when_memory_is_short() {
        let vitals = vitals();
        vitals.unsent.set(1);
        let pressure = Pressure { answers: true, requests: false };
        assert!(vitals.overdue(at(30), &DEADLINES, Pressure::default()).is_none());
        let reason = vitals.overdue(at(30), &DEADLINES, pressure);
        assert!(matches!(reason, Some(CloseReason::SlowReader { .. })), "{reason:?}");
        assert!(vitals.overdue(at(600), &DEADLINES, Pressure::default()).is_some());
    }

    #[test]
    fn a_client_that_keeps_sending_must_also_read_its_responses() {
        let vitals = vitals();
        vitals.unsent.set(1);
        vitals.active.set(at(599));
        assert!(vitals.overdue(at(599), &DEADLINES, Pressure::default()).is_none());
        let reason = vitals.overdue(at(600), &DEADLINES, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::SlowReader { .. })), "{reason:?}");
        vitals.note_taken(at(600));
        assert!(vitals.overdue(at(601), &DEADLINES, Pressure::default()).is_none());
    }

    #[test]
    fn the_first_close_reason_wins() {
        let vitals = vitals();
        vitals.condemn(CloseReason::Stopped);
        vitals.condemn(CloseReason::Client);
        assert!(matches!(vitals.take_verdict(), Some(CloseReason::Stopped)));
        assert!(vitals.take_verdict().is_none());
    }
}
