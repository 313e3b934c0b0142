//! The caller's time, and the earliest time at which some part has work.
//!
//! A part that finds a deadline still ahead registers it by that very check, so none is forgotten.

use std::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Clock {
    now: Duration,
    alarm: Duration,
}

impl Clock {
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Time never goes back.
    pub fn set(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    pub fn alarm(&self) -> Duration {
        self.alarm
    }

    /// Whether the alarm is due. If so it is cleared, and all parts must check their deadlines.
    pub fn take_alarm(&mut self) -> bool {
        let is_due = self.now >= self.alarm;
        if is_due {
            self.alarm = Duration::MAX;
        }
        is_due
    }

    /// Whether `deadline` has come. If not, the alarm is set for it.
    pub fn has_reached(&mut self, deadline: Duration) -> bool {
        if self.now < deadline {
            self.alarm = self.alarm.min(deadline);
        }
        self.now >= deadline
    }

    /// The time `delay` from now, for which the alarm is set.
    pub fn after(&mut self, delay: Duration) -> Duration {
        let deadline = self.now.saturating_add(delay);
        self.alarm = self.alarm.min(deadline);
        deadline
    }
}
