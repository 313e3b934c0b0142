//! The wall clock, for whatever deletes by time.
//!
//! Shared by all shards. In a cluster the clock counts only once a majority has confirmed it
//! (`broker/cluster/src/health/clocks.rs`). What is confirmed is its distance from the monotonic
//! clock, so a jump shows at the next reading, and not only at the next comparison.

use std::sync::atomic::{AtomicI64, Ordering};

use runtime::time::{Instant, wall_clock_ms};

/// A standalone node has nothing to compare its clock with.
const UNCHECKED: i64 = i64::MAX;
/// No clock is near this origin.
const UNCONFIRMED: i64 = i64::MIN;

/// Holds the confirmed *origin*: the wall time at which the monotonic clock read zero.
#[derive(Debug)]
pub struct CheckedClock(AtomicI64);

impl Default for CheckedClock {
    fn default() -> CheckedClock {
        CheckedClock(AtomicI64::new(UNCHECKED))
    }
}

impl CheckedClock {
    /// Clocks that differ by more disagree. It is wide, because disks fill while nothing expires.
    pub const SKEW_MS_MAX: u64 = 60_000;

    /// The origin of a wall clock that read `wall_ms` at that instant.
    pub fn origin_ms(wall_ms: i64, at: Instant) -> i64 {
        wall_ms.saturating_sub((at.as_nanos() / 1_000_000) as i64)
    }

    /// Trusts the clock as long as it keeps this origin.
    pub fn confirm(&self, origin_ms: i64) {
        self.0.store(origin_ms, Ordering::Relaxed);
    }

    /// Distrusts the clock until it is confirmed.
    pub fn distrust(&self) {
        self.0.store(UNCONFIRMED, Ordering::Relaxed);
    }

    /// The wall time, if it is trusted.
    pub fn now_ms(&self) -> Option<i64> {
        Some(wall_clock_ms()).filter(|wall_ms| self.trusts(*wall_ms, Instant::now()))
    }

    /// The time to measure ages against: the wall time if it is trusted, and otherwise the Unix
    /// epoch, at which nothing has expired.
    pub fn expiry_ms(&self) -> i64 {
        self.now_ms().unwrap_or(0)
    }

    fn trusts(&self, wall_ms: i64, at: Instant) -> bool {
        match self.0.load(Ordering::Relaxed) {
            UNCHECKED => true,
            origin_ms => Self::origin_ms(wall_ms, at).abs_diff(origin_ms) <= Self::SKEW_MS_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_confirmed_clock_is_trusted_until_it_jumps() {
        const DAY_MS: i64 = 86_400_000;
        let (clock, at) = (CheckedClock::default(), Instant::now());
        assert!(clock.trusts(DAY_MS, at));
        clock.distrust();
        assert_eq!((clock.now_ms(), clock.expiry_ms()), (None, 0));
        clock.confirm(CheckedClock::origin_ms(DAY_MS, at));
        let next_day = at + Duration::from_millis(DAY_MS as u64);
        assert_eq!([1, 2, 3].map(|day| clock.trusts(day * DAY_MS, next_day)), [false, true, false]);
    }
}
