//! Runs tests from one queue on several threads, and reports their results and times.

use super::case::Outcome;
use crate::tally::Tally;
use std::cmp::Reverse;
use std::fmt::Display;
use std::num::NonZeroUsize;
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
    cpu_time: Duration,
}

/// Starts the tests in their order, each as soon as `slots_of` it are free among the `slots`.
/// Prints the output of the failed ones only.
pub fn run<T: Display + Sync>(
    tests: &[T],
    slots: NonZeroUsize,
    slots_of: impl Fn(&T) -> usize,
    run_test: impl Fn(&T) -> (Outcome, Duration) + Sync,
) -> Tally {
    println!("running {} tests, up to {slots} at a time", tests.len());
    let (release, released) = mpsc::channel();
    let (sender, finished) = mpsc::channel();
    thread::scope(|scope| {
        let mut free = slots.get();
        for test in tests {
            let count = slots_of(test).min(slots.get());
            while free < count {
                free += released.recv().expect("this function holds a sender");
            }
            free -= count;
            let taken = TakenSlots { count, release: &release };
            scope.spawn(|| {
                let _taken = taken;
                let _ = sender.send(run_timed(test, &run_test));
            });
        }
    });
    summarize(finished.try_iter().collect())
}

/// Released on drop, so that the queue also ends after a panic, such as that of a closed output.
struct TakenSlots<'a> {
    count: usize,
    release: &'a mpsc::Sender<usize>,
}

impl Drop for TakenSlots<'_> {
    fn drop(&mut self) {
        let _ = self.release.send(self.count);
    }
}

fn run_timed<T: Display + Sync>(
    test: &T,
    run_test: impl Fn(&T) -> (Outcome, Duration),
) -> Finished<'_, T> {
    let began = Instant::now();
    let (outcome, cpu_time) = thread::scope(|scope| {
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
        Outcome::Passed => {
            let (time, cpu_time) = (time.as_secs_f64(), cpu_time.as_secs_f64());
            println!("test {test} ... ok, {time:.1} s, {cpu_time:.1} s CPU");
        }
        Outcome::Skipped { reason } => println!("test {test} ... skipped, {reason}"),
        // Indented, so that no line in it is taken for a result of the run.
        Outcome::Failed { output } => {
            println!("test {test} ... FAILED\n    {}", output.trim().replace('\n', "\n    "));
        }
    }
    Finished { test, outcome, time, cpu_time }
}

fn summarize<T: Display>(mut finished: Vec<Finished<'_, T>>) -> Tally {
    finished.sort_by_key(|it| Reverse(it.time));
    let total: Duration = finished.iter().map(|it| it.time).sum();
    let cpu: Duration = finished.iter().map(|it| it.cpu_time).sum();
    println!("\nthe slowest tests, of {} s and {} s CPU in total:", total.as_secs(), cpu.as_secs());
    // The gate's report repeats these lines.
    for Finished { test, time, cpu_time, .. } in finished.iter().take(SLOWEST_SHOWN) {
        println!("{:7.1} s {:6.1} s CPU  {test}", time.as_secs_f64(), cpu_time.as_secs_f64());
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
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use std::sync::{Barrier, Mutex};

    #[test]
    fn workers_run_every_test_once_whatever_fails() {
        let tests: Vec<u32> = (0..20).collect();
        let (ran, both_workers) = (Mutex::new(Vec::new()), Barrier::new(2));
        let tally = run(
            &tests,
            NonZeroUsize::new(2).unwrap(),
            |_| 1,
            |test| {
                both_workers.wait();
                ran.lock().unwrap().push(*test);
                let outcome = match test {
                    0 | 7 => Outcome::Failed { output: String::new() },
                    3 => Outcome::Skipped { reason: String::new() },
                    _ => Outcome::Passed,
                };
                (outcome, Duration::ZERO)
            },
        );
        assert_eq!(tally, Tally { passed: 17, failed: 2, skipped: 1 });
        let mut ran = ran.into_inner().unwrap();
        ran.sort_unstable();
        assert_eq!(ran, tests);
    }

    #[test]
    fn running_tests_fill_the_slots_and_never_exceed_them() {
        // Each test is its number of slots, and waits for the others that fit beside it.
        let tests = [1, 1, 1, 1, 2, 2, 4, 2, 2].repeat(20);
        let all_that_fit = [4, 2, 1].map(Barrier::new);
        let (used, used_max) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let run_test = |&slots: &usize| {
            used_max.fetch_max(used.fetch_add(slots, SeqCst) + slots, SeqCst);
            all_that_fit[slots / 2].wait();
            used.fetch_sub(slots, SeqCst);
            (Outcome::Passed, Duration::ZERO)
        };
        let tally = run(&tests, NonZeroUsize::new(4).unwrap(), |slots| *slots, run_test);
        assert_eq!((tally.passed, used_max.into_inner()), (180, 4));
    }
}
