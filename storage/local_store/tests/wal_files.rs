//! How a stream creates and replaces its files, on a simulated disk.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use local_store::wal::{
    FrameBuilder, FrameTag, ReplayPoint, Wal, WalOptions, WalPosition, WalReader,
};
use runtime::fs::WriteBackend;

use crate::simulated_disk::on_a_disk;

/// A stream whose first two files have 4 MiB.
async fn new_wal() -> Rc<Wal> {
    Wal::create(Path::new("/wal"), WalOptions::default()).await.unwrap()
}

/// Writes `frames` frames of 256 KiB, at 25 MB/s.
async fn write_frames(wal: &Wal, frames: usize) {
    for _ in 0..frames {
        wal.seal(FrameBuilder::copy_of(&[1; 255 << 10], None), FrameTag::default()).unwrap();
        wal.write_queued().await.unwrap();
        runtime::time::sleep(Duration::from_millis(10)).await;
    }
}

#[test]
fn small_commits_stay_fast_while_a_wal_file_is_created_and_another_is_deleted() {
    on_a_disk(|node| async move {
        node.with_disk(|disk| disk.faults_mut().bytes_per_second = Some(100_000_000));
        let wal = new_wal().await;
        write_frames(&wal, 15).await;
        let (mut slowest, created) = (Duration::ZERO, wal.stats().files_created);
        for _ in 0..1_500 {
            wal.expect_small_commits(runtime::fs::SmallCommit::Latency);
            wal.seal(FrameBuilder::copy_of(b"order", None), FrameTag::default()).unwrap();
            let began = runtime::time::Instant::now();
            wal.write_queued().await.unwrap();
            slowest = slowest.max(began.elapsed());
            wal.release_before(wal.durable_end());
        }
        assert_eq!((wal.stats().files_created, wal.spare_bytes()), (created + 1, 0));
        // Zeroing a file takes the drive 42 ms.
        assert!(slowest < Duration::from_millis(10), "{slowest:?}");
    });
}

#[test]
fn large_writes_zero_no_wal_file_and_small_ones_then_move_to_a_zeroed_one() {
    on_a_disk(|node| async move {
        let wal = new_wal().await;
        wal.settle().await.unwrap();
        node.with_disk(|disk| disk.faults_mut().bytes_per_second = Some(1_000_000_000));
        let zeroed = |wal: &Wal| node.with_disk(|it| it.moved_bytes()) - wal.stats().written_bytes;
        write_frames(&wal, 52).await;
        assert!(zeroed(&wal) < 1 << 20, "{}", zeroed(&wal));
        let unwritten = wal.durable_end().file;
        for _ in 0..100 {
            wal.seal(FrameBuilder::copy_of(b"order", None), FrameTag::default()).unwrap();
            wal.write_queued().await.unwrap();
            wal.settle().await.unwrap();
        }
        assert_eq!(zeroed(&wal) >> 20, 8, "the file that it moves to, and the next one");
        assert_eq!((wal.durable_end().file, wal.stats().file_waits), (unwritten + 1, 0));
        drop(wal);
        let reader =
            WalReader::open(Path::new("/wal"), ReplayPoint::START, WriteBackend::default());
        let (mut reader, mut frames) = (reader.await.unwrap(), 0);
        while reader.next().await.unwrap().is_some() {
            frames += 1;
        }
        assert_eq!(frames, 152);
    });
}

#[test]
fn a_full_disk_keeps_the_wal_files_that_large_writes_have_reserved() {
    on_a_disk(|node| async move {
        let wal = new_wal().await;
        write_frames(&wal, 20).await;
        node.with_disk(|disk| disk.faults_mut().capacity = 0);
        let (file, created) = (wal.durable_end().file, wal.stats().files_created);
        while wal.durable_end().file == file {
            assert!(!wal.lacks_space());
            wal.seal(FrameBuilder::copy_of(b"offsets", None), FrameTag::default()).unwrap();
            wal.write_queued().await.unwrap();
        }
        assert_eq!((wal.stats().files_created, wal.stats().file_waits), (created, 0));
    });
}

/// Makes commits of three pages until the stream has reached `file`.
async fn commit_until(wal: &Wal, file: u64) {
    while wal.durable_end().file < file {
        wal.seal(FrameBuilder::copy_of(&[1; 10_000], None), FrameTag::default()).unwrap();
        wal.write_queued().await.unwrap();
    }
}

#[test]
fn released_files_that_are_too_small_make_room_on_a_full_disk() {
    on_a_disk(|node| async move {
        let wal = new_wal().await;
        commit_until(&wal, 2).await;
        wal.settle().await.unwrap();

        // Files of 4, 4 and 8 MiB exist, and the fourth is to have 12.
        node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + (5 << 20));
        let checkpoint = async {
            runtime::time::sleep(Duration::from_secs(30)).await;
            assert_eq!(wal.stats().file_waits, 1);
            wal.release_before(wal.durable_end());
        };

        let both = futures_util::future::join(commit_until(&wal, 4), checkpoint);
        assert!(runtime::time::timeout(Duration::from_secs(60), both).await.is_ok());
    });
}

#[test]
fn a_start_on_a_full_disk_keeps_the_space_of_the_next_wal_file() {
    on_a_disk(|node| async move {
        let wal = new_wal().await;
        runtime::time::sleep(Duration::from_secs(1)).await;
        drop(wal);
        node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + (64 << 10));
        let reader =
            WalReader::open(Path::new("/wal"), ReplayPoint::START, WriteBackend::default());
        let mut reader = reader.await.unwrap();
        assert!(reader.next().await.unwrap().is_none());
        let wal = Wal::start(reader, WalOptions::default()).await.unwrap();

        // The disk gives nothing back of what is deleted from now on.
        node.with_disk(|disk| disk.faults_mut().capacity = 0);
        let committed = runtime::time::timeout(Duration::from_secs(60), commit_until(&wal, 2));
        assert!(committed.await.is_ok());
    });
}

#[test]
fn the_next_wal_file_is_ready_in_time_for_a_steady_writer() {
    on_a_disk(|_| async move {
        let wal = new_wal().await;
        write_frames(&wal, 120).await;
        assert_eq!(
            (wal.durable_end().file - WalPosition::START.file, wal.stats().file_waits),
            (3, 0)
        );
    });
}
