//! Limits how fast small `memory` entries fill the WAL with padding.
//!
//! Every entry takes at least a page there. A `disk` window stays open during the previous write,
//! so the disk paces its own entries. A `memory` window closes at once, and a client on shared
//! memory can make one of nearly every record: 100,000 small records per second would write
//! 400 MB/s. Above a rate, such windows therefore stay open a little longer and collect more.

use std::time::Duration;

use limiter::TokenBucket;
use runtime::time::Instant;

/// A window with less is mostly padding.
pub(crate) const SMALL_WINDOW_BYTES: usize = 2 << 10;
/// How much longer a window stays open above the rate.
pub(crate) const PAUSE: Duration = Duration::from_micros(50);
/// 64 MB/s of pages, and one megabyte at once.
const WINDOWS_PER_SECOND: f64 = 16_000.0;
const BURST_WINDOWS: f64 = 256.0;

/// The small windows that a shard may still close at once.
pub(crate) struct PaddingBudget(TokenBucket);

impl PaddingBudget {
    pub fn new() -> PaddingBudget {
        PaddingBudget(TokenBucket::holding(BURST_WINDOWS))
    }

    /// Counts small windows that are about to close. Returns false if they should pause first.
    /// The debt is bounded, so that the pauses end soon after the load falls.
    pub fn admit(&mut self, windows: usize, now: Instant) -> bool {
        self.0.refill(WINDOWS_PER_SECOND, BURST_WINDOWS, now.since_origin());
        let has = |tokens| self.0.time_until(tokens, WINDOWS_PER_SECOND).is_zero();
        let has_credit = has(0.0);
        if has(-BURST_WINDOWS) {
            self.0.take(windows as f64);
        }
        has_credit
    }

    /// Nothing arrived in a pause. The producers wait for their acknowledgements, so further
    /// pauses would only slow them.
    pub fn forgive(&mut self) {
        *self = PaddingBudget::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The windows and the pauses of one second in which a record arrives every `interval_us`,
    /// or that long after the previous window if the producer `waits`.
    fn run(budget: &mut PaddingBudget, second: u64, interval_us: u64, waits: bool) -> (u32, u32) {
        let (mut now_us, mut windows, mut pauses) = (second * 1_000_000, 0, 0);
        while now_us < (second + 1) * 1_000_000 {
            windows += 1;
            if !budget.admit(1, Instant::from_nanos(now_us * 1_000)) {
                pauses += 1;
                now_us += PAUSE.as_micros() as u64;
                if waits {
                    budget.forgive();
                }
            }
            now_us += interval_us;
        }
        (windows, pauses)
    }

    #[test]
    fn only_a_load_above_the_rate_pauses_and_it_closes_about_as_many_windows() {
        let mut budget = PaddingBudget::new();
        assert_eq!(run(&mut budget, 0, 100, false), (10_000, 0));
        for (second, interval_us) in [(1, 40), (2, 10)] {
            let (windows, _) = run(&mut budget, second, interval_us, false);
            assert!((15_000..17_000).contains(&windows), "{windows} every {interval_us} µs");
        }
        let (_, pauses) = run(&mut budget, 3, 1_000, false);
        assert!(pauses < 20, "{pauses} pauses after the load has fallen");
    }

    #[test]
    fn a_producer_that_waits_for_each_acknowledgement_is_hardly_slowed() {
        let (windows, pauses) = run(&mut PaddingBudget::new(), 0, 10, true);
        assert!(windows > 98_000 && pauses < windows / 256, "{pauses} pauses in {windows}");
    }
}
