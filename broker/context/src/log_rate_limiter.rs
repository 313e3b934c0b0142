//! Rate-limits a log message that every request could trigger.
//!
//! Lives on: one thread.

use std::cell::Cell;
use std::time::Duration;

use limiter::LogLimiter;
use runtime::time::Instant;

/// A [`LogLimiter`] for one line per interval, on the node's clock.
#[derive(Debug, Default)]
pub struct LogRateLimiter(Cell<LogLimiter>);

impl LogRateLimiter {
    /// Returns true, and counts the message as logged, if it was not logged within `every`.
    pub fn is_due(&self, every: Duration) -> bool {
        let mut limiter = self.0.get();
        let is_due = limiter.admit(1, every, Instant::now().since_origin()).is_some();
        self.0.set(limiter);
        is_due
    }
}
