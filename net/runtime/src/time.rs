//! The clocks and timers of a shard.

use std::fmt;
use std::future::Future;
use std::ops::{Add, AddAssign, Sub};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use crate::world;
#[cfg(simulation)]
use crate::world::time::grid_offset_ns;

/// A point on this node's monotonic clock, in nanoseconds; never compared across nodes.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The time now. About 25 ns.
    pub fn now() -> Instant {
        Instant(world::time::now_ns())
    }

    /// A time within the running task's current poll, without reading the clock. It suits expiry
    /// and rates, but not measurements: it may be earlier than a previous [`Instant::now`].
    pub fn recent() -> Instant {
        Instant(world::time::recent_ns())
    }

    /// Nanoseconds since an arbitrary origin that is fixed for the life of the process.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time since that origin.
    pub const fn since_origin(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// The inverse of [`Instant::as_nanos`].
    pub const fn from_nanos(ns: u64) -> Instant {
        Instant(ns)
    }

    /// How long ago this was; zero if it lies in the future.
    pub fn elapsed(self) -> Duration {
        Instant::now().saturating_duration_since(self)
    }

    /// Time from `earlier` to `self`; zero if `earlier` is later.
    pub const fn saturating_duration_since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    /// Saturates at the end of time, so "never" may be written as a very long duration.
    fn add(self, d: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, d: Duration) {
        *self = *self + d;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;
    fn sub(self, d: Duration) -> Instant {
        Instant(self.0.saturating_sub(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;
    fn sub(self, earlier: Instant) -> Duration {
        self.saturating_duration_since(earlier)
    }
}

/// Milliseconds since the Unix epoch by the node's wall clock, which may jump either way.
pub fn wall_clock_ms() -> i64 {
    world::time::wall_clock_ms()
}

/// Waits for `d`. Never returns early; may return late if the shard is busy.
pub async fn sleep(d: Duration) {
    sleep_until(Instant::now() + d).await;
}

/// Waits until the clock reads at least `deadline`; returns at once if it does already.
pub async fn sleep_until(deadline: Instant) {
    world::time::sleep_until(deadline.0).await;
}

/// The spacing of the instants at which the periodic tasks of a shard run.
const ROUND_GRID: Duration = Duration::from_millis(50);

/// Pauses a periodic task until its next round. All such tasks of a shard share their wake-ups,
/// which [`sleep`] would spread over time.
///
/// Rounds are `interval` apart. After a round that was late or long, the pause differs from
/// `interval` by up to half of that, and by at most 25 ms. Missed rounds are not made up for.
pub async fn next_round(interval: Duration) {
    sleep_until(round_after(Instant::now(), interval, grid_offset_ns())).await;
}

/// Differs between shards, so that those which share a CPU do not all wake at once.
#[cfg(not(simulation))]
fn grid_offset_ns() -> u64 {
    thread_local! {
        static OFFSET_NS: u64 = crate::random::below(ROUND_GRID.as_nanos() as u64);
    }
    OFFSET_NS.with(|offset_ns| *offset_ns)
}

/// The point of the grid that is nearest to `now + interval`. A short interval is its own grid.
fn round_after(now: Instant, interval: Duration, grid_offset_ns: u64) -> Instant {
    let exact = now + interval;
    let grid_ns = interval.min(ROUND_GRID).as_nanos() as u64;
    // Rounding would change the rate of any other interval.
    if grid_ns == 0 || !interval.as_nanos().is_multiple_of(u128::from(grid_ns)) {
        return exact;
    }

    let latest_ns = exact.0.saturating_add(grid_ns / 2);
    Instant(latest_ns - latest_ns.wrapping_add(grid_offset_ns) % grid_ns)
}

/// The error of a [`timeout`] that expired.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("timed out")
    }
}

impl std::error::Error for Elapsed {}

/// Runs `f` for at most `d`, then drops it. If both are ready at once, `f` wins.
pub async fn timeout<F: Future>(d: Duration, f: F) -> Result<F::Output, Elapsed> {
    let mut f = pin!(f);
    let mut limit = pin!(sleep(d));
    std::future::poll_fn(|cx| {
        if let Poll::Ready(output) = f.as_mut().poll(cx) {
            return Poll::Ready(Ok(output));
        }
        limit.as_mut().poll(cx).map(|()| Err(Elapsed))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn next_ms(now_ms: u64, interval_ms: u64) -> u64 {
        round_after(Instant(now_ms * MS), Duration::from_millis(interval_ms), 43 * MS).0 / MS
    }

    #[test]
    fn tasks_that_start_at_different_times_share_their_rounds() {
        assert_eq!([990, 1_007, 1_031].map(|now_ms| next_ms(now_ms, 100)), [1_107; 3]);
        assert_eq!([10, 50, 250].map(|interval| next_ms(1_008, interval)), [1_017, 1_057, 1_257]);
    }

    #[test]
    fn a_late_round_is_followed_by_at_least_half_an_interval() {
        assert_eq!([1_031, 1_032, 1_056].map(|now_ms| next_ms(now_ms, 50)), [1_057, 1_107, 1_107]);
    }

    #[test]
    fn an_interval_that_does_not_fit_the_grid_is_kept() {
        assert_eq!([0, 70].map(|interval| next_ms(1_001, interval)), [1_001, 1_071]);
        assert!(round_after(Instant(MS), Duration::MAX, 0) > Instant(u64::MAX / 2));
    }
}
