//! The detector's system calls and the causes that it names, on a thread whose counters are scripted.

use std::cell::Cell;

use super::*;
use crate::recorder::Timer;

const US: u64 = 1_000;
const MS: u64 = 1_000_000;
const TIMEOUT_NS: u64 = 50 * MS;
/// What a sleep costs on a healthy host.
const SLEEP_CPU_NS: u64 = 5 * US;
const SLEEP_QUEUED_NS: u64 = 10 * US;

struct Script {
    now_ns: u64,
    usage: Usage,
    stop: Span,
    system_calls: Cell<u32>,
}

impl Script {
    fn call<T>(&self, result: T) -> T {
        self.system_calls.update(|calls| calls + 1);
        result
    }
}

impl Counters for Script {
    fn now_ns(&self) -> u64 {
        self.now_ns
    }

    fn cpu_ns(&self) -> u64 {
        self.call(self.usage.cpu_ns)
    }

    fn queued_ns(&self) -> u64 {
        self.call(self.usage.queued_ns)
    }

    fn usage(&self) -> Usage {
        self.call(Usage { queued_ns: 0, ..self.usage })
    }

    fn last_stop(&self) -> Span {
        self.call(self.stop)
    }
}

struct Shard(StallDetector<Script>);

impl Shard {
    /// Begins at the real time, which a write reads. Each test has its own thread and recorder.
    fn idle() -> Shard {
        let script = Script {
            now_ns: Instant::now().as_nanos(),
            usage: Usage { queued_ns: 1, preemptions: 1, ..Usage::default() },
            stop: Span::from_nanos(0, 0),
            system_calls: Cell::new(0),
        };
        let mut shard = Shard(StallDetector::new(Arc::default(), script));
        shard.run(0, |_| ());
        shard.0.counters.system_calls.take();
        shard
    }

    fn writing() -> Shard {
        let shard = Shard::idle();
        let _write = Timer::drive("write");
        shard
    }

    /// Runs a task for `ns`, in which the kernel counts what `count` adds.
    fn run(&mut self, ns: u64, count: impl FnOnce(&mut Usage)) {
        let script = &mut self.0.counters;
        script.now_ns += ns;
        count(&mut script.usage);
        self.0.end_stretch(self.0.counters.now_ns, "task");
    }

    /// Sleeps for `ns`, of which `queued_ns` are a wait for the CPU, and then works briefly.
    fn sleep(&mut self, ns: u64, queued_ns: u64, end: WaitEnd) {
        self.0.prepare_sleep();
        let script = &mut self.0.counters;
        script.now_ns += ns;
        script.usage.sleeps += 1;
        script.usage.cpu_ns += SLEEP_CPU_NS;
        script.usage.queued_ns += queued_ns;
        self.0.resume(self.0.counters.now_ns, TIMEOUT_NS, end);

        self.run(10 * US, |usage| usage.cpu_ns += 10 * US);
    }

    /// The main cause and the milliseconds of each recorded pause.
    fn pauses(&self) -> Vec<(Cause, u128)> {
        let events = recorder::excerpt(Span::from_nanos(0, u64::MAX), None, 100).events;
        events.iter().map(|it| (it.times.main_cause(), it.span.duration().as_millis())).collect()
    }
}

fn on_new_thread<T: Send>(test: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(test).join().unwrap())
}

#[test]
fn a_sleep_takes_a_fraction_of_a_system_call_unless_a_record_may_have_waited_for_its_end() {
    let calls_of_160 = |start: fn() -> Shard, ns, end| {
        on_new_thread(|| {
            let mut shard = start();
            (0..160).for_each(|_| shard.sleep(ns, SLEEP_QUEUED_NS, end));
            assert_eq!(shard.pauses(), []);
            shard.0.counters.system_calls.get()
        })
    };

    assert_eq!(calls_of_160(Shard::idle, TIMEOUT_NS + 60 * US, WaitEnd::Timeout), 20);
    assert_eq!(calls_of_160(Shard::idle, 20 * MS, WaitEnd::Event), 20);
    assert_eq!(calls_of_160(Shard::writing, TIMEOUT_NS + 60 * US, WaitEnd::Timeout), 41);
    assert_eq!(calls_of_160(Shard::writing, 300 * US, WaitEnd::Event), 20);
    assert_eq!(calls_of_160(Shard::writing, 3 * MS, WaitEnd::Event), 170);
}

#[test]
fn the_small_delays_of_many_timers_do_not_add_up_to_a_pause() {
    on_new_thread(|| {
        let mut shard = Shard::writing();
        for _ in 0..10 {
            shard.sleep(TIMEOUT_NS + 100 * US, 100 * US, WaitEnd::Timeout);
        }
        shard.sleep(3 * MS, 0, WaitEnd::Event);
        assert_eq!(shard.pauses(), []);
    });
}

#[test]
fn a_pause_has_its_own_cause_after_any_number_of_sleeps() {
    let count = |cause, usage: &mut Usage| match cause {
        Cause::Cpu => usage.cpu_ns += MS,
        Cause::Locks => usage.sleeps += 1,
        Cause::OtherThreads => {
            usage.preemptions += 1;
            usage.queued_ns += MS;
        }
        _ => {}
    };

    for cause in [Cause::Cpu, Cause::Locks, Cause::OtherThreads, Cause::Host] {
        for sleeps in 0..=2 * UNSAMPLED_SLEEPS_MAX {
            on_new_thread(|| {
                let mut shard = Shard::idle();
                (0..sleeps).for_each(|_| shard.sleep(3 * MS, SLEEP_QUEUED_NS, WaitEnd::Event));
                shard.run(MS, |usage| count(cause, usage));
                assert_eq!(shard.pauses(), [(cause, 1)], "after {sleeps} sleeps");
            });
        }
    }
}

#[test]
fn a_write_of_the_shard_itself_is_no_lock_in_a_later_pause() {
    let mut shard = Shard::writing();
    HAS_WRITTEN_INLINE.set(true);
    shard.run(200 * US, |usage| usage.sleeps += 2);
    shard.sleep(300 * US, 0, WaitEnd::Event);

    shard.run(MS, |_| ());
    assert_eq!(shard.pauses(), [(Cause::Host, 1)]);
}

#[test]
fn a_write_is_blamed_only_for_the_delay_of_its_own_wake_up() {
    let mut shard = Shard::idle();
    shard.sleep(20 * MS, 8 * MS, WaitEnd::Event);

    let _write = Timer::drive("write");
    shard.sleep(10 * MS, 3 * MS, WaitEnd::Event);
    assert_eq!(shard.pauses(), [(Cause::OtherThreads, 3)]);
}

#[test]
fn an_idle_shard_names_the_cause_of_a_late_timer() {
    let pauses = |queued_ns| {
        on_new_thread(|| {
            let mut shard = Shard::idle();
            shard.sleep(TIMEOUT_NS + 6 * MS, queued_ns, WaitEnd::Timeout);
            shard.pauses()
        })
    };

    assert_eq!(pauses(6 * MS), [(Cause::OtherThreads, 6)]);
    assert_eq!(pauses(0), [(Cause::Host, 4)]);
}

#[test]
fn an_idle_shard_finds_a_stop_that_interrupts_its_sleep_or_is_long() {
    for (ms, end) in [(5, WaitEnd::Interrupted), (50, WaitEnd::Event)] {
        on_new_thread(|| {
            let mut shard = Shard::idle();
            let script = &mut shard.0.counters;
            script.stop = Span::from_nanos(script.now_ns, script.now_ns + ms * MS);
            shard.sleep(ms * MS, 0, end);
            assert_eq!(shard.pauses(), [(Cause::Stopped, u128::from(ms))]);
        });
    }
}

#[test]
fn stalls_are_logged_once_per_interval_unless_they_double() {
    let mut limiter = StallLog::default();
    assert_eq!(limiter.admit(1, 20), Some(0));
    assert_eq!([limiter.admit(2, 20), limiter.admit(3, 40)], [None, None]);
    assert_eq!(limiter.admit(4, 41), Some(2));
    assert_eq!(limiter.admit(4 + LOG_INTERVAL_NS, 11), Some(0));
}
