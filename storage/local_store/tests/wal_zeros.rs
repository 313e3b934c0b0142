//! How many zeros a stream writes, and what they cost its commits, on a simulated disk.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use local_store::wal::{FrameBuilder, FrameTag, ReplayPoint, Wal, WalOptions, WalReader};
use runtime::fs::{File, OpenOptions, SmallCommit, WriteBackend, drive_stats};
use runtime::sim::{DiskOperation, FaultRule, NodeHandle};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use crate::simulated_disk::on_a_disk;

const DIR: &str = "/wal";
const MIB: u64 = 1 << 20;
/// The commits of one page that fill a MiB.
const COMMITS_PER_MIB: u64 = 256;

async fn new_wal(node: &NodeHandle) -> Rc<Wal> {
    node.with_disk(|disk| disk.faults_mut().bytes_per_second = Some(100_000_000));
    Wal::create(Path::new(DIR), WalOptions::default()).await.unwrap()
}

/// Makes `count` commits of one page, and returns the longest time that one took.
async fn commit(wal: &Wal, count: u64) -> Duration {
    let mut slowest = Duration::ZERO;
    for _ in 0..count {
        wal.seal(FrameBuilder::copy_of(b"order", None), FrameTag::default()).unwrap();
        let began = Instant::now();
        wal.write_queued().await.unwrap();
        slowest = slowest.max(began.elapsed());
    }
    slowest
}

/// Reads the stream from `from`, and returns the reader with the number of its frames.
async fn replay(from: ReplayPoint) -> (WalReader, u64) {
    let mut reader = WalReader::open(Path::new(DIR), from, WriteBackend::default()).await.unwrap();
    let mut frames = 0;
    while reader.next().await.unwrap().is_some() {
        frames += 1;
    }
    (reader, frames)
}

/// The bytes that were written through the drive's queue, nearly all of which are zeros.
fn zeroed_bytes() -> u64 {
    drive_stats()[0].classes[0].bytes
}

#[test]
fn a_stream_without_writes_zeroes_only_its_first_file() {
    on_a_disk(|node| async move {
        let _wal = new_wal(&node).await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(zeroed_bytes() / MIB, 4);
    });
}

#[test]
fn a_steady_load_zeroes_only_the_files_that_it_cycles_through_also_after_a_restart() {
    on_a_disk(|node| async move {
        let run_checkpoints = async |wal: &Wal| {
            for _ in 0..6 {
                commit(wal, 6 * COMMITS_PER_MIB).await;
                wal.release_before(wal.durable_end());
            }
            assert_eq!(wal.stats().file_waits, 0);
        };

        let wal = new_wal(&node).await;
        run_checkpoints(&wal).await;
        let zeroed = zeroed_bytes();
        assert!(zeroed <= 17 * MIB, "{} MiB", zeroed / MIB);

        let from = wal.replay_point(wal.durable_end());
        sleep(Duration::from_secs(1)).await;
        drop(wal);
        let wal = Wal::start(replay(from).await.0, WalOptions::default()).await.unwrap();
        run_checkpoints(&wal).await;
        assert!(zeroed_bytes() - zeroed <= 8 * MIB, "{} MiB", (zeroed_bytes() - zeroed) / MIB);
    });
}

#[test]
fn a_load_of_small_and_large_writes_settles_on_recycled_files() {
    on_a_disk(|node| async move {
        let wal = new_wal(&node).await;
        let run_checkpoint = async || {
            for _ in 0..15 {
                commit(&wal, 100).await;
                let large = FrameBuilder::copy_of(&vec![1; MIB as usize], None);
                wal.seal(large, FrameTag::default()).unwrap();
                wal.write_queued().await.unwrap();
            }
            wal.release_before(wal.durable_end());
            wal.stats().files_created
        };

        let mut created = Vec::new();
        for _ in 0..9 {
            created.push(run_checkpoint().await);
        }

        assert_eq!(created[8], created[6], "{created:?}");
        assert!(zeroed_bytes() < 150 * MIB, "{} MiB", zeroed_bytes() / MIB);
    });
}

#[test]
fn a_commit_meets_only_a_small_piece_of_zeros_while_the_budget_is_open() {
    on_a_disk(|node| async move {
        let wal = new_wal(&node).await;
        let slowest = commit(&wal, 8 * COMMITS_PER_MIB).await;

        assert!(zeroed_bytes() >= 12 * MIB);
        // The drive needs 10 ms for a MiB.
        assert!(slowest < Duration::from_millis(10), "{slowest:?}");
    });
}

#[test]
fn no_commit_waits_for_zeros_that_other_work_keeps_in_the_queue() {
    on_a_disk(|node| async move {
        let wal = new_wal(&node).await;
        wal.expect_small_commits(SmallCommit::Latency);
        let file = File::open("/segment", &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        let file = Rc::new(file);
        let write = move |_| {
            let file = file.clone();
            async move {
                loop {
                    file.write_all_at(0, vec![1; 64 << 10].into()).await.unwrap();
                }
            }
        };
        let writers = task::spawn(Class::Latency, join_all((0..500).map(write)));

        commit(&wal, 13 * COMMITS_PER_MIB).await;
        assert_eq!(wal.stats().file_waits, 0);

        // Zeros that reach the drive now must find no frame in their file.
        drop(writers);
        sleep(Duration::from_secs(1)).await;
        drop(wal);
        assert_eq!(replay(ReplayPoint::START).await.1, 13 * COMMITS_PER_MIB);
    });
}

#[test]
fn a_file_whose_zeros_fail_is_replaced_in_time() {
    on_a_disk(|node| async move {
        let wal = new_wal(&node).await;
        commit(&wal, COMMITS_PER_MIB).await;
        let rule = FaultRule {
            path: "new.tmp".to_owned(),
            operation: DiskOperation::Write,
            error: std::io::ErrorKind::Other,
            times: 1,
        };
        node.with_disk(|disk| disk.fail(rule));

        commit(&wal, 5 * COMMITS_PER_MIB).await;
        assert_eq!(wal.stats().file_waits, 0);

        drop(wal);
        assert_eq!(replay(ReplayPoint::START).await.1, 6 * COMMITS_PER_MIB);
    });
}
