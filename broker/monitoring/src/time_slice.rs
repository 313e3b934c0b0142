//! Splits a long loop into slices, between which the shard serves requests.
//!
//! `yield_if_needed` yields whenever input is waiting. On a saturated shard a loop would then make
//! one step per round of all tasks, and a scrape would time out when it is needed most.

use std::time::Duration;

use runtime::task::yield_now;
use runtime::time::Instant;

const SLICE: Duration = Duration::from_micros(250);

/// The time since a task last yielded.
pub(crate) struct TimeSlice(Instant);

impl TimeSlice {
    pub(crate) fn begin() -> TimeSlice {
        TimeSlice(Instant::now())
    }

    /// Yields if the slice is used up.
    pub(crate) async fn step(&mut self) {
        if self.0.elapsed() >= SLICE {
            yield_now().await;
            self.0 = Instant::now();
        }
    }
}
