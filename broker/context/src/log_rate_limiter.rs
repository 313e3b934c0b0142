//! Rate-limits a log message that every request could trigger.
//!
//! Lives on: one shard.

use std::cell::Cell;
use std::time::Duration;

use runtime::time::Instant;

/// Remembers when a message was last logged.
#[derive(Debug, Default)]
pub struct LogRateLimiter(Cell<Option<Instant>>);

impl LogRateLimiter {
    /// Returns true, and counts the message as logged, if it was not logged within `every`.
    pub fn is_due(&self, every: Duration) -> bool {
        let now = Instant::now();
        let due = self.0.get().is_none_or(|logged| now.saturating_duration_since(logged) >= every);
        if due {
            self.0.set(Some(now));
        }
        due
    }
}
