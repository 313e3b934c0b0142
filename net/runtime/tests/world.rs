//! Guarantees of the simulated world.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{self, File, Mirror, OpenOptions};
use runtime::net::TcpStream;
use runtime::shards::{Context, ShardId};
use runtime::sim::{DiskFaults, World, WorldOptions};
use runtime::task::{Class, spawn, yield_now};
use runtime::time::{Instant, sleep, wall_clock_ms};

use crate::echo::{address, echo_shard, ping};

/// A busy run: files, sockets, mailboxes, a crash and a restart.
fn busy_run(seed: u64) -> (u64, u64, u64) {
    let mut options = WorldOptions::new(seed);
    options.network.loss = 0.01;
    let world = World::new(options);
    let node = world.add_node("a", DiskFaults::default());
    let main = |cx: Context<u64>| async move {
        let path = format!("/data/{}", cx.id);
        fs::create_dir_all("/data").await.unwrap();
        let file = File::open(&path, &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        for i in 0..20u64 {
            file.write_all_at(i * 8, Bytes::copy_from_slice(&i.to_le_bytes())).await.unwrap();
            file.sync_data().await.unwrap();
        }
        echo_shard(cx).await;
    };
    node.start(3, main);
    let (inside, w) = (node.clone(), world.clone());
    world.run(async move {
        sleep(Duration::from_millis(200)).await;
        for _ in 0..5 {
            let stream = TcpStream::connect(address(&inside)).await.unwrap();
            ping(&stream, 10_000).await.unwrap();
        }
        inside.power_cut();
        inside.ended().await;
        inside.start(2, main);
        sleep(Duration::from_millis(w.random_below(300))).await;
        inside.kill();
        inside.ended().await;
    });
    (world.trace_hash(), world.steps(), world.now().as_nanos())
}

#[test]
fn the_same_seed_twice_gives_the_same_trace() {
    let runs: Vec<_> = (0..20).map(busy_run).collect();
    for (seed, run) in runs.iter().enumerate() {
        assert_eq!(*run, busy_run(seed as u64), "seed {seed}");
    }
    let distinct: std::collections::BTreeSet<_> = runs.iter().map(|r| r.0).collect();
    assert_eq!(distinct.len(), runs.len(), "other seeds give other runs");
}

#[test]
fn a_paused_node_runs_nothing_and_fires_overdue_timers_when_resumed() {
    let world = World::with_seed(1);
    let node = world.add_node("a", DiskFaults::default());
    let ticks = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&ticks);
    node.start(1, move |_: Context<u64>| {
        let ticks = Rc::clone(&seen);
        async move {
            let timers = [1, 2, 3].map(|second| {
                let ticks = Rc::clone(&ticks);
                spawn(Class::Latency, async move {
                    sleep(Duration::from_secs(second)).await;
                    ticks.borrow_mut().push((second, Instant::now()));
                })
            });
            for timer in timers {
                timer.await;
            }
        }
    });
    world.run(async move {
        let begin = Instant::now();
        sleep(Duration::from_millis(1_500)).await;
        node.pause();
        sleep(Duration::from_secs(10)).await;
        assert_eq!(ticks.borrow().len(), 1, "it has no CPU");
        node.resume();
        node.ended().await;
        let mut ticks = ticks.take();
        ticks.sort_by_key(|tick| tick.0);
        let late: Vec<u64> = ticks.iter().map(|(_, at)| (*at - begin).as_secs()).collect();
        assert_eq!(late, [1, 11, 11]);

        node.start(1, |_: Context<u64>| std::future::pending());
        node.pause();
        node.kill();
        node.ended().await;
        node.start(1, |_: Context<u64>| async {});
        node.ended().await;
    });
}

#[test]
fn virtual_hours_pass_at_once() {
    let world = World::with_seed(1);
    world.run(async { sleep(Duration::from_secs(365 * 24 * 3600)).await });
    assert!(world.now().as_nanos() > 365 * 24 * 3600 * 1_000_000_000);
    assert!(world.steps() < 100);
}

/// The order in which six tasks of one spawner start, and the order in which they finish.
fn orders_of_tasks(seed: u64) -> (Vec<usize>, Vec<usize>) {
    let world = World::with_seed(seed);
    world.run(async {
        let begun = Rc::new(RefCell::new(Vec::new()));
        let ended = Rc::new(RefCell::new(Vec::new()));
        let tasks: Vec<_> = (0..6)
            .map(|i| {
                let (begun, ended) = (Rc::clone(&begun), Rc::clone(&ended));
                spawn(Class::Latency, async move {
                    begun.borrow_mut().push(i);
                    yield_now().await;
                    ended.borrow_mut().push(i);
                })
            })
            .collect();
        for task in tasks {
            task.await;
        }
        (begun.take(), ended.take())
    })
}

#[test]
fn runnable_tasks_run_in_different_orders() {
    let orders: std::collections::BTreeSet<_> = (0..30).map(|s| orders_of_tasks(s).1).collect();
    assert!(orders.len() > 10);
}

#[test]
fn tasks_begin_in_the_order_in_which_they_were_spawned() {
    for seed in 0..30 {
        assert_eq!(orders_of_tasks(seed).0, [0, 1, 2, 3, 4, 5]);
    }
}

#[test]
fn a_stop_request_shuts_the_node_down_gracefully() {
    let world = World::with_seed(3);
    let node = world.add_node("a", DiskFaults::default());
    node.start(4, echo_shard);
    let inside = node.clone();
    world.run(async move {
        sleep(Duration::from_millis(10)).await;
        inside.stop();
        inside.ended().await;
    });
    assert!(!node.is_running());
}

#[test]
fn a_stop_request_kills_a_process_that_does_not_handle_it() {
    let world = World::with_seed(3);
    let node = world.add_node("a", DiskFaults::default());
    node.start(2, |_: Context<()>| std::future::pending());
    let inside = node.clone();
    world.run(async move {
        sleep(Duration::from_millis(10)).await;
        inside.stop();
        inside.ended().await;
    });
    assert!(!node.is_running());
}

#[test]
fn mailboxes_keep_the_order_of_each_pair() {
    for seed in 0..20 {
        let world = World::with_seed(seed);
        let node = world.add_node("a", DiskFaults::default());
        node.start(3, |cx: Context<u32>| async move {
            for n in 0..100 {
                for to in 0..cx.count {
                    cx.mailbox.send(ShardId(to as u16), n);
                }
                runtime::task::yield_if_needed().await;
            }
            let mut next = [0; 3];
            while next != [100; 3] {
                let (from, n) = cx.mailbox.recv().await;
                assert_eq!(n, next[from.index()]);
                next[from.index()] += 1;
            }
        });
        world.run(async move { node.ended().await });
    }
}

#[test]
fn a_fail_stop_ends_the_node_and_not_the_run() {
    let world = World::with_seed(11);
    let node = world.add_node("a", DiskFaults::default());
    node.start(2, |cx: Context<()>| async move {
        if cx.id == ShardId(1) {
            runtime::shards::fail_stop("a sync failed");
        }
        std::future::pending::<()>().await;
    });
    let inside = node.clone();
    world.run(async move { inside.ended().await });
}

#[test]
fn node_clocks_have_the_configured_offset_and_drift() {
    let world = World::with_seed(15);
    let node = world.add_node("late", DiskFaults::default());
    node.set_clock(-5_000, 100);
    let seen = Rc::new(Cell::new((0, 0)));
    let recorded = Rc::clone(&seen);
    node.start(1, move |_: Context<()>| {
        let recorded = Rc::clone(&recorded);
        async move {
            let first = wall_clock_ms();
            sleep(Duration::from_secs(100_000)).await;
            recorded.set((first, wall_clock_ms()));
        }
    });
    let inside = node.clone();
    let driver = world.run(async move {
        let first = wall_clock_ms();
        inside.ended().await;
        first
    });
    let (first, last) = seen.get();
    assert!((driver - first - 5_000).abs() < 10);
    assert!((last - first - 100_010_000).abs() < 10, "gains 100 ppm: {}", last - first);
}

#[test]
#[should_panic(expected = "deadlock: no runnable tasks")]
fn a_deadlock_is_found() {
    World::with_seed(16).run(std::future::pending::<()>());
}

#[test]
fn a_mirror_of_a_failed_world_is_not_mounted_in_the_next() {
    const MOUNT_POINT: &str = "/a/wal";

    let world = World::with_seed(17);
    let inside = world.clone();
    world.run(async move {
        let copies = [PathBuf::from("/b/wal")];
        fs::mark_as_copy(&copies[0], 0).await.unwrap();
        let mirror = Mirror::mount(Path::new(MOUNT_POINT), &copies, 0).await.unwrap();
        assert!(fs::mirror_at(Path::new(MOUNT_POINT)).is_some());

        // Like the tasks of a cluster, this task keeps its world alive.
        let hold = async move {
            let _world = inside;
            let _mirror = mirror;
            std::future::pending::<()>().await;
        };
        spawn(Class::Latency, hold).detach();
    });

    let failed: std::thread::Result<()> = catch_unwind(AssertUnwindSafe(move || {
        let _world = world;
        panic!("a check failed");
    }));
    assert!(failed.is_err());

    let next = World::with_seed(18);
    let is_mounted = next.run(async { fs::mirror_at(Path::new(MOUNT_POINT)).is_some() });
    assert!(!is_mounted, "the next world sees the mirror of the failed world");
}
