//! Finds the pauses of a shard for the flight recorder, and counts and logs those that are stalls.
//!
//! A pause is a long stretch without a task switch, or a late wake-up. Its causes follow from the
//! kernel's counters before and after it. Those take system calls, so the values before it are
//! extrapolated: over at most [`SAMPLE_INTERVAL_NS`] of work, which counts as CPU time, and at most
//! [`UNSAMPLED_SLEEPS_MAX`] sleeps of the executor.
//!
//! | a sleep ends | system calls |
//! |---|---|
//! | within [`EXAMINED_SLEEP_NS_MIN`], or punctually by its timer | none, until the timers' delays add up |
//! | by an event | one for the wait for a CPU; none on an idle shard |
//! | late, by a signal, or by an event after [`STOP_CHECK_NS_MIN`] | all counters, and the stops |

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use limiter::LogLimiter;

use super::commit_thread::HAS_WRITTEN_INLINE;
use super::reactor::WaitEnd;
use super::thread_usage::{Counters, Usage};
use crate::load::{Load, STALL_MIN};
use crate::recorder::{self, Cause, Event, EventKind, Span, Times};
use crate::time::Instant;

const POLLING: &str = "polling";
/// The default time slice.
const PAUSE_NS_MIN: u64 = 500_000;
const SAMPLE_INTERVAL_NS: u64 = 2_000_000;
const SAMPLE_ATTEMPTS: usize = 3;
/// Each sleep takes some microseconds of CPU time, which must not add up to a pause.
const UNSAMPLED_SLEEPS_MAX: u32 = 16;
/// A shorter wait may have ended before the thread left its CPU.
const SLEEP_NS_MIN: u64 = 20_000;
/// A stop interrupts the wait, unless an event has just ended that. Such a stop is found from this
/// length on.
const STOP_CHECK_NS_MIN: u64 = 50_000_000;
/// A shorter sleep is not examined, so that a busy shard does not pay for that with each request.
const EXAMINED_SLEEP_NS_MIN: u64 = 2_000_000;
/// epoll may round a timeout up by this much.
const TIMER_ROUNDING_NS: u64 = 1_000_000;
/// It may also add this fraction of the timeout.
const TIMER_SLACK_DIVISOR: u64 = 1_000;
/// Within this time after a logged stall, only one of more than twice its length is logged.
const LOG_INTERVAL_NS: u64 = 10_000_000_000;
/// A stall of this length is a warning even if the host caused it. Shorter ones are common on
/// shared hosts, and are only counted.
const WARNING_MIN: Duration = Duration::from_millis(250);

pub(super) struct StallDetector<C> {
    load: Arc<Load>,
    counters: C,
    /// When the current stretch began.
    since_ns: u64,
    /// The counters at that time. The CPU time and the sleeps are extrapolated.
    usage: Usage,
    /// The counters of the last sample.
    sampled: Usage,
    /// The length of the stretches since the last sample.
    unsampled_ns: u64,
    /// The sleeps that `usage` extrapolates.
    unsampled_sleeps: u32,
    /// The sleeps since `usage.queued_ns` was read.
    unqueried_sleeps: u32,
    /// By how much the timers of those sleeps were late.
    late_timers_ns: u64,
    /// Those sleeps may hide a wait for a CPU: one was long and ended by an event, or the timers were
    /// late by half a pause.
    has_unexamined_sleep: bool,
    limiter: StallLog,
}

impl<C: Counters> StallDetector<C> {
    pub fn new(load: Arc<Load>, counters: C) -> StallDetector<C> {
        StallDetector {
            load,
            counters,
            since_ns: u64::MAX,
            usage: Usage::default(),
            sampled: Usage::default(),
            unsampled_ns: SAMPLE_INTERVAL_NS,
            unsampled_sleeps: 0,
            unqueried_sleeps: 0,
            late_timers_ns: 0,
            has_unexamined_sleep: false,
            limiter: StallLog::default(),
        }
    }

    /// Returns when the sleep begins. A shard that is no longer idle first drops the delays of its
    /// earlier wake-ups, for which no record has waited.
    pub fn prepare_sleep(&mut self) -> u64 {
        if self.has_unexamined_sleep && !self.is_idle() {
            self.read_undisturbed(Self::read_run_queue);
        }
        self.since_ns
    }

    /// Begins a stretch after a sleep that was to last at most `timeout_ns`.
    pub fn resume(&mut self, now_ns: u64, timeout_ns: u64, end: WaitEnd) {
        let began_ns = std::mem::replace(&mut self.since_ns, now_ns);
        let slept_ns = now_ns.saturating_sub(began_ns);
        let is_long = slept_ns >= EXAMINED_SLEEP_NS_MIN;
        let is_suspect = match end {
            WaitEnd::Pending | WaitEnd::Interrupted => true,
            WaitEnd::Event => slept_ns >= STOP_CHECK_NS_MIN.min(timeout_ns + PAUSE_NS_MIN),
            WaitEnd::Timeout => slept_ns >= timeout_ns + PAUSE_NS_MIN,
        };
        if is_long && is_suspect {
            return self.examine_sleep(began_ns, timeout_ns, end);
        }

        self.count_wait(slept_ns, end);
        self.late_timers_ns += slept_ns.saturating_sub(timeout_ns);

        let may_hide_delay = is_long && end == WaitEnd::Event;
        if may_hide_delay && !self.is_idle() {
            self.examine_wake_up(began_ns);
        } else if self.unqueried_sleeps >= UNSAMPLED_SLEEPS_MAX {
            self.read_undisturbed(Self::read_run_queue);
        } else {
            self.has_unexamined_sleep |= may_hide_delay || self.late_timers_ns >= PAUSE_NS_MIN / 2;
        }
    }

    fn is_idle(&self) -> bool {
        recorder::is_idle(Instant::from_nanos(self.since_ns))
    }

    /// Adds a wait to `usage`. Otherwise it would look like a sleep on a lock in the next pause.
    fn count_wait(&mut self, waited_ns: u64, end: WaitEnd) {
        let is_short = waited_ns < SLEEP_NS_MIN;
        if is_short && end == WaitEnd::Pending && !HAS_WRITTEN_INLINE.get() {
            self.usage.cpu_ns += waited_ns;
            return;
        }

        self.usage.sleeps += 1;
        self.unsampled_sleeps += 1;
        self.unqueried_sleeps += 1;
        let has_slept = !is_short && matches!(end, WaitEnd::Event | WaitEnd::Timeout);
        if has_slept && !HAS_WRITTEN_INLINE.get() && self.unsampled_sleeps < UNSAMPLED_SLEEPS_MAX {
            return;
        }

        let extrapolated = self.usage;
        self.read_usage();
        if !has_slept {
            self.usage.cpu_ns = self.usage.cpu_ns.max(extrapolated.cpu_ns);
        }
    }

    /// Records the wait for a CPU at the end of the sleep that began at `began_ns`.
    fn examine_wake_up(&mut self, began_ns: u64) {
        let before_ns = self.usage.queued_ns;
        self.read_undisturbed(Self::read_run_queue);

        let queued_ns = self.usage.queued_ns.saturating_sub(before_ns);
        let paused_ns = queued_ns.min(self.since_ns - began_ns);
        self.record_wake_up(paused_ns, &[(Cause::OtherThreads, paused_ns)]);
    }

    /// Records the part of a sleep in which the shard could not have woken.
    #[cold]
    fn examine_sleep(&mut self, began_ns: u64, timeout_ns: u64, end: WaitEnd) {
        let before = self.usage;
        let is_delay_bounded = self.has_unexamined_sleep || end == WaitEnd::Timeout;
        self.sample();

        let slept_ns = self.since_ns - began_ns;
        let overdue_ns = slept_ns.saturating_sub(timeout_ns);
        let late_ns =
            overdue_ns.saturating_sub(timeout_ns / TIMER_SLACK_DIVISOR + TIMER_ROUNDING_NS);
        let stopped_ns = self.stopped_since(began_ns).as_nanos() as u64;
        let mut queued_ns = self.usage.queued_ns.saturating_sub(before.queued_ns);
        if is_delay_bounded {
            // The rest belongs to earlier wake-ups.
            queued_ns = queued_ns.min(overdue_ns);
        }

        let claims = [
            (Cause::OtherThreads, queued_ns),
            (Cause::Stopped, stopped_ns),
            (Cause::Cpu, self.usage.cpu_ns.saturating_sub(before.cpu_ns)),
            (Cause::Host, u64::MAX),
        ];
        self.record_wake_up(queued_ns.max(stopped_ns).max(late_ns).min(slept_ns), &claims);
    }

    fn record_wake_up(&self, paused_ns: u64, claims: &[(Cause, u64)]) {
        if paused_ns >= PAUSE_NS_MIN {
            let span = Span::from_nanos(self.since_ns - paused_ns, self.since_ns);
            record("waking up", span, Times::divide(span.duration(), claims.iter().copied()));
        }
    }

    /// Ends a round of polling that found nothing. The sample is taken early here, so that the
    /// request which ends the polling does not wait for it.
    pub fn spun_until(&mut self, now_ns: u64) {
        self.advance(now_ns, POLLING, SAMPLE_INTERVAL_NS / 2);
    }

    /// Ends the stretch in which `activity` ran, and returns when the next begins.
    pub fn end_stretch(&mut self, now_ns: u64, activity: &'static str) -> u64 {
        if let Some(pause) = self.advance(now_ns, activity, SAMPLE_INTERVAL_NS)
            && pause.span.duration() > STALL_MIN
        {
            self.report(&pause);
        }
        self.since_ns
    }

    /// Returns the stretch that ends now, if it was a pause.
    #[inline]
    fn advance(&mut self, now_ns: u64, activity: &'static str, interval_ns: u64) -> Option<Event> {
        let held_ns = now_ns.saturating_sub(std::mem::replace(&mut self.since_ns, now_ns));
        self.unsampled_ns += held_ns;
        if held_ns < PAUSE_NS_MIN && self.unsampled_ns < interval_ns {
            self.usage.cpu_ns += held_ns;
            return None;
        }
        self.examine_stretch(now_ns - held_ns, activity)
    }

    #[cold]
    fn examine_stretch(&mut self, began_ns: u64, activity: &'static str) -> Option<Event> {
        let before = self.usage;
        self.sample();
        (self.since_ns - began_ns >= PAUSE_NS_MIN).then(|| {
            let stretch = Span::from_nanos(began_ns, self.since_ns);
            let stopped = self.stopped_since(began_ns);
            let mut times = self.usage.explain(&before, stretch.duration(), stopped);
            // The kernel charges interrupts and some pauses of a hypervisor to the running thread.
            if activity == POLLING {
                times[Cause::Host] += std::mem::take(&mut times[Cause::Cpu]);
            }
            record(activity, stretch, times)
        })
    }

    /// For how long the process was stopped between `began_ns` and the current stretch.
    fn stopped_since(&self, began_ns: u64) -> Duration {
        self.counters.last_stop().overlap(Span::from_nanos(began_ns, self.since_ns))
    }

    /// Reads all counters.
    fn sample(&mut self) {
        self.read_undisturbed(|it| {
            let cpu_ns = it.counters.cpu_ns();
            it.read_usage();
            it.usage.cpu_ns = cpu_ns;
            // A thread that has kept its CPU has not waited for one.
            if it.usage.has_switched(&it.sampled) {
                it.read_run_queue();
            }
            it.sampled = it.usage;
        });
        self.unsampled_ns = 0;
    }

    /// Runs `read`, and begins the next stretch after that. The kernel often preempts a thread in
    /// these very calls, and the counters must then include that.
    fn read_undisturbed(&mut self, read: impl Fn(&mut Self)) {
        for _ in 0..SAMPLE_ATTEMPTS {
            read(self);
            let began_ns = std::mem::replace(&mut self.since_ns, self.counters.now_ns());
            if self.since_ns - began_ns < PAUSE_NS_MIN / 2 {
                break;
            }
        }
    }

    fn read_usage(&mut self) {
        self.usage = Usage { queued_ns: self.usage.queued_ns, ..self.counters.usage() };
        self.unsampled_sleeps = 0;
        HAS_WRITTEN_INLINE.set(false);
    }

    fn read_run_queue(&mut self) {
        self.usage.queued_ns = self.counters.queued_ns();
        self.unqueried_sleeps = 0;
        self.late_timers_ns = 0;
        self.has_unexamined_sleep = false;
    }

    #[cold]
    fn report(&mut self, pause: &Event) {
        let (held, now_ns) = (pause.span.duration(), pause.span.end.as_nanos());
        let held_ns = held.as_nanos() as u64;
        self.load.stalls.fetch_add(1, Ordering::Relaxed);
        self.load.stalled_ns.fetch_add(held_ns, Ordering::Relaxed);
        let cpu = Duration::from_nanos(pause.times[Cause::Cpu] + pause.times[Cause::PageFaults]);
        let (held_ms, cpu_ms) = (held.as_millis() as u64, cpu.as_millis() as u64);
        let (thread, activity) = (std::thread::current(), pause.name());
        let (shard, cause) = (thread.name().unwrap_or_default(), pause.times.main_cause().name());
        let is_notable = held >= WARNING_MIN || cpu >= STALL_MIN;
        match is_notable.then(|| self.limiter.admit(now_ns, held_ns)).flatten() {
            None => tracing::debug!(
                target: "runtime::stalls", shard, activity, held_ms, cpu_ms, cause, "shard stalled"
            ),
            Some(suppressed) => tracing::warn!(
                target: "runtime::stalls", shard, activity, held_ms, cpu_ms, cause, suppressed,
                "shard stalled"
            ),
        }
    }
}

fn record(activity: &'static str, span: Span, times: Times) -> Event {
    recorder::record(Event { kind: EventKind::Pause, activity, span, bytes: 0, times })
}

/// Rate-limits the log of stalls, without letting a short stall hide a much longer one.
#[derive(Default)]
struct StallLog {
    lines: LogLimiter,
    logged_held_ns: u64,
}

impl StallLog {
    /// If the stall is to be logged, returns the number suppressed since the previous line.
    fn admit(&mut self, now_ns: u64, held_ns: u64) -> Option<u64> {
        if held_ns > 2 * self.logged_held_ns {
            self.lines.end_window();
        }
        let (interval, now) = (Duration::from_nanos(LOG_INTERVAL_NS), Duration::from_nanos(now_ns));
        self.lines.admit(1, interval, now).inspect(|_| self.logged_held_ns = held_ns)
    }
}

#[cfg(test)]
mod tests;
