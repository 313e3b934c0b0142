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
const CONTENDED_FRAME_BYTES_PER_SECOND_MIN: usize = 1 << 20;

/// A stall that harms other connections is tolerated for 1/N of the partial frame timeout. This
/// applies to a partial frame while others wait for memory, and to responses that pin shared
/// buffers.
const STALL_DIVISOR: u32 = 8;

/// The activity of a connection. Written by its task and read by the sweeper, on the same shard.
#[derive(Debug)]
pub struct ConnectionDeadlines {
    /// The time of the last read or write progress.
    pub active: Cell<Instant>,
    /// When a write last completed, or the first unsent response was queued.
    last_write: Cell<Instant>,
    /// When the partial frame's first byte arrived, and how many bytes have arrived. `None` if
    /// there is no partial frame, or while the shard itself has paused reading.
    pub partial_frame: Cell<Option<(Instant, usize)>>,
    /// The deadline of the login in progress.
    pub login: Cell<Option<Instant>>,
    /// Requests in progress.
    pub requests: Cell<usize>,
    /// Bytes of responses not yet written to the socket.
    pub unsent: Cell<usize>,
    /// Set when the client has stopped reading, so its responses should be copied out of shared
    /// buffers.
    pub stalled: Cell<bool>,
    /// Set once to close the connection immediately.
    close_reason: RefCell<Option<CloseReason>>,
    waker: RefCell<Option<Waker>>,
}

impl ConnectionDeadlines {
    pub fn new(now: Instant) -> ConnectionDeadlines {
        ConnectionDeadlines {
            active: Cell::new(now),
            last_write: Cell::new(now),
            partial_frame: Cell::new(None),
            login: Cell::new(None),
            requests: Cell::new(0),
            unsent: Cell::new(0),
            stalled: Cell::new(false),
            close_reason: RefCell::default(),
            waker: RefCell::default(),
        }
    }

    /// Records progress in sending responses.
    pub fn record_write(&self, now: Instant) {
        self.active.set(now);
        self.last_write.set(now);
    }

    /// Notifies the connection's task if the client has stopped reading its responses.
    pub fn check_stalled_reader(&self, now: Instant, timeouts: &Timeouts) {
        let waited = now.saturating_duration_since(self.last_write.get());
        if self.unsent.get() > 0
            && waited >= timeouts.stall_timeout()
            && !self.stalled.replace(true)
        {
            self.wake();
        }
    }

    /// Makes the connection's task close the connection.
    pub fn close(&self, reason: CloseReason) {
        self.close_reason.borrow_mut().get_or_insert(reason);
        self.wake();
    }

    pub fn take_close_reason(&self) -> Option<CloseReason> {
        self.close_reason.borrow_mut().take()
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
        timeouts: &Timeouts,
        pressure: Pressure,
    ) -> Option<CloseReason> {
        if self.login.get().is_some_and(|deadline| now >= deadline) {
            return Some(CloseReason::LoginTimeout);
        }
        let waited = now.saturating_duration_since(self.active.get());
        if let Some((begun, bytes)) = self.partial_frame.get() {
            let since_begun = now.saturating_duration_since(begun);
            let stalls = pressure.requests && waited >= timeouts.stall_timeout();
            if stalls || since_begun >= timeouts.frame(bytes, pressure) {
                return Some(CloseReason::PartialFrame { waited: since_begun });
            }
        }
        if self.unsent.get() > 0 {
            let waited = now.saturating_duration_since(self.last_write.get());
            let timeout = match pressure.responses {
                true if pressure.blocks_requests => 2 * timeouts.stall_timeout(),
                true => timeouts.partial_frame,
                false => timeouts.idle,
            };
            return (waited >= timeout).then_some(CloseReason::SlowReader { waited });
        }
        (self.requests.get() == 0 && waited >= timeouts.idle)
            .then_some(CloseReason::Idle { waited })
    }
}

/// Which of the shard's memory budgets are used up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pressure {
    pub requests: bool,
    pub responses: bool,
    /// Requests of other connections wait for the memory of unsent responses.
    pub blocks_requests: bool,
}

/// How long connections may be inactive.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    pub partial_frame: Duration,
    pub idle: Duration,
}

impl Timeouts {
    pub fn new(options: &Options) -> Timeouts {
        Timeouts { partial_frame: options.partial_frame_timeout, idle: options.idle_timeout }
    }

    fn stall_timeout(&self) -> Duration {
        self.partial_frame / STALL_DIVISOR
    }

    /// The time allowed for a frame of which `bytes` have arrived.
    fn frame(&self, bytes: usize, pressure: Pressure) -> Duration {
        let (least, bytes_per_second) = match pressure.requests {
            true => (self.stall_timeout(), CONTENDED_FRAME_BYTES_PER_SECOND_MIN),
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

    const TIMEOUTS: Timeouts =
        Timeouts { partial_frame: Duration::from_secs(30), idle: Duration::from_secs(600) };

    fn deadlines() -> ConnectionDeadlines {
        ConnectionDeadlines::new(Instant::from_nanos(0))
    }

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn a_partial_frame_times_out_although_bytes_trickle_in() {
        let deadlines = deadlines();
        deadlines.partial_frame.set(Some((at(10), 100)));
        deadlines.active.set(at(39));
        assert!(deadlines.overdue(at(39), &TIMEOUTS, Pressure::default()).is_none());
        let reason = deadlines.overdue(at(40), &TIMEOUTS, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::PartialFrame { .. })), "{reason:?}");
    }

    #[test]
    fn a_large_frame_that_makes_progress_gets_more_time() {
        let deadlines = deadlines();
        deadlines.partial_frame.set(Some((at(0), 20 * FRAME_BYTES_PER_SECOND_MIN)));
        deadlines.active.set(at(49));
        assert!(deadlines.overdue(at(49), &TIMEOUTS, Pressure::default()).is_none());
        assert!(deadlines.overdue(at(50), &TIMEOUTS, Pressure::default()).is_some());
    }

    #[test]
    fn a_stalled_partial_frame_times_out_sooner_when_others_wait_for_memory() {
        let deadlines = deadlines();
        let pressure = Pressure { requests: true, ..Pressure::default() };
        deadlines.partial_frame.set(Some((at(0), 1 << 30)));
        deadlines.active.set(at(100));
        assert!(deadlines.overdue(at(103), &TIMEOUTS, pressure).is_none());
        assert!(deadlines.overdue(at(104), &TIMEOUTS, Pressure::default()).is_none());
        assert!(deadlines.overdue(at(104), &TIMEOUTS, pressure).is_some());
    }

    #[test]
    fn a_trickling_partial_frame_times_out_sooner_when_others_wait_for_memory() {
        let deadlines = deadlines();
        let pressure = Pressure { requests: true, ..Pressure::default() };
        deadlines.partial_frame.set(Some((at(0), 13 << 20)));
        deadlines.active.set(at(16));
        assert!(deadlines.overdue(at(16), &TIMEOUTS, pressure).is_none());
        deadlines.active.set(at(17));
        assert!(deadlines.overdue(at(17), &TIMEOUTS, Pressure::default()).is_none());
        let reason = deadlines.overdue(at(17), &TIMEOUTS, pressure);
        assert!(matches!(reason, Some(CloseReason::PartialFrame { .. })), "{reason:?}");
    }

    #[test]
    fn an_idle_connection_ends_and_one_with_a_long_poll_does_not() {
        let deadlines = deadlines();
        assert!(deadlines.overdue(at(599), &TIMEOUTS, Pressure::default()).is_none());
        let reason = deadlines.overdue(at(600), &TIMEOUTS, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::Idle { .. })), "{reason:?}");
        deadlines.requests.set(1);
        assert!(deadlines.overdue(at(6000), &TIMEOUTS, Pressure::default()).is_none());
    }

    #[test]
    fn a_client_that_reads_no_responses_times_out_sooner_when_memory_is_short() {
        let deadlines = deadlines();
        deadlines.unsent.set(1);
        let pressure = Pressure { responses: true, ..Pressure::default() };
        assert!(deadlines.overdue(at(30), &TIMEOUTS, Pressure::default()).is_none());
        let reason = deadlines.overdue(at(30), &TIMEOUTS, pressure);
        assert!(matches!(reason, Some(CloseReason::SlowReader { .. })), "{reason:?}");
        assert!(deadlines.overdue(at(600), &TIMEOUTS, Pressure::default()).is_some());
        let blocking = Pressure { blocks_requests: true, ..pressure };
        assert!(deadlines.overdue(at(7), &TIMEOUTS, blocking).is_none());
        assert!(deadlines.overdue(at(8), &TIMEOUTS, blocking).is_some());
    }

    #[test]
    fn a_client_that_keeps_sending_must_also_read_its_responses() {
        let deadlines = deadlines();
        deadlines.unsent.set(1);
        deadlines.active.set(at(599));
        assert!(deadlines.overdue(at(599), &TIMEOUTS, Pressure::default()).is_none());
        let reason = deadlines.overdue(at(600), &TIMEOUTS, Pressure::default());
        assert!(matches!(reason, Some(CloseReason::SlowReader { .. })), "{reason:?}");
        deadlines.record_write(at(600));
        assert!(deadlines.overdue(at(601), &TIMEOUTS, Pressure::default()).is_none());
    }

    #[test]
    fn the_first_close_reason_wins() {
        let deadlines = deadlines();
        deadlines.close(CloseReason::Stopped);
        deadlines.close(CloseReason::Client);
        assert!(matches!(deadlines.take_close_reason(), Some(CloseReason::Stopped)));
        assert!(deadlines.take_close_reason().is_none());
    }
}
