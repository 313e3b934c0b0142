//! A thread that periodically wakes the shard, to work around a lost wake-up in glommio.
//!
//! glommio 0.9 (and glommio-ng 0.12) park if no task ran in a loop iteration. If the preemption
//! timer fires, or an already served notification arrives, between the iteration's poll and its
//! first task, no task runs, and the executor parks with runnable tasks until the next event. This
//! reproduces within seconds on an oversubscribed host, as a completed WAL write that goes
//! unnoticed. A glommio timer does not help: if it fires in that same iteration, its task is
//! stranded too and no timer remains armed, so shards can stall for minutes. A wake-up from another
//! thread always ends the park, and is repeated until the heartbeat task has run.
//!
//! The executor can also park before the heartbeat task has run once, when there is no waker yet.
//! Until there is one, the thread interrupts the park with a signal that has an empty handler.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

/// The heartbeat interval while tasks run, which bounds the stall of a busy shard.
const BUSY: Duration = Duration::from_millis(1);
/// The heartbeat interval of an idle shard; costs about 0.1% of a CPU.
const IDLE: Duration = Duration::from_millis(10);
/// The maximum interval for an unresponsive shard (a long task, a stopped process). It backs off
/// because glommio counts pending wakers in 16 bits.
const UNRESPONSIVE: Duration = Duration::from_millis(100);
/// The signal ends a park, but not the spin before it. A longer spin would only delay a stranded
/// start, because each heartbeat begins the spin again.
pub(super) const SPIN_MAX: Duration = Duration::from_millis(100);

/// Ignored by default and otherwise unused by the process.
const INTERRUPT: libc::c_int = libc::SIGURG;

/// Counts task polls, so that an idle shard gets fewer heartbeats.
#[derive(Default)]
pub(super) struct Activity(Cell<u64>);

impl Activity {
    pub fn note(&self) {
        self.0.set(self.0.get().wrapping_add(1));
    }
}

/// State shared by the thread and the shard.
#[derive(Default)]
struct Pulse {
    waker: Mutex<Option<Waker>>,
    /// The shard has seen the last beat.
    acknowledged: AtomicBool,
    /// Other tasks ran since the previous heartbeat.
    busy: AtomicBool,
    ended: AtomicBool,
}

/// The thread; it ends when this is dropped.
pub(super) struct Heartbeat(Arc<Pulse>);

impl Heartbeat {
    /// Must be called on the shard's thread.
    pub fn start() -> std::io::Result<Heartbeat> {
        extern "C" fn ignore(_: libc::c_int) {}
        // SAFETY: the handler does nothing, so it is async-signal-safe; `gettid` cannot fail.
        let shard_thread = unsafe {
            libc::signal(INTERRUPT, ignore as *const () as libc::sighandler_t);
            libc::gettid()
        };
        let pulse = Arc::new(Pulse::default());
        let thread = Arc::clone(&pulse);
        std::thread::Builder::new()
            .name("heartbeat".to_owned())
            .spawn(move || thread.run(shard_thread))?;
        Ok(Heartbeat(pulse))
    }

    /// The task that the thread wakes, for as long as the shard lives.
    pub async fn beat(self, activity: Rc<Activity>) {
        let pulse = &self.0;
        let mut before = 0;
        poll_fn(|cx| {
            let now = activity.0.get();
            pulse.busy.store(now != before, Ordering::Relaxed);
            before = now;
            pulse.acknowledged.store(true, Ordering::Relaxed);
            *pulse.waker.lock().expect("no panic while locked") = Some(cx.waker().clone());
            Poll::<()>::Pending
        })
        .await
    }
}

impl Pulse {
    fn run(&self, shard_thread: libc::pid_t) {
        let mut pause = BUSY;
        while !self.ended.load(Ordering::Relaxed) {
            std::thread::sleep(pause);
            pause = match self.acknowledged.swap(false, Ordering::Relaxed) {
                false => (pause * 2).min(UNRESPONSIVE),
                true if self.busy.load(Ordering::Relaxed) => BUSY,
                true => IDLE,
            };
            if let Some(waker) = &*self.waker.lock().expect("no panic while locked") {
                waker.wake_by_ref();
            } else {
                // SAFETY: a system call without pointers; a thread that has ended yields ESRCH.
                unsafe { libc::syscall(libc::SYS_tgkill, libc::getpid(), shard_thread, INTERRUPT) };
            }
        }
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.0.ended.store(true, Ordering::Relaxed);
        // The waker must not outlive the executor.
        self.0.waker.lock().expect("no panic while locked").take();
    }
}
