//! Runs tests from one queue on several threads, and reports their results and times.

use super::case::Outcome;
use crate::tally::Tally;
use std::cmp::Reverse;
use std::fmt::Display;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

const SLOWEST_SHOWN: usize = 15;
/// How often a test that is still running is named, so that a log shows which one hangs.
const NOTICE_INTERVAL: Duration = Duration::from_secs(60);

struct Finished<'a, T> {
    test: &'a T,
    outcome: Outcome,
    time: Duration,
}

/// Starts the tests in their order, `workers` at a time. Prints the output of the failed ones only.
pub fn run<T: Display + Sync>(
    tests: &[T],
    workers: NonZeroUsize,
    run_test: impl Fn(&T) -> Outcome + Sync,
) -> Tally {
    println!("running {} tests, {workers} at a time", tests.len());
    let next = AtomicUsize::new(0);
    let (sender, finished) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..workers.get() {
            scope.spawn(|| {
                while let Some(test) = tests.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let _ = sender.send(run_timed(test, &run_test));
                }
            });
        }
    });
    summarize(finished.try_iter().collect())
}

fn run_timed<T: Display + Sync>(test: &T, run_test: impl Fn(&T) -> Outcome) -> Finished<'_, T> {
    let began = Instant::now();
    let outcome = thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(NOTICE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                println!("test {test} has been running for {} s", began.elapsed().as_secs());
            }
        });
        run_test(test)
    });
    let time = began.elapsed();
    match &outcome {
        Outcome::Passed => println!("test {test} ... ok, {:.1} s", time.as_secs_f64()),
        Outcome::Skipped { reason } => println!("test {test} ... skipped, {reason}"),
        // Indented, so that no line in it is taken for a result of the run.
        Outcome::Failed { output } => {
            println!("test {test} ... FAILED\n    {}", output.trim().replace('\n', "\n    "));
        }
    }
    Finished { test, outcome, time }
}

fn summarize<T: Display>(mut finished: Vec<Finished<'_, T>>) -> Tally {
    finished.sort_by_key(|it| Reverse(it.time));
    let total: Duration = finished.iter().map(|it| it.time).sum();
    println!("\nthe slowest tests, of {} s in total:", total.as_secs());
    for Finished { test, time, .. } in finished.iter().take(SLOWEST_SHOWN) {
        println!("{:7.1} s  {test}", time.as_secs_f64());
    }
    let mut tally = Tally::default();
    for Finished { test, outcome, .. } in &finished {
        match outcome {
            Outcome::Passed => tally.passed += 1,
            Outcome::Skipped { reason } => {
                tally.skipped += 1;
                println!("skipped test {test}: {reason}");
            }
            Outcome::Failed { .. } => {
                tally.failed += 1;
                println!("FAILED test {test}");
            }
        }
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Barrier, Mutex};

    #[test]
    fn workers_run_every_test_once_whatever_fails() {
        let tests: Vec<u32> = (0..20).collect();
        let (ran, both_workers) = (Mutex::new(Vec::new()), Barrier::new(2));
        let tally = run(&tests, NonZeroUsize::new(2).unwrap(), |test| {
            both_workers.wait();
            ran.lock().unwrap().push(*test);
            match test {
                0 | 7 => Outcome::Failed { output: String::new() },
                3 => Outcome::Skipped { reason: String::new() },
                _ => Outcome::Passed,
            }
        });
        assert_eq!(tally, Tally { passed: 17, failed: 2, skipped: 1 });
        let mut ran = ran.into_inner().unwrap();
        ran.sort_unstable();
        assert_eq!(ran, tests);
    }
}
