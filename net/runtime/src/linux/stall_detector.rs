//! Counts and logs the stretches in which a shard runs one task for longer than [`STALL_MIN`].
//!
//! A stall is measured on the monotonic clock, so it includes the time for which the host ran
//! something else. The log line also has the thread's CPU time, which tells the two apart. That
//! clock needs a system call, so it is read only once per [`CPU_SAMPLE_INTERVAL_NS`] of work.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use limiter::LogLimiter;

use crate::load::{Load, STALL_MIN};

const CPU_SAMPLE_INTERVAL_NS: u64 = 2_000_000;
/// Within this time after a logged stall, only one of more than twice its length is logged.
const LOG_INTERVAL_NS: u64 = 10_000_000_000;
/// A stall of this length is a warning even if the host caused it. Shorter ones are common on
/// shared hosts, and are only counted.
const WARNING_MIN: Duration = Duration::from_millis(250);

pub(super) struct StallDetector {
    load: Arc<Load>,
    /// When the current stretch began.
    since_ns: u64,
    /// The thread's CPU time at the last sample, and the length of the stretches since then.
    cpu_sample_ns: u64,
    unsampled_ns: u64,
    limiter: StallLog,
}

impl StallDetector {
    pub fn new(load: Arc<Load>) -> StallDetector {
        let limiter = StallLog::default();
        StallDetector { load, since_ns: u64::MAX, cpu_sample_ns: 0, unsampled_ns: 0, limiter }
    }

    /// Begins a stretch after a sleep.
    pub fn resume(&mut self, now_ns: u64) {
        self.since_ns = now_ns;
    }

    /// Begins a stretch after a round of polling that found nothing. The CPU clock is read early
    /// here, so that the request which ends the polling does not wait for that system call.
    pub fn spun_until(&mut self, now_ns: u64) {
        self.unsampled_ns += now_ns.saturating_sub(std::mem::replace(&mut self.since_ns, now_ns));
        if self.unsampled_ns >= CPU_SAMPLE_INTERVAL_NS / 2 {
            (self.cpu_sample_ns, self.unsampled_ns) = (self.load.cpu_ns(), 0);
        }
    }

    /// Ends the stretch in which `activity` ran, and begins the next.
    pub fn end_stretch(&mut self, now_ns: u64, activity: &'static str) {
        let held_ns = now_ns.saturating_sub(std::mem::replace(&mut self.since_ns, now_ns));
        if self.unsampled_ns + held_ns < CPU_SAMPLE_INTERVAL_NS {
            self.unsampled_ns += held_ns;
            return;
        }
        let before_ns = self.cpu_sample_ns + std::mem::take(&mut self.unsampled_ns);
        self.cpu_sample_ns = self.load.cpu_ns();
        if Duration::from_nanos(held_ns) > STALL_MIN {
            let cpu_ns = self.cpu_sample_ns.saturating_sub(before_ns).min(held_ns);
            self.report(now_ns, held_ns, Duration::from_nanos(cpu_ns), activity);
        }
    }

    #[cold]
    fn report(&mut self, now_ns: u64, held_ns: u64, cpu: Duration, activity: &str) {
        self.load.stalls.fetch_add(1, Ordering::Relaxed);
        self.load.stalled_ns.fetch_add(held_ns, Ordering::Relaxed);
        let held = Duration::from_nanos(held_ns);
        let (held_ms, cpu_ms) = (held.as_millis() as u64, cpu.as_millis() as u64);
        let (thread, activity) = (std::thread::current(), short_name(activity));
        let shard = thread.name().unwrap_or_default();
        let is_notable = held >= WARNING_MIN || cpu >= STALL_MIN;
        match is_notable.then(|| self.limiter.admit(now_ns, held_ns)).flatten() {
            None => tracing::debug!(
                target: "runtime::stalls", shard, activity, held_ms, cpu_ms, "shard stalled"
            ),
            Some(suppressed) => tracing::warn!(
                target: "runtime::stalls", shard, activity, held_ms, cpu_ms, suppressed,
                "shard stalled"
            ),
        }
    }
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

/// The type name of a future without its type arguments and closure markers.
fn short_name(name: &str) -> String {
    let mut depth = 0usize;
    let is_kept = |c: &char| {
        let was_outside = depth == 0;
        depth = (depth + usize::from(*c == '<')).saturating_sub(usize::from(*c == '>'));
        was_outside && depth == 0
    };
    let short: String = name.chars().filter(is_kept).collect();
    let short = short.replace("::{{closure}}", "").replace("::::", "::");
    // The name of a trait method begins with its type, in angle brackets.
    if short.starts_with("::") { name.replace("::{{closure}}", "") } else { short }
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

    #[test]
    fn a_task_is_named_after_its_function() {
        let name = "server::Connection<api::Service, a::B<c::D>>::serve::{{closure}}";
        assert_eq!(short_name(name), "server::Connection::serve");
        assert_eq!(short_name("Metadata"), "Metadata");
    }
}
