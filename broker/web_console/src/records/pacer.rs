//! Keeps searches from disturbing producers: all searches of a node share one read rate, and run
//! at a low CPU priority.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use config::NodeConfig;
use limiter::TokenBucket;
use runtime::seccomp::OptionalCall;

use crate::error::{ApiError, Result};

const NICENESS: i32 = 10;
/// Compiling a pattern recurses.
const STACK_BYTES: usize = 8 << 20;

pub struct Pacer {
    bytes_per_second: f64,
    bytes: Mutex<TokenBucket>,
    created: Instant,
}

impl Pacer {
    pub fn of(config: &NodeConfig) -> Pacer {
        let rate = config.values.get("millrace.console.search.bytes.per.second");
        let bytes_per_second = rate.and_then(|it| it.trim().parse().ok()).expect("a validated key");
        Pacer { bytes_per_second, bytes: Mutex::default(), created: Instant::now() }
    }

    /// Waits until the next read may start, or returns false if that is after `deadline`.
    pub fn wait(&self, deadline: Instant) -> bool {
        // A copy is refilled, so that the time of a read in progress counts when it is charged.
        let mut bucket = *self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        bucket.refill(self.bytes_per_second, 0.0, now - self.created);
        let pause = bucket.time_until(0.0, self.bytes_per_second);
        let left = deadline.saturating_duration_since(now);
        std::thread::sleep(pause.min(left));
        pause <= left
    }

    /// Accounts for a read that began at `started`.
    pub fn charge(&self, bytes: usize, started: Instant) {
        let mut bucket = self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        bucket.refill(self.bytes_per_second, 0.0, started - self.created);
        bucket.take(bytes as f64);
    }
}

/// Runs `work` on a thread of its own, because an unprivileged thread cannot regain its priority.
pub fn at_low_priority<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread =
            std::thread::Builder::new().name("console-search".into()).stack_size(STACK_BYTES);
        let started = thread.spawn_scoped(scope, || {
            // On Linux this applies to the calling thread.
            if OptionalCall::SetPriority.is_allowed() {
                let _ = rustix::process::nice(NICENESS);
            }
            work()
        });
        let thread =
            started.map_err(|e| ApiError::Unavailable(format!("cannot start a thread: {e}")))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
