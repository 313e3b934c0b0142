//! Rate-limits a log message to a number of lines per window, and counts the rest.

use std::time::Duration;

/// The lines of the current window. A window begins with the first message after the previous one.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogLimiter {
    window_start: Option<Duration>,
    lines: u64,
    suppressed: u64,
}

impl LogLimiter {
    /// If the message is to be logged, returns the number suppressed since the previous line.
    pub fn admit(&mut self, lines_max: u64, window: Duration, now: Duration) -> Option<u64> {
        if self.has_ended(window, now) {
            (self.window_start, self.lines) = (Some(now), 0);
        }
        if self.lines >= lines_max {
            self.suppressed += 1;
            return None;
        }
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }

    /// Whether a message at `now` begins a new window. So does one after the clock was set back.
    pub fn has_ended(&self, window: Duration, now: Duration) -> bool {
        self.window_start.is_none_or(|start| now.abs_diff(start) >= window)
    }

    /// Ends the window early.
    pub fn end_window(&mut self) {
        self.window_start = None;
    }

    /// When the last window began.
    pub fn window_start(&self) -> Option<Duration> {
        self.window_start
    }
}
