//! Finds the pauses of a shard for the flight recorder, and counts and logs those that are stalls.
//!
//! A pause is a long stretch without a task switch, or a late wake-up. Its causes follow from the
//! kernel's counters before and after it. Those take system calls, so the values before it are from
//! the last wake-up, or from at most [`SAMPLE_INTERVAL_NS`] of work ago.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use limiter::LogLimiter;

use super::run_queue_clock::RunQueueClock;
use super::thread_usage::Usage;
use crate::load::{Load, STALL_MIN};
use crate::recorder::{self, Cause, Event, EventKind, Span, Times, last_stop};

const POLLING: &str = "polling";
/// The default time slice.
const PAUSE_NS_MIN: u64 = 500_000;
const SAMPLE_INTERVAL_NS: u64 = 2_000_000;
const SAMPLE_ATTEMPTS: usize = 3;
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

pub(super) struct StallDetector {
    load: Arc<Load>,
    /// When the current stretch began.
    since_ns: u64,
    /// The counters at that time. The CPU time is extrapolated.
    usage: Usage,
    /// The counters of the last sample.
    sampled: Usage,
    /// The length of the stretches since the last sample.
    unsampled_ns: u64,
    run_queue: RunQueueClock,
    limiter: StallLog,
}

impl StallDetector {
    pub fn new(load: Arc<Load>) -> StallDetector {
        StallDetector {
            load,
            since_ns: u64::MAX,
            usage: Usage::default(),
            sampled: Usage::default(),
            unsampled_ns: SAMPLE_INTERVAL_NS,
            run_queue: RunQueueClock::of_this_thread(),
            limiter: StallLog::default(),
        }
    }

    /// Begins a stretch after a sleep that was to last at most `timeout_ns`.
    pub fn resume(&mut self, now_ns: u64, timeout_ns: u64) {
        let (began_ns, before) = (std::mem::replace(&mut self.since_ns, now_ns), self.usage);
        let slept_ns = now_ns.saturating_sub(began_ns);
        if slept_ns >= EXAMINED_SLEEP_NS_MIN {
            self.sample();
            return self.examine_sleep(
                Span::from_nanos(began_ns, self.since_ns),
                timeout_ns,
                &before,
            );
        }
        // Otherwise this sleep would look like one on a lock in the next pause.
        self.usage = Usage::read();
        self.usage.queued_ns = before.queued_ns;
        if !self.usage.has_switched(&before) {
            self.usage.cpu_ns = before.cpu_ns + slept_ns;
        }
    }

    /// Records the part of a sleep in which the shard could not have woken.
    fn examine_sleep(&self, sleep: Span, timeout_ns: u64, before: &Usage) {
        let queued_ns = self.usage.queued_ns.saturating_sub(before.queued_ns);
        let (slept_ns, stopped_ns) =
            (sleep.duration().as_nanos() as u64, stopped(sleep).as_nanos() as u64);
        let late_ns = slept_ns
            .saturating_sub(timeout_ns + timeout_ns / TIMER_SLACK_DIVISOR + TIMER_ROUNDING_NS);
        let paused_ns = queued_ns.max(stopped_ns).max(late_ns).min(slept_ns);
        if paused_ns >= PAUSE_NS_MIN {
            let paused = Duration::from_nanos(paused_ns);
            let claims = [
                (Cause::OtherThreads, queued_ns),
                (Cause::Stopped, stopped_ns),
                (Cause::Cpu, self.usage.cpu_ns.saturating_sub(before.cpu_ns)),
                (Cause::Host, u64::MAX),
            ];
            record(
                "waking up",
                Span { start: sleep.end - paused, ..sleep },
                Times::divide(paused, claims),
            );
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
            let mut times = self.usage.explain(&before, stretch.duration(), stopped(stretch));
            // The kernel charges interrupts and some pauses of a hypervisor to the running thread.
            if activity == POLLING {
                times[Cause::Host] += std::mem::take(&mut times[Cause::Cpu]);
            }
            record(activity, stretch, times)
        })
    }

    /// Reads all counters, and begins the next stretch after that. The kernel often preempts a thread
    /// in these very calls, and the counters must then include that.
    fn sample(&mut self) {
        for _ in 0..SAMPLE_ATTEMPTS {
            let cpu_ns = self.load.cpu_ns();
            self.usage = Usage::read();
            self.usage.cpu_ns = cpu_ns;
            // A thread that has kept its CPU has not waited for one.
            self.usage.queued_ns = match self.usage.has_switched(&self.sampled) {
                true => self.run_queue.read_ns(),
                false => self.sampled.queued_ns,
            };
            self.sampled = self.usage;
            let began_ns = std::mem::replace(&mut self.since_ns, super::time::now_ns());
            if self.since_ns - began_ns < PAUSE_NS_MIN / 2 {
                break;
            }
        }
        self.unsampled_ns = 0;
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

/// For how much of `span`, which ends now, the process was stopped.
fn stopped(span: Span) -> Duration {
    last_stop().overlap(span)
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
mod tests {
    use super::*;

    #[test]
    fn stalls_are_logged_once_per_interval_unless_they_double() {
        let mut limiter = StallLog::default();
        assert_eq!(limiter.admit(1, 20), Some(0));
        assert_eq!([limiter.admit(2, 20), limiter.admit(3, 40)], [None, None]);
        assert_eq!(limiter.admit(4, 41), Some(2));
        assert_eq!(limiter.admit(4 + LOG_INTERVAL_NS, 11), Some(0));
    }
}
