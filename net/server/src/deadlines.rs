//! A connection's deadlines, and the activity that the sweeper checks against them. Sans-I/O.
//!
//! One sweep per shard checks all connections, instead of a timer per connection or request, so a
//! request arms and cancels nothing. A deadline fires at most one sweep interval late.

use std::{
    cell::{Cell, RefCell},
    task::{Context, Waker},
    time::Duration,
};

use limiter::Progress;
use runtime::time::Instant;

use crate::{close_reason::CloseReason, options::Options};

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
    /// `None` if there is no partial frame, or while the shard itself has paused reading.
    pub partial_frame: Cell<Option<Progress<Instant>>>,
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

    /// Records that the partial frame has `received` of the `capacity` of its buffer.
    pub fn record_partial_frame(&self, received: usize, capacity: usize) {
        let begin = || Progress::new(Instant::now(), received);
        let mut progress = self.partial_frame.get().unwrap_or_else(begin);
        progress.advance(self.active.get(), received, capacity);
        self.partial_frame.set(Some(progress));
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
        if let Some(progress) = self.partial_frame.get() {
            let waited = now.saturating_duration_since(progress.at);
            let timeout =
                if pressure.requests { timeouts.stall_timeout() } else { timeouts.partial_frame };
            if waited >= timeout {
                return Some(CloseReason::PartialFrame { waited });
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

    /// The second in which a frame of 1 MB is closed, if half of it arrives at once.
    fn closed_at(bytes_per_second: usize, is_contended: bool) -> Option<u64> {
        let deadlines = deadlines();
        let pressure = Pressure { requests: is_contended, ..Pressure::default() };
        deadlines.partial_frame.set(Some(Progress::new(at(0), 0)));
        (0..100).find(|second| {
            deadlines.active.set(at(*second));
            deadlines
                .record_partial_frame(500_000 + bytes_per_second * *second as usize, 1_000_000);
            deadlines.overdue(at(*second), &TIMEOUTS, pressure).is_some()
        })
    }

    #[test]
    fn a_frame_that_stalls_or_trickles_times_out_and_sooner_when_others_wait_for_memory() {
        for rate in [0, 100] {
            assert_eq!([closed_at(rate, false), closed_at(rate, true)], [Some(30), Some(4)]);
        }
    }

    #[test]
    fn a_slow_frame_that_keeps_moving_is_not_closed_although_others_wait_for_memory() {
        assert_eq!(closed_at(5_000, true), None);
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
