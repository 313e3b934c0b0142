//! Tells a body that waits for its turn on a shared connection from one that has stalled.
//!
//! A client may send its streams one after another, so on a slow link each pauses for seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use limiter::Progress;
use tokio::time::Instant;

/// The progress of other streams keeps a body's memory for at most this long.
const TURN_WAIT_MAX: Duration = Duration::from_secs(30);

/// The progress of a connection, as one of its bodies sees it.
pub(crate) struct Turns {
    connection_bytes: Arc<AtomicUsize>,
    progress: Progress<Instant>,
}

impl Turns {
    pub fn new(connection_bytes: Arc<AtomicUsize>, now: Instant) -> Turns {
        Turns { progress: Progress::new(now, connection_bytes.load(Relaxed)), connection_bytes }
    }

    /// When a body of `reserved` bytes last counted as moving, if its own last step was at `own`.
    pub fn last_step(&mut self, own: Instant, reserved: usize, now: Instant) -> Instant {
        self.progress.advance(now, self.connection_bytes.load(Relaxed), reserved);
        self.progress.at.clamp(own, own + TURN_WAIT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_streams_count_as_progress_for_a_while_unless_they_trickle() {
        let (bytes, start) = (Arc::new(AtomicUsize::new(1 << 30)), Instant::now());
        let mut turns = Turns::new(bytes.clone(), start);
        let last_step = |(second, arrived)| {
            bytes.fetch_add(arrived, Relaxed);
            (turns.last_step(start, 1 << 20, start + Duration::from_secs(second)) - start).as_secs()
        };
        assert_eq!([(1, 9), (2, 1 << 16), (5, 9), (99, 1 << 16)].map(last_step), [0, 2, 2, 30]);
    }
}
