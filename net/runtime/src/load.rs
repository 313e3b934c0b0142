//! The load of a shard's thread, for any thread to read.
//!
//! Busy time is the thread's CPU time without idle polling. The time between two sleeps would be
//! too low, because the kernel sends a shard's responses within the system call that it sleeps in.
//! Stalls and the queue depth come from the built-in executor, and stay 0 on any other.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A shard stalls when it runs no other task for longer than this.
pub const STALL_MIN: Duration = Duration::from_millis(10);

thread_local! {
    static CURRENT: Arc<Load> = Arc::new(Load { clock: cpu_clock::current(), ..Load::default() });
    pub(crate) static ACTIVITY: Cell<&'static str> = const { Cell::new("") };
}

/// Names the work of the running task, such as its API, in the log line of a stall. The name holds
/// until the task yields; without one the line names the function that the task runs.
pub fn set_activity(name: &'static str) {
    ACTIVITY.set(name);
}

/// Runs `work` under the name `activity`; see [`set_activity`]. It takes a pinned future because
/// an `async fn` would store an owned one twice.
pub fn named<F: Future + Unpin>(
    activity: &'static str,
    mut work: F,
) -> impl Future<Output = F::Output> {
    std::future::poll_fn(move |cx| {
        set_activity(activity);
        std::pin::Pin::new(&mut work).poll(cx)
    })
}

/// The counters of one thread. Only that thread writes them.
#[derive(Debug, Default)]
pub struct Load {
    clock: Option<i32>,
    /// The highest busy time reported, which keeps it monotonic during a spin and after an exit.
    busy_ns: AtomicU64,
    pub(crate) spin_ns: AtomicU64,
    pub(crate) stalls: AtomicU64,
    pub(crate) stalled_ns: AtomicU64,
    pub(crate) ready_tasks: AtomicU64,
}

impl Load {
    /// The load of the calling thread.
    pub fn current() -> Arc<Load> {
        CURRENT.with(Arc::clone)
    }

    /// The CPU time that the thread has spent on work.
    pub fn busy(&self) -> Duration {
        let busy_ns = self.cpu_ns().saturating_sub(self.spin_ns.load(Ordering::Relaxed));
        Duration::from_nanos(self.busy_ns.fetch_max(busy_ns, Ordering::Relaxed).max(busy_ns))
    }

    /// The thread's CPU time, including idle polling.
    pub(crate) fn cpu_ns(&self) -> u64 {
        self.clock.and_then(cpu_clock::read_ns).unwrap_or(0)
    }

    /// The number of stalls, and their total length.
    pub fn stalls(&self) -> (u64, Duration) {
        let stalled = Duration::from_nanos(self.stalled_ns.load(Ordering::Relaxed));
        (self.stalls.load(Ordering::Relaxed), stalled)
    }

    /// The tasks that were ready to run when the executor last checked.
    pub fn ready_tasks(&self) -> u64 {
        self.ready_tasks.load(Ordering::Relaxed)
    }
}

#[cfg(not(simulation))]
mod cpu_clock {
    pub fn current() -> Option<i32> {
        let mut clock = 0;
        // SAFETY: the calling thread exists, and `clock` is writable.
        let failed = unsafe { libc::pthread_getcpuclockid(libc::pthread_self(), &mut clock) };
        (failed == 0).then_some(clock)
    }

    pub fn read_ns(clock: i32) -> Option<u64> {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `time` is writable. The clock of a thread that has exited gives an error.
        let failed = unsafe { libc::clock_gettime(clock, &mut time) };
        (failed == 0).then(|| time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
    }
}

#[cfg(simulation)]
mod cpu_clock {
    pub fn current() -> Option<i32> {
        None
    }

    pub fn read_ns(_: i32) -> Option<u64> {
        None
    }
}

#[cfg(all(test, not(simulation), not(feature = "glommio")))]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_computes_without_yielding_is_a_stall() {
        crate::block_on(async {
            let load = Load::current();
            let (before, start) = (load.stalls(), load.busy());
            while load.busy() - start <= STALL_MIN {}
            crate::task::yield_now().await;
            let after = load.stalls();
            assert!(after.0 > before.0 && after.1 - before.1 > STALL_MIN, "{before:?} {after:?}");
        });
    }
}
