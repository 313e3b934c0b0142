//! Waiting for a condition, with a bound.

use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(5);

/// Calls `probe` until it returns a value; `None` on timeout.
pub fn poll<T>(timeout: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let value = probe();
        if value.is_some() || began.elapsed() >= timeout {
            return value;
        }
        // A long wait polls less often, to leave the CPU to the nodes.
        std::thread::sleep((began.elapsed() / 50).clamp(PAUSE, 10 * PAUSE));
    }
}
