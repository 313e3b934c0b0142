//! Runs shards in Linux's real-time class (SCHED_FIFO) while they sleep often enough.
//!
//! A thread that wakes up in the ordinary class waits until the kernel preempts the running thread.
//! For a kernel thread that takes up to a tick, 4 ms on many kernels, and a synced write wakes its
//! shard several times. In the real-time class the thread runs immediately. But a busy real-time
//! thread starves the kernel threads that flush its disk, so a shard leaves the class when it has
//! run for [`BUSY_NS`] without sleeping, and returns after the next sleep.
//!
//! Real-time threads must not monopolise a CPU together either: a shard in the ordinary class can
//! starve for seconds while two real-time shards of other nodes run. So without an explicit
//! priority, a shard is in the class only while it uses little of its CPU ([`SHARE_MAX_PERCENT`]).
//! One quiet window does not restore it; otherwise shards that share a CPU would alternate in the
//! class, each quiet only because the others starved it.

use std::cell::Cell;
use std::io;

use crate::seccomp::OptionalCall;
use crate::shards::{self, StartError};

/// A shard that runs this long without sleeping is busy, and moves to the ordinary class.
const BUSY_NS: u64 = 2_000_000;
/// A shorter park does not count as a sleep: an event was already pending, so no other thread ran.
const SLEEP_NS: u64 = 20_000;

/// Three shards that share a CPU leave a quarter of it to all others.
const SHARE_MAX_PERCENT: u64 = 25;
/// The window over which the CPU share is measured.
const WINDOW_NS: u64 = 50_000_000;
/// Each window above the share must be offset by this many windows below it, up to
/// `PENALTY_WINDOWS_MAX` in total.
const PENALTY_WINDOWS: u32 = 4;
const PENALTY_WINDOWS_MAX: u32 = 40;
/// A shard at or below this share returns to the class immediately: it is idle or starved.
const SHARE_IDLE_PERCENT: u64 = 5;

/// The scheduling class of the owning thread.
pub(super) struct Realtime {
    /// The SCHED_FIFO priority, 1 to 99; 0 to stay in the ordinary class.
    priority: u8,
    /// Ignore the CPU share.
    always: bool,
    /// Remaining windows of low CPU use before the thread returns to the class.
    penalty: Cell<u32>,
    /// The start of this window, and the thread's CPU time at that point.
    window: Cell<(u64, u64)>,
    /// How long the thread has slept in this window.
    slept_ns: Cell<u64>,
    raised: Cell<bool>,
    woke_ns: Cell<u64>,
    set: fn(u8) -> io::Result<()>,
    cpu_ns: fn() -> u64,
}

impl Realtime {
    /// Sets this thread's class. With `always`, high CPU use does not demote it.
    ///
    /// # Errors
    /// The operating system's error if it denies the priority.
    pub fn of_this_thread(priority: u8, always: bool) -> io::Result<Realtime> {
        let realtime = Realtime::in_ordinary_class(priority, always, set_class, thread_cpu_ns);
        if priority > 0 {
            set_class(priority)?;
            realtime.raised.set(true);
        }
        Ok(realtime)
    }

    fn in_ordinary_class(
        priority: u8,
        always: bool,
        set: fn(u8) -> io::Result<()>,
        cpu_ns: fn() -> u64,
    ) -> Realtime {
        let (penalty, raised) = (Cell::new(0), Cell::new(false));
        let (window, woke_ns) = (Cell::new((0, 0)), Cell::new(0));
        let slept_ns = Cell::new(0);
        Realtime { priority, always, penalty, window, slept_ns, raised, woke_ns, set, cpu_ns }
    }

    /// The thread's priority after a sleep; 0 while its CPU use is high.
    pub fn priority(&self) -> u8 {
        if self.is_light() { self.priority } else { 0 }
    }

    /// Whether the thread is in the real-time class now.
    pub fn is_raised(&self) -> bool {
        self.raised.get()
    }

    /// Records that the thread was parked from `since_ns` to `now_ns`.
    pub fn parked(&self, since_ns: u64, now_ns: u64) {
        if now_ns - since_ns >= SLEEP_NS {
            self.slept_ns.update(|slept_ns| slept_ns + (now_ns - since_ns));
            self.measure(now_ns);
            self.woke_ns.set(now_ns);
            self.put(self.is_light());
        } else {
            self.ran(now_ns);
        }
    }

    /// Records that the thread has run and may continue without sleeping.
    pub fn ran(&self, now_ns: u64) {
        if self.measure(now_ns) && self.is_light() {
            // The thread may have been starved for the whole window, and could stay so
            // indefinitely.
            self.woke_ns.set(now_ns);
            self.put(true);
        }
        let is_busy = now_ns.saturating_sub(self.woke_ns.get()) > BUSY_NS;
        if self.raised.get() && (is_busy || !self.is_light()) {
            self.put(false);
        }
    }

    /// Samples the thread's CPU use once per window; returns whether a window has just ended.
    fn measure(&self, now_ns: u64) -> bool {
        let (started, before) = self.window.get();
        let passed = now_ns.saturating_sub(started);
        if self.always || self.priority == 0 || passed < WINDOW_NS {
            return false;
        }
        // The window of a thread that mostly sleeps lasts longer, which saves the system call.
        let awake_ns = passed.saturating_sub(self.slept_ns.get());
        if self.is_light() && awake_ns * 100 < WINDOW_NS * SHARE_MAX_PERCENT {
            return false;
        }

        let used = (self.cpu_ns)();
        self.slept_ns.set(0);
        self.window.set((now_ns, used));
        let used_more = |percent| (used - before) * 100 > passed * percent;
        self.penalty.update(|penalty| match penalty {
            _ if used_more(SHARE_MAX_PERCENT) => PENALTY_WINDOWS_MAX.min(penalty + PENALTY_WINDOWS),
            1.. if used_more(SHARE_IDLE_PERCENT) => penalty - 1,
            _ => 0,
        });
        true
    }

    fn is_light(&self) -> bool {
        self.penalty.get() == 0
    }

    /// On failure the class is unchanged: the permission granted at startup may have been revoked.
    fn put(&self, raised: bool) {
        if self.priority > 0 && self.raised.get() != raised {
            let priority = if raised { self.priority } else { 0 };
            if (self.set)(priority).is_ok() {
                self.raised.set(raised);
            }
        }
    }
}

/// The lowest real-time priority: shards need prompt wake-ups, not precedence over each other.
const LOWEST: u8 = 1;

/// The priority that the host allows the shards, or 0 for none; probed on a separate thread.
///
/// # Errors
/// `StartError::Realtime`: the host denies the required priority.
pub(super) fn granted(wanted: shards::Realtime) -> Result<u8, StartError> {
    let probe = |priority| {
        let requested = std::thread::Builder::new().spawn(move || set_class(priority))?.join();
        requested.expect("it cannot panic").map(|()| priority)
    };
    match wanted {
        shards::Realtime::Never => Ok(0),
        shards::Realtime::IfGranted => Ok(probe(LOWEST).unwrap_or(0)),
        shards::Realtime::Priority(priority) => {
            probe(priority).map_err(|source| StartError::Realtime { priority, source })
        }
    }
}

/// CPU time of this thread; a system call, unlike other clocks.
pub(super) fn thread_cpu_ns() -> u64 {
    let mut ts = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `ts` is valid for writing; every Linux has this clock, so it cannot fail.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &mut ts) };
    ts.tv_sec as u64 * 1_000_000_000 + ts.tv_nsec as u64
}

/// Puts this thread into SCHED_FIFO with that priority, or with 0 into the ordinary class.
pub(super) fn set_class(priority: u8) -> io::Result<()> {
    if !OptionalCall::SetScheduler.is_allowed() {
        return Err(io::Error::from_raw_os_error(libc::EPERM));
    }

    // Threads that this one starts are in the ordinary class.
    let class = if priority == 0 { libc::SCHED_OTHER } else { libc::SCHED_FIFO };
    let param = libc::sched_param { sched_priority: i32::from(priority) };
    // SAFETY: `param` is valid for reading; 0 is the calling thread.
    match unsafe { libc::sched_setscheduler(0, class | libc::SCHED_RESET_ON_FORK, &param) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        static REQUESTED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
        static USED: Cell<u64> = const { Cell::new(0) };
    }

    fn thread_of(priority: u8, always: bool) -> Realtime {
        let set = |priority| {
            REQUESTED.with_borrow_mut(|requested| requested.push(priority));
            Ok(())
        };
        Realtime::in_ordinary_class(priority, always, set, || USED.get())
    }

    /// Simulates a window with `percent` CPU use and a sleep at the end.
    fn window(realtime: &Realtime, end_ns: u64, percent: u64) {
        USED.set(USED.get() + WINDOW_NS * percent / 100);
        realtime.parked(end_ns - SLEEP_NS, end_ns);
    }

    #[test]
    fn a_shard_with_high_cpu_use_in_short_bursts_leaves_the_class_until_its_use_drops() {
        let realtime = thread_of(7, false);
        window(&realtime, WINDOW_NS, 20);
        assert_eq!(REQUESTED.take(), [7]);
        window(&realtime, 2 * WINDOW_NS, 60);
        assert_eq!(REQUESTED.take(), [0]);
        realtime.parked(2 * WINDOW_NS, 2 * WINDOW_NS + SLEEP_NS);
        assert!(REQUESTED.take().is_empty(), "one sleep is not enough");
        (3..3 + u64::from(PENALTY_WINDOWS)).for_each(|nth| window(&realtime, nth * WINDOW_NS, 10));
        assert_eq!(REQUESTED.take(), [7]);
        let always = thread_of(7, true);
        window(&always, WINDOW_NS, 90);
        assert_eq!(REQUESTED.take(), [7], "an explicit priority ignores CPU use");
    }

    #[test]
    fn a_shard_with_high_cpu_use_in_every_other_window_stays_out_of_the_class() {
        let realtime = thread_of(7, false);
        for nth in 1..=1_000 {
            window(&realtime, nth * WINDOW_NS, if nth % 2 == 1 { 40 } else { 15 });
        }
        assert!(REQUESTED.take().is_empty());
        assert_eq!(realtime.priority(), 0, "and so does its commit thread");
        for nth in 1..=u64::from(PENALTY_WINDOWS_MAX) {
            window(&realtime, (1_000 + nth) * WINDOW_NS, 15);
        }
        assert_eq!(REQUESTED.take(), [7], "however long that went on");
    }

    #[test]
    fn an_idle_shard_rarely_reads_its_cpu_time_and_still_leaves_the_class_under_load() {
        let realtime = thread_of(7, false);
        let awake_ns = WINDOW_NS / 1_000;
        (0..100).for_each(|nth| realtime.parked(nth * WINDOW_NS + awake_ns, (nth + 1) * WINDOW_NS));
        assert_eq!(realtime.window.get(), (0, 0));
        assert_eq!(REQUESTED.take(), [7]);

        window(&realtime, 101 * WINDOW_NS, 60);
        window(&realtime, 102 * WINDOW_NS, 60);
        assert_eq!(REQUESTED.take(), [0]);
    }

    #[test]
    fn a_starved_shard_that_cannot_sleep_enters_the_class() {
        let realtime = thread_of(7, false);
        window(&realtime, WINDOW_NS, 60);
        realtime.ran(3 * WINDOW_NS / 2);
        assert!(REQUESTED.take().is_empty(), "it was never in it");
        USED.set(USED.get() + WINDOW_NS / 100);
        realtime.ran(2 * WINDOW_NS);
        assert_eq!(REQUESTED.take(), [7], "it was starved");
        realtime.ran(2 * WINDOW_NS + BUSY_NS + 1);
        assert_eq!(REQUESTED.take(), [0], "but not for long");
    }

    #[test]
    fn a_busy_shard_leaves_the_class_once_and_is_back_after_a_sleep() {
        let realtime = thread_of(7, true);
        realtime.parked(0, SLEEP_NS);
        let busy = SLEEP_NS + BUSY_NS;
        realtime.ran(busy);
        assert_eq!(REQUESTED.take(), [7], "it may run for that long");
        realtime.parked(busy, busy + SLEEP_NS - 1);
        realtime.ran(busy + SLEEP_NS);
        assert_eq!(REQUESTED.take(), [0], "it did not sleep");
        realtime.parked(2 * busy, 2 * busy + SLEEP_NS);
        realtime.ran(2 * busy + SLEEP_NS + 1);
        assert_eq!(REQUESTED.take(), [7]);
    }

    #[test]
    fn without_a_priority_the_class_is_never_changed() {
        let realtime = thread_of(0, false);
        realtime.parked(0, SLEEP_NS);
        realtime.ran(2 * BUSY_NS);
        realtime.parked(2 * BUSY_NS, 3 * BUSY_NS);
        assert!(REQUESTED.take().is_empty());
    }

    #[test]
    fn the_priority_is_applied_if_the_host_allows_it_and_the_error_names_the_remedy_otherwise() {
        // SAFETY: plain system calls about the calling thread.
        let class = || unsafe { libc::sched_getscheduler(0) } & !libc::SCHED_RESET_ON_FORK;
        let required = granted(shards::Realtime::Priority(1));
        let if_granted = granted(shards::Realtime::IfGranted).expect("nothing is required");
        assert_eq!(class(), libc::SCHED_OTHER, "the probe does not affect the calling thread");
        assert_eq!(granted(shards::Realtime::Never).expect("nothing is requested"), 0);
        std::thread::spawn(move || match required {
            Ok(priority) => {
                assert_eq!((priority, if_granted), (1, 1));
                let _realtime = Realtime::of_this_thread(1, false).unwrap();
                assert_eq!(class(), libc::SCHED_FIFO);
                let child = std::thread::spawn(class).join().unwrap();
                assert_eq!(child, libc::SCHED_OTHER);
            }
            Err(e) => {
                assert_eq!(if_granted, 0);
                assert!(e.to_string().contains("LimitRTPRIO=1"), "{e}");
            }
        })
        .join()
        .unwrap();
    }
}
