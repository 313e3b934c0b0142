//! Keeps searches from disturbing producers: all searches of a node share one read rate, and run
//! at a low CPU priority.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use config::NodeConfig;

use crate::error::{ApiError, Result};

const NICENESS: i32 = 10;
/// Compiling a pattern recurses.
const STACK_BYTES: usize = 8 << 20;

pub struct Pacer {
    bytes_per_second: f64,
    /// When the bytes read so far are paid for.
    free_at: Mutex<Instant>,
}

impl Pacer {
    pub fn of(config: &NodeConfig) -> Pacer {
        let rate = config.values.get("millrace.console.search.bytes.per.second");
        let bytes_per_second = rate.and_then(|it| it.trim().parse().ok()).expect("a validated key");
        Pacer { bytes_per_second, free_at: Mutex::new(Instant::now()) }
    }

    /// Waits until the next read may start, or returns false if that is after `deadline`.
    pub fn wait(&self, deadline: Instant) -> bool {
        let free_at = *self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        std::thread::sleep(free_at.min(deadline).saturating_duration_since(Instant::now()));
        free_at <= deadline
    }

    /// Accounts for a read that began at `started`.
    pub fn charge(&self, bytes: usize, started: Instant) {
        let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        *free_at =
            started.max(*free_at) + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
    }
}

/// Runs `work` on a thread of its own, because an unprivileged thread cannot regain its priority.
pub fn at_low_priority<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread =
            std::thread::Builder::new().name("console-search".into()).stack_size(STACK_BYTES);
        let started = thread.spawn_scoped(scope, || {
            // On Linux this applies to the calling thread.
            let _ = rustix::process::nice(NICENESS);
            work()
        });
        let thread =
            started.map_err(|e| ApiError::Unavailable(format!("cannot start a thread: {e}")))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
