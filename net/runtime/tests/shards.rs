//! Guarantees of shards and their mailboxes on real threads.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use runtime::shards::{self, Context, Options, Pinning, ShardId};
use runtime::task::{Class, spawn};

fn options(count: usize) -> Options {
    Options { count, ..Options::default() }
}

#[test]
fn messages_of_each_pair_arrive_in_order_and_none_is_lost() {
    const EACH: u64 = 100_000;
    const SHARDS: usize = 3;
    shards::run(options(SHARDS), |cx: Context<u64>| async move {
        let out = cx.mailbox.clone();
        let sender = spawn(Class::Latency, async move {
            for n in 0..EACH {
                for to in 0..SHARDS {
                    out.send(ShardId(to as u16), n);
                }
                // Bursts of different lengths, so that receivers park and wake at every point.
                if n % (1 + runtime::random::below(97)) == 0 {
                    runtime::task::yield_now().await;
                }
            }
        });
        let mut next = [0; SHARDS];
        while next.iter().any(|&n| n < EACH) {
            let (from, n) = cx.mailbox.recv().await;
            assert_eq!(n, next[from.index()], "from {from}");
            next[from.index()] += 1;
        }
        sender.await;
        assert!(cx.mailbox.try_recv().is_none());
    })
    .unwrap();
}

#[test]
fn a_parked_receiver_is_woken_by_every_single_message() {
    const ROUNDS: u64 = 20_000;
    shards::run(options(2), |cx: Context<u64>| async move {
        let other = ShardId(1 - cx.id.0);
        if cx.id == ShardId(0) {
            for n in 0..ROUNDS {
                cx.mailbox.send(other, n);
                assert_eq!(cx.mailbox.recv().await, (other, n));
            }
        } else {
            for n in 0..ROUNDS {
                assert_eq!(cx.mailbox.recv().await, (other, n));
                cx.mailbox.send(other, n);
            }
        }
    })
    .unwrap();
}

#[test]
fn a_busy_shard_receives_messages() {
    shards::run(options(2), |cx: Context<()>| async move {
        if cx.id == ShardId(0) {
            cx.mailbox.send(ShardId(1), ());
            return;
        }
        let stop = std::rc::Rc::new(std::cell::Cell::new(false));
        let seen = std::rc::Rc::clone(&stop);
        let busy = spawn(Class::Latency, async move {
            while !seen.get() {
                runtime::task::yield_if_needed().await;
            }
        });
        cx.mailbox.recv().await;
        stop.set(true);
        busy.await;
    })
    .unwrap();
}

#[test]
fn every_shard_accepts_on_the_shared_port() {
    let accepted = Arc::new([AtomicU64::new(0), AtomicU64::new(0)]);
    let by_shard = Arc::clone(&accepted);
    shards::run(options(2), move |cx: Context<std::net::SocketAddr>| {
        let accepted = Arc::clone(&accepted);
        async move {
            let listener = if cx.id == ShardId(0) {
                let any = "127.0.0.1:0".parse().unwrap();
                let listener = runtime::net::TcpListener::bind(any, 1024).unwrap();
                let addr = listener.local_addr().unwrap();
                cx.mailbox.send(ShardId(1), addr);
                listener
            } else {
                let (_, addr) = cx.mailbox.recv().await;
                let listener = runtime::net::TcpListener::bind(addr, 1024).unwrap();
                cx.mailbox.send(ShardId(0), addr);
                listener
            };
            let shard = cx.id.index();
            let accepting = spawn(Class::Latency, async move {
                loop {
                    // Closed after it is counted, because the client waits for that.
                    let _connection = listener.accept().await.unwrap();
                    accepted[shard].fetch_add(1, Ordering::SeqCst);
                }
            });
            if cx.id == ShardId(0) {
                let (_, addr) = cx.mailbox.recv().await;
                for _ in 0..64 {
                    let stream = runtime::net::TcpStream::connect(addr).await.unwrap();
                    let mut buf = bytes::BytesMut::new();
                    assert_eq!(stream.read(&mut buf).await.unwrap_or(0), 0);
                }
                cx.mailbox.send(ShardId(1), addr);
            } else {
                cx.mailbox.recv().await;
            }
            drop(accepting);
        }
    })
    .unwrap();

    // The kernel hashes each client's port, so one shard gets all 64 with a probability of 2^-63.
    let counts = by_shard.each_ref().map(|count| count.load(Ordering::SeqCst));
    assert!(counts.iter().all(|count| *count > 0), "{counts:?}");
    assert_eq!(counts.iter().sum::<u64>(), 64);
}

#[test]
fn zero_shards_are_rejected() {
    let error = shards::run(options(0), |_: Context<()>| async {}).unwrap_err();
    assert!(error.to_string().contains("0 shards"));
}

/// The CPUs that this thread may run on.
fn affinity() -> Vec<usize> {
    // SAFETY: an all-zero set is valid, the call writes at most its size, and indexes are in range.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        assert_eq!(libc::sched_getaffinity(0, size_of_val(&set), &mut set), 0);
        (0..libc::CPU_SETSIZE as usize).filter(|cpu| libc::CPU_ISSET(*cpu, &set)).collect()
    }
}

/// How often this thread has gone to sleep. Being preempted does not count.
fn sleeps() -> i64 {
    // SAFETY: an all-zero rusage is valid, and valid for writing.
    unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        assert_eq!(libc::getrusage(libc::RUSAGE_THREAD, &mut usage), 0);
        usage.ru_nvcsw
    }
}

#[test]
fn pinned_spinning_shards_start_and_stop() {
    const TIMERS: i64 = 40;
    let allowed = affinity();
    let count = allowed.len().min(2);
    let seen = Arc::new(Mutex::new(Vec::new()));
    let report = Arc::clone(&seen);
    let opts = Options { pin: Pinning::Always, spin: Duration::from_secs(3600), ..options(count) };
    let plan = opts.cpu_plan();
    assert_ne!(plan.pinned_cpu(0), plan.pinned_cpu(1));
    shards::run(opts, move |cx: Context<()>| {
        let report = Arc::clone(&report);
        async move {
            let before = sleeps();
            for _ in 0..TIMERS {
                runtime::time::sleep(Duration::from_millis(1)).await;
            }
            let slept = sleeps() - before;
            report.lock().unwrap().push((cx.id.index(), affinity(), slept));
        }
    })
    .unwrap();
    let seen = seen.lock().unwrap();
    assert_eq!(seen.len(), count, "every shard ran to its end");
    for (shard, cpus, slept) in seen.iter() {
        assert_eq!(cpus, &[plan.pinned_cpu(*shard).unwrap()], "shard {shard} has a CPU of its own");
        // A shard that parks sleeps once per timer; a page fault may add a few.
        assert!(*slept < TIMERS / 2, "shard {shard} slept {slept} times instead of spinning");
    }
}

// glommio's shards never enter that class.
#[cfg(not(feature = "glommio"))]
#[test]
fn a_spinning_shard_leaves_the_real_time_class() {
    // SAFETY: a plain system call.
    let is_realtime = |thread| unsafe { libc::sched_getscheduler(thread) } & libc::SCHED_FIFO != 0;
    let (spin, realtime) = (Duration::from_secs(3600), shards::Realtime::IfGranted);
    let seen = Arc::new(std::sync::OnceLock::new());
    let report = Arc::clone(&seen);
    shards::run(Options { spin, realtime, ..options(1) }, move |_: Context<()>| {
        let report = Arc::clone(&report);
        async move {
            // SAFETY: a plain system call.
            let shard = unsafe { libc::gettid() };
            let was_granted = is_realtime(shard);
            let has_left = move || (!is_realtime(shard)).then_some(());
            let wait = move || testkit::poll(Duration::from_secs(10), has_left).is_some();
            report.set((was_granted, runtime::task::blocking(wait).await)).unwrap();
        }
    })
    .unwrap();
    let (was_granted, has_left) = *seen.get().unwrap();
    if !was_granted {
        return testkit::skip("this host grants no real-time priority");
    }
    assert!(has_left, "the shard starves the other threads of its CPU");
}

#[test]
fn a_spinning_shard_notices_socket_data_immediately() {
    use bytes::BytesMut;
    use runtime::net::{TcpListener, TcpStream};
    const ROUNDS: usize = 200;
    // If the shard missed an arrival, it would spin for an hour.
    let opts = Options { pin: Pinning::Always, spin: Duration::from_secs(3600), ..options(1) };
    shards::run(opts, |_: Context<()>| async {
        let listener = TcpListener::bind("127.0.0.1:0".parse().unwrap(), 8).unwrap();
        let address = listener.local_addr().unwrap();
        let echo = spawn(Class::Latency, async move {
            let (stream, _) = listener.accept().await.unwrap();
            let mut bytes = BytesMut::with_capacity(64);
            while stream.read(&mut bytes).await.unwrap() > 0 {
                stream.write_all(&mut vec![bytes.split().freeze()]).await.unwrap();
                bytes.reserve(64);
            }
        });
        let stream = TcpStream::connect(address).await.unwrap();
        let mut bytes = BytesMut::with_capacity(64);
        for _ in 0..ROUNDS {
            stream.write_all(&mut vec!["ping".into()]).await.unwrap();
            assert_eq!(stream.read(&mut bytes).await.unwrap(), 4);
            bytes.clear();
        }
        drop(stream);
        echo.await;
    })
    .unwrap();
}

#[test]
#[cfg(not(feature = "glommio"))]
fn a_short_task_overtakes_bulk_work_that_was_ready_before_it() {
    use runtime::task::{deferred, is_slice_used};
    const BULK_TASKS: u64 = 16;
    runtime::block_on(async {
        let done = Arc::new(AtomicU64::new(0));
        let bulk = |done: Arc<AtomicU64>| async move {
            // A wake-up earlier in the poll must not keep the task among the short ones.
            let _ = futures_lite::future::poll_once(runtime::task::yield_now()).await;
            let work = async {
                while !is_slice_used() {}
                done.fetch_add(1, Ordering::Relaxed);
            };
            deferred(Box::pin(work)).await;
        };
        let tasks: Vec<_> =
            (0..BULK_TASKS).map(|_| spawn(Class::Latency, bulk(done.clone()))).collect();
        let seen = done.clone();
        let before = spawn(Class::Latency, async move { seen.load(Ordering::Relaxed) }).await;
        assert!(before < BULK_TASKS / 2, "{before} bulk tasks ran first");
        for task in tasks {
            task.await;
        }
    });
}
