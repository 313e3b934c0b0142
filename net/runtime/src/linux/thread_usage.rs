//! What the kernel has counted for the calling thread, and the causes of a pause that follow from it.

use std::sync::Arc;
use std::time::Duration;

use super::run_queue_clock::RunQueueClock;
use crate::load::Load;
use crate::recorder::{self, Cause, Span, Times};

/// The cost of a page fault. The kernel does not measure it, apart from its samples of system time.
const FAULT_NS: u64 = 2_000;

/// The kernel's counters of one thread. Each method but `now_ns` makes one system call.
pub(super) trait Counters {
    fn now_ns(&self) -> u64;
    fn cpu_ns(&self) -> u64;
    fn queued_ns(&self) -> u64;
    /// Reads all but `queued_ns`. `cpu_ns` may be as old as the thread's last sleep.
    fn usage(&self) -> Usage;
    fn last_stop(&self) -> Span;
}

/// The counters of the thread that creates it.
pub(super) struct ThisThread {
    load: Arc<Load>,
    run_queue: RunQueueClock,
}

impl ThisThread {
    pub fn new() -> ThisThread {
        ThisThread { load: Load::current(), run_queue: RunQueueClock::of_this_thread() }
    }
}

impl Counters for ThisThread {
    fn now_ns(&self) -> u64 {
        super::time::now_ns()
    }

    fn cpu_ns(&self) -> u64 {
        self.load.cpu_ns()
    }

    fn queued_ns(&self) -> u64 {
        self.run_queue.read_ns()
    }

    fn usage(&self) -> Usage {
        Usage::read()
    }

    fn last_stop(&self) -> Span {
        recorder::last_stop()
    }
}

/// Totals since the thread began.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub cpu_ns: u64,
    /// The time for which the thread was ready to run; see `run_queue_clock.rs`.
    pub queued_ns: u64,
    pub system_ns: u64,
    pub faults: u64,
    pub major_faults: u64,
    pub sleeps: u64,
    pub preemptions: u64,
}

impl Usage {
    fn read() -> Usage {
        // SAFETY: an all-zero value is valid, and the call only writes to it.
        let usage = unsafe {
            let mut usage: libc::rusage = std::mem::zeroed();
            libc::getrusage(libc::RUSAGE_THREAD, &mut usage);
            usage
        };
        let ns = |time: libc::timeval| (time.tv_sec * 1_000_000 + time.tv_usec) as u64 * 1_000;
        Usage {
            cpu_ns: ns(usage.ru_utime) + ns(usage.ru_stime),
            queued_ns: 0,
            system_ns: ns(usage.ru_stime),
            faults: usage.ru_minflt as u64,
            major_faults: usage.ru_majflt as u64,
            sleeps: usage.ru_nvcsw as u64,
            preemptions: usage.ru_nivcsw as u64,
        }
    }

    /// Whether the thread has left its CPU since `before`.
    pub fn has_switched(&self, before: &Usage) -> bool {
        self.sleeps + self.preemptions > before.sleeps + before.preemptions
    }

    /// The causes of a pause that began at `before`, and overlaps a stop by `stopped`.
    pub fn explain(&self, before: &Usage, pause: Duration, stopped: Duration) -> Times {
        let grown = |counter: fn(&Usage) -> u64| counter(self).saturating_sub(counter(before));
        let (cpu_ns, faults) = (grown(|it| it.cpu_ns), grown(|it| it.faults));
        let fault_ns =
            (faults * FAULT_NS).max(faults.min(1) * grown(|it| it.system_ns)).min(cpu_ns);
        let all_if = |holds: bool| if holds { u64::MAX } else { 0 };
        let claims = [
            (Cause::PageFaults, fault_ns),
            (Cause::Cpu, cpu_ns - fault_ns),
            (Cause::OtherThreads, grown(|it| it.queued_ns).min(all_if(self.has_switched(before)))),
            (Cause::Stopped, stopped.as_nanos() as u64),
            (Cause::PageFaults, all_if(grown(|it| it.major_faults) > 0)),
            (Cause::Locks, all_if(grown(|it| it.sleeps) > 0)),
            (Cause::OtherThreads, all_if(self.queued_ns == 0 && grown(|it| it.preemptions) > 0)),
            (Cause::Host, u64::MAX),
        ];
        Times::divide(pause, claims)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_tell_the_causes_of_a_pause_apart() {
        let (zero, pause, most) = (Usage::default(), Duration::from_millis(10), 9_000_000);
        for (usage, cause) in [
            (Usage { cpu_ns: most, faults: 3, ..zero }, Cause::Cpu),
            (Usage { cpu_ns: most, faults: 4_000, ..zero }, Cause::PageFaults),
            (Usage { cpu_ns: most, system_ns: most, faults: 1, ..zero }, Cause::PageFaults),
            (Usage { major_faults: 1, sleeps: 1, ..zero }, Cause::PageFaults),
            (Usage { sleeps: 1, queued_ns: 9, ..zero }, Cause::Locks),
            (Usage { sleeps: 1, queued_ns: most, ..zero }, Cause::OtherThreads),
            (Usage { preemptions: 1, ..zero }, Cause::OtherThreads),
            (Usage { preemptions: 1, queued_ns: 9, ..zero }, Cause::Host),
            (zero, Cause::Host),
        ] {
            let times = usage.explain(&zero, pause, Duration::ZERO);
            assert_eq!((times.main_cause(), times.total()), (cause, pause));
        }
        assert_eq!(
            Usage { sleeps: 1, ..zero }.explain(&zero, pause, pause).main_cause(),
            Cause::Stopped
        );
    }
}
