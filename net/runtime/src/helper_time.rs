//! Attributes the CPU time of helper threads to the futures that await their results.
//!
//! A job's time is added to its shard's total in the poll that receives its result, so the growth
//! of the total during a poll belongs to the polled future. Simulated jobs take no time.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::time::Duration;

thread_local! {
    static TOTAL: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The time of all jobs whose results this shard has received.
pub fn total() -> Duration {
    TOTAL.get()
}

/// Attributes `time` to the future that is being polled.
pub fn add(time: Duration) {
    TOTAL.set(TOTAL.get() + time);
}

/// Runs `future`, and also returns the time of its jobs.
pub fn measure<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = (F::Output, Duration)> {
    let mut time = Duration::ZERO;
    poll_fn(move |cx| {
        let before = total();
        let polled = future.as_mut().poll(cx);
        time += total() - before;
        polled.map(|output| (output, time))
    })
}
