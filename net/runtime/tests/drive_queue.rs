//! The queue of a simulated drive with a bandwidth.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{AlignedBuf, DirectFile, File, IoClass, OpenOptions, WriteBackend, drive_stats};
use runtime::shards::Context;
use runtime::sim::{DiskFaults, NodeHandle, World};
use runtime::task::{self, Class, Task};
use runtime::time::{Instant, sleep};

const MIB: usize = 1 << 20;
const BYTES_PER_SECOND: u64 = 100_000_000;
const SYNC: Duration = Duration::from_micros(400);

fn on_a_drive<F: Future<Output = ()> + 'static>(test: fn(NodeHandle) -> F) {
    let world = World::with_seed(1);
    let (sync, bytes_per_second) = (SYNC..SYNC + SYNC / 10, Some(BYTES_PER_SECOND));
    let node = world.add_node("a", DiskFaults { sync, bytes_per_second, ..DiskFaults::default() });
    let done = Rc::new(Cell::new(false));
    let (inside, finished) = (node.clone(), Rc::clone(&done));
    node.start(1, move |_: Context<()>| {
        let (node, finished) = (inside.clone(), Rc::clone(&finished));
        async move {
            test(node).await;
            finished.set(true);
        }
    });
    world.run(async move { node.ended().await });
    assert!(done.get());
}

async fn file_of(path: &str, bytes: usize) -> Rc<File> {
    let file = File::open(path, &OpenOptions::READ_WRITE_CREATE).await.unwrap();
    file.set_len(bytes as u64).await.unwrap();
    Rc::new(file)
}

/// Reads 2 MiB again and again.
async fn run_read_loop(file: Rc<File>) {
    loop {
        assert_eq!(file.read_at(0, 2 * MIB).await.unwrap().len(), 2 * MIB);
    }
}

async fn run_write_loop(file: Rc<File>) {
    let bytes = Bytes::from(vec![1; 2 * MIB]);
    loop {
        file.write_all_at(0, bytes.clone()).await.unwrap();
    }
}

/// Makes a small commit every 4 ms, and returns their latencies in ascending order.
async fn commit(wal: &DirectFile, count: usize, is_announced: bool) -> Vec<Duration> {
    let mut latencies = Vec::new();
    for _ in 0..count {
        if is_announced {
            wal.expect_small_commits(runtime::fs::SmallCommit::Standard);
        }
        let began = Instant::now();
        wal.write_durable(0, vec![AlignedBuf::zeroed(4096).freeze()]).await.unwrap();
        latencies.push(began.elapsed());
        sleep(Duration::from_millis(4)).await;
    }
    latencies.sort();
    latencies
}

async fn open_wal() -> DirectFile {
    DirectFile::open("/wal", 4096, WriteBackend::CommitThread).await.unwrap()
}

fn charged_bytes() -> [u64; 4] {
    drive_stats()[0].classes.map(|class| class.bytes)
}

/// The result of `work`, and the part of the drive's bandwidth that each class used meanwhile.
async fn with_shares<T>(work: impl Future<Output = T>) -> (T, [f64; 4]) {
    let (began, before) = (Instant::now(), charged_bytes());
    let result = work.await;
    let (capacity, after) =
        (BYTES_PER_SECOND as f64 * began.elapsed().as_secs_f64(), charged_bytes());
    (result, [0, 1, 2, 3].map(|class| (after[class] - before[class]) as f64 / capacity))
}

#[test]
fn small_commits_stay_fast_beside_readers_that_keep_most_of_their_rate() {
    on_a_drive(|_| async {
        let (wal, file) = (open_wal().await, file_of("/log", 2 * MIB).await);
        let quiet = commit(&wal, 100, false).await[50];
        let _readers = [(); 4].map(|()| task::spawn(Class::Latency, run_read_loop(file.clone())));
        let (unprotected, alone) = with_shares(commit(&wal, 20, false)).await;
        assert!(unprotected[10] > 100 * quiet && alone[1] > 0.95, "{unprotected:?} {alone:?}");
        commit(&wal, 50, true).await;
        let (protected, beside) = with_shares(commit(&wal, 500, true)).await;
        assert!(protected[499] < 8 * quiet, "{:?}, and {quiet:?} when quiet", protected[499]);
        assert!(beside[1] > 0.85, "{beside:?}");
        sleep(Duration::from_secs(2)).await;
        assert!(drive_stats()[0].budget_bytes >= 8 * MIB as u64, "the budget opens again");
    });
}

#[test]
fn commits_that_are_slow_for_another_reason_leave_readers_their_rate() {
    on_a_drive(|node| async move {
        let (wal, file) = (open_wal().await, file_of("/log", 2 * MIB).await);
        node.with_disk(|disk| disk.faults_mut().bytes_per_second = Some(20 * BYTES_PER_SECOND));
        commit(&wal, 100, true).await;
        let _reader = task::spawn(Class::Latency, run_read_loop(file));

        // Reads do not sync, so only the commits become slow.
        for _ in 0..100 {
            for sync in [SYNC, 10 * SYNC] {
                node.with_disk(|disk| disk.faults_mut().sync = sync..sync + SYNC / 10);
                commit(&wal, 1, true).await;
            }
        }

        let budget_bytes = drive_stats()[0].budget_bytes;
        assert!(budget_bytes > MIB as u64 / 2, "{budget_bytes}");
    });
}

#[test]
fn every_class_gets_its_share_and_background_tasks_are_upkeep() {
    on_a_drive(|_| async {
        let (wal, file) = (open_wal().await, file_of("/log", 2 * MIB).await);
        commit(&wal, 20, true).await;
        let _tasks: [Task<()>; 4] = [
            task::spawn(Class::Latency, run_write_loop(file_of("/other", 0).await)),
            task::spawn(Class::Latency, run_read_loop(file.clone())),
            task::spawn(Class::Background, IoClass::Recovery.run(run_read_loop(file.clone()))),
            task::spawn(Class::Background, run_read_loop(file.clone())),
        ];
        let (_, shares) = with_shares(commit(&wal, 500, true)).await;
        let total: f64 = shares.iter().sum();
        for (share, weight) in shares.into_iter().zip([8.0, 4.0, 4.0, 1.0]) {
            let ratio = share / total / (weight / 17.0);
            assert!((0.8..1.25).contains(&ratio), "{shares:?}");
        }
    });
}

#[test]
fn a_stalled_operation_does_not_stop_the_others() {
    on_a_drive(|node| async move {
        let (wal, file) = (open_wal().await, file_of("/log", 2 * MIB).await);
        wal.expect_small_commits(runtime::fs::SmallCommit::Latency);
        let set_stall = |stall| {
            node.with_disk(|disk| {
                (disk.faults_mut().stall, disk.faults_mut().stall_time) =
                    (stall, Duration::from_secs(60));
            })
        };
        set_stall(1.0);
        let _stalled = task::spawn(Class::Latency, run_read_loop(file.clone()));
        sleep(Duration::from_millis(10)).await;
        set_stall(0.0);
        let began = Instant::now();
        file.read_at(0, 2 * MIB).await.unwrap();
        assert!((100..150).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    });
}

#[test]
fn deletion_frees_more_than_ingest_writes() {
    on_a_drive(|_| async {
        let (wal, deleted) = (open_wal().await, file_of("/deleted", 40 * MIB + 1).await);
        commit(&wal, 20, true).await;
        let _writer = task::spawn(Class::Latency, run_write_loop(file_of("/log", 0).await));
        let _commits = task::spawn(Class::Latency, async move { commit(&wal, 10_000, true).await });
        let free = async move {
            let mut steps = 1;
            while deleted.free_step().await.unwrap() > 0 {
                steps += 1;
            }
            steps
        };
        assert!(task::spawn(Class::Background, free).await >= 20);
        assert!(charged_bytes()[0] < 40 * MIB as u64, "{:?}", charged_bytes());
    });
}
