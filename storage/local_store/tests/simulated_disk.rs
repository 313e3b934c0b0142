//! Tests that need a simulated disk: unreadable sectors, a full disk, and the passing of days.

use crate::compacted;
use std::cell::Cell;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use crate::model;
use crate::model::{Model, NOW, check, everything, open, small, store};
use futures_util::future::join;
use local_store::log::{CompactionBounds, Log, LogConfig, LogError, LogState};
use local_store::wal::{FrameBuilder, FrameTag, ReplayPoint, Wal, WalOptions, WalReader};
use record::{BatchBuilder, Codec, ProducerFields};
use runtime::fs::{DirectFile, WriteBackend};
use runtime::shards::Context;
use runtime::sim::{DiskFaults, DiskOperation, FaultRule, NodeHandle, World};

const DIR: &str = "/t-0";

/// Runs a test on a node whose disk accepts injected faults.
pub fn on_a_disk<F>(test: fn(NodeHandle) -> F)
where
    F: Future<Output = ()> + 'static,
{
    let world = World::with_seed(1);
    let node = world.add_node("a", DiskFaults::default());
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

/// Makes reads of these files fail until the fault rules are cleared.
fn fail_reads(node: &NodeHandle, paths: &[&str]) {
    for path in paths {
        let (path, operation, error) = (path.to_string(), DiskOperation::Read, ErrorKind::Other);
        let rule = FaultRule { path, operation, error, times: u32::MAX };
        node.with_disk(|disk| disk.fail(rule));
    }
}

async fn append(log: &Log, model: &mut Model, timestamps: std::ops::Range<i64>) {
    for at in timestamps {
        log.append(&[model.append(&[at], 200, Codec::None)], &[]).await.expect("append succeeds");
    }
}

#[test]
fn a_segment_that_cannot_be_read_is_closed_and_can_be_read_later() {
    on_a_disk(|node| async move {
        let (store, mut model) = (store(), Model::default());
        let log = open(&store, Path::new(DIR), small(), LogState::new(0, NOW));
        append(&log, &mut model, 0..6).await;
        let state = log.sync().await.unwrap();
        // After a restart the segment must be read to rebuild the producer state.
        let log = open(&store, Path::new(DIR), small(), state);
        fail_reads(&node, &["*.log"]);
        append(&log, &mut model, 6..30).await;
        let lost = log.read(everything(0)).await;
        assert!(matches!(lost, Err(LogError::Corrupt { .. })), "{lost:?}");
        node.with_disk(|disk| disk.clear_rules());
        check(&log, &model).await;
    });
}

#[test]
fn unreadable_indexes_snapshots_and_epoch_checkpoints_are_tolerated() {
    on_a_disk(|node| async move {
        let (store, mut model) = (store(), Model::default());
        let log = open(&store, Path::new(DIR), small(), LogState::new(0, NOW));
        append(&log, &mut model, 0..25).await;
        let state = log.close().await.unwrap();
        fail_reads(&node, &["*.snapshot", "*leader-epoch-checkpoint", "*.index"]);
        let log = open(&store, Path::new(DIR), small(), state);
        assert!(log.leader_epochs().await.expect("the epochs are reset").entries().is_empty());
        append(&log, &mut model, 25..50).await;
        check(&log, &model).await;
        log.sync().await.expect("a checkpoint");
    });
}

#[test]
fn a_corrupt_segment_is_rolled_even_if_the_first_attempt_finds_the_disk_full() {
    on_a_disk(|node| async move {
        let (store, mut model) = (store(), Model::default());
        let log = open(&store, Path::new(DIR), small(), LogState::new(0, NOW));
        append(&log, &mut model, 0..6).await;
        let state = log.sync().await.unwrap();
        node.with_disk(|disk| {
            let path = format!("{DIR}/{:020}.log", 0);
            let bytes = disk.read(&path).unwrap();
            disk.put(&path, &bytes[..bytes.len() / 2]).unwrap();
            let (path, operation, error) =
                ("*.snapshot".to_owned(), DiskOperation::Write, ErrorKind::StorageFull);
            disk.fail(FaultRule { path, operation, error, times: 1 });
        });
        let log = open(&store, Path::new(DIR), small(), state);
        assert!(log.append(&[], &[]).await.is_err_and(|error| error.is_disk_full()));
        log.append(&[], &[]).await.expect("there is space again");
        assert_eq!(log.sync().await.unwrap().active.base_offset, 6, "in a segment of its own");
    });
}

#[test]
fn an_extent_is_not_referred_to_while_an_earlier_sync_of_its_segment_is_about_to_fail() {
    on_a_disk(|node| async move {
        let (store, mut model) = (store(), Model::default());
        let log = open(&store, Path::new(DIR), small(), LogState::new(0, NOW));
        append(&log, &mut model, 0..1).await;
        log.mark_checkpointed(&log.sync().await.unwrap());
        append(&log, &mut model, 1..2).await;
        assert_eq!(log.extent_obstacle(), None);
        node.with_disk(|disk| {
            let (path, operation) = ("*.log".to_owned(), DiskOperation::Sync);
            disk.fail(FaultRule { path, operation, error: ErrorKind::Other, times: 1 });
            disk.faults_mut().sync = Duration::from_secs(10)..Duration::from_secs(11);
        });
        let overtake = async {
            while node.with_disk(|disk| disk.rules()) > 0 {
                runtime::time::sleep(Duration::from_millis(1)).await;
            }
            node.with_disk(|disk| disk.faults_mut().sync = DiskFaults::default().sync);
            log.write_extent(&[], model.append(&[2], 200, Codec::None), |_| true).await
        };
        let (synced, written) = join(log.sync(), overtake).await;
        assert!(matches!(synced, Err(LogError::Failed { .. })), "{synced:?}");
        assert!(matches!(written, Err(LogError::Failed { .. })), "{written:?}");
    });
}

#[test]
fn a_failed_sync_of_one_piece_of_a_bulk_write_fails_the_log() {
    on_a_disk(|node| async move {
        let wal = DirectFile::open("/wal", 4096, WriteBackend::default()).await.unwrap();
        for (dir, is_extent) in [("/t-0", false), ("/t-1", true)] {
            let log = open(&store(), Path::new(dir), LogConfig::default(), LogState::new(0, NOW));
            let mut model = Model::default();
            append(&log, &mut model, 0..1).await;
            log.mark_checkpointed(&log.sync().await.unwrap());
            node.with_disk(|disk| {
                let (path, operation) = ("*.log".to_owned(), DiskOperation::Sync);
                disk.fail(FaultRule { path, operation, error: ErrorKind::Other, times: 1 });
            });
            wal.expect_small_commits(runtime::fs::SmallCommit::Latency);
            let batch = model.append(&[2], 300_000, Codec::None);
            let written = match is_extent {
                true => log.write_extent(&[], batch, |_| true).await.map(drop),
                false => log.append(&[batch], &[]).await.map(drop),
            };
            assert!(matches!(written, Err(LogError::Failed { .. })), "{written:?}");
            assert!(matches!(log.sync().await, Err(LogError::Failed { .. })));
        }
    });
}

async fn with_obsolete_records() -> Rc<Log> {
    let log = compacted::open(Path::new(DIR), LogState::new(0, compacted::NOW));
    for offset in 0..60 {
        let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(0);
        batch.push(compacted::NOW, Some(&[offset as u8 % 40]), Some(b"value"), &[]).unwrap();
        let batch = bytes::Bytes::copy_from_slice(batch.finish().unwrap());
        log.append(&[batch], &[]).await.unwrap();
    }
    log.mark_checkpointed(&log.sync().await.unwrap());
    log
}

#[test]
fn a_swap_that_the_next_listing_completes_counts_as_a_rewrite() {
    on_a_disk(|node| async move {
        let log = with_obsolete_records().await;
        let read = async || (log.rewrites(), log.read(everything(0)).await.unwrap().bytes);
        let before = read().await;
        let (path, operation, error) = (format!("*{DIR}"), DiskOperation::Sync, ErrorKind::Other);
        node.with_disk(|disk| disk.fail(FaultRule { path, operation, error, times: 1 }));
        log.compact(compacted::NOW, CompactionBounds::NONE, compacted::MAP_BYTES)
            .await
            .unwrap_err();
        let failed = read().await;
        log.recheck_files();
        let listed = read().await;
        assert_ne!(listed.1, before.1);
        assert_ne!(listed.0, before.0);
        assert_eq!(listed, failed);
    });
}

#[test]
fn a_compaction_that_runs_out_of_space_removes_its_files() {
    on_a_disk(|node| async move {
        let log = with_obsolete_records().await;
        let mut failures = 0;
        // Capacity grows in steps: first nothing fits, then the segment, then its indexes too.
        loop {
            node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + 10 * failures);
            match log.compact(compacted::NOW, CompactionBounds::NONE, compacted::MAP_BYTES).await {
                Ok(compacted) => break assert!(compacted.bytes_after < compacted.bytes_before),
                Err(error) => assert!(error.is_disk_full(), "{error}"),
            }
            failures += 1;
            assert!(failures < 100, "compaction never had enough space");
            assert!(node.with_disk(|disk| disk.files("*.cleaned").is_empty()));
            // The files are removed in the background.
            runtime::time::sleep(Duration::from_secs(1)).await;
        }
        assert!(failures > 5, "{failures}");
    });
}

#[test]
fn segments_without_timestamps_grow_old_while_the_log_is_idle() {
    on_a_disk(|_| async move {
        let config = LogConfig { retention_ms: 60_000, ..small() };
        let log = open(&store(), Path::new(DIR), config, LogState::new(0, NOW));
        for offset in 0..30 {
            let batch = model::batch(offset, &[-1], 200, Codec::None);
            log.append(&[batch], &[]).await.unwrap();
        }
        log.mark_checkpointed(&log.sync().await.unwrap());
        for (seconds, expires) in [(50, false), (20, true)] {
            log.hibernate().await.unwrap();
            runtime::time::sleep(Duration::from_secs(seconds)).await;
            let retained = log.apply_retention(runtime::time::wall_clock_ms()).await.unwrap();
            assert_eq!(retained.waits_for_checkpoint, expires, "{retained:?}");
        }
    });
}

#[test]
fn a_roll_after_a_crash_reads_no_large_segment_and_snapshots_resume_after_producers_expire() {
    on_a_disk(|node| async move {
        let large = || LogConfig { segment_bytes: 20 << 20, ..LogConfig::default() };
        let batch = |offset: i64| {
            let producer =
                ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence: offset as i32 };
            let mut batch =
                BatchBuilder::new().base_offset(offset).leader_epoch(1).producer(producer);
            let now_ms = runtime::time::wall_clock_ms();
            batch.push(now_ms, None, Some(&vec![1; 1 << 20]), &[]).unwrap();
            bytes::Bytes::copy_from_slice(batch.finish().unwrap())
        };
        let store = store();
        let log = open(&store, Path::new(DIR), large(), LogState::new(0, NOW));
        for offset in 0..18 {
            log.append(&[batch(offset)], &[]).await.expect("write succeeds");
        }
        let state = log.sync().await.expect("a checkpoint");
        let log = open(&store, Path::new(DIR), large(), state);
        fail_reads(&node, &["*.log"]);
        let snapshots = || node.with_disk(|disk| disk.files("*.snapshot"));
        for offset in 18..30 {
            log.append(&[batch(offset)], &[]).await.expect("the append reads no segment");
        }
        assert!(snapshots().is_empty());
        runtime::time::sleep(Duration::from_secs(25 * 3600)).await;
        for offset in 30..50 {
            log.append(&[batch(offset)], &[]).await.expect("the append reads no segment");
        }
        assert_eq!(snapshots().len(), 1);
    });
}

#[test]
fn an_idle_log_resumes_the_deletions_of_an_earlier_run() {
    on_a_disk(|node| async move {
        let to_delete = || node.with_disk(|disk| disk.files("*.deleted")).len();
        let config = LogConfig { retention_ms: 0, file_delete_delay_ms: 60_000, ..small() };
        let mut model = Model::default();
        let log = open(&store(), Path::new(DIR), config.clone(), LogState::new(0, NOW));
        append(&log, &mut model, 0..30).await;
        while log.apply_retention(NOW + 1_000).await.expect("retention runs").waits_for_checkpoint {
            log.mark_checkpointed(&log.sync().await.expect("a checkpoint"));
        }
        let state = log.close().await.expect("a clean stop");
        assert!(to_delete() > 0, "deletion is delayed by a minute");
        // The reaper ends with the process; a new store stands for the next process.
        let store = store();
        let log = open(&store, Path::new(DIR), config, state);
        assert_eq!(store.files_to_remove(), 0);
        log.apply_retention(NOW + 2_000).await.expect("retention runs");
        assert_eq!(store.files_to_remove(), to_delete());
    });
}

#[test]
fn a_timestamp_lookup_finds_its_record_even_if_the_log_hibernates_meanwhile() {
    on_a_disk(|_| async move {
        let log = open(&store(), Path::new(DIR), small(), LogState::new(0, NOW));
        for offset in 0..30 {
            let batch = model::batch(offset, &[NOW + offset], 500, Codec::None);
            log.append(&[batch], &[]).await.expect("write succeeds");
        }
        log.hibernate().await.expect("the last index entries are written");
        log.sync().await.expect("sync succeeds");
        for polls in 1.. {
            log.hibernate().await.expect("the log hibernates");
            let mut lookup = Box::pin(log.offset_for_timestamp(NOW + 7));
            for _ in 0..polls {
                if poll_fn(|cx| Poll::Ready(lookup.as_mut().poll(cx).is_ready())).await {
                    assert!(polls > 1, "the lookup was never interrupted");
                    return;
                }
                runtime::time::sleep(Duration::from_micros(10)).await;
            }
            let (found, idle) = join(lookup, log.hibernate()).await;
            idle.expect("the log hibernates");
            assert_eq!(found.expect("lookup succeeds").map(|hit| hit.offset), Some(7));
        }
    });
}

#[test]
fn a_wal_is_read_in_pieces_where_it_cannot_be_read_at_once() {
    on_a_disk(|node| async move {
        let (dir, backend) = (Path::new("/wal"), WriteBackend::IoUring);
        let options = WalOptions { backend, ..WalOptions::default() };
        let wal = Wal::create(dir, options).await.unwrap();
        let mut payload = FrameBuilder::new(0);
        payload.append(b"acknowledged");
        wal.seal(payload, FrameTag { owner: 1, kind: 1, major: 0, minor: 0 }).unwrap();
        wal.write_queued().await.unwrap();
        wal.settle().await.unwrap();
        drop(wal);
        let mut reader = WalReader::open(dir, ReplayPoint::START, backend).await.unwrap();
        let (path, operation, error) = ("/wal/*".to_owned(), DiskOperation::Read, ErrorKind::Other);
        node.with_disk(|disk| disk.fail(FaultRule { path, operation, error, times: 3 }));
        let frame = reader.next().await.expect("a failed read-ahead is tolerated");
        assert_eq!(frame.expect("data exists").payload, &b"acknowledged"[..]);
        assert!(reader.next().await.expect("the end").is_none());
        assert_eq!(node.with_disk(|disk| disk.rules()), 0, "reads failed");
    });
}

#[test]
fn an_extent_after_a_placeholder_waits_for_the_name_of_its_file_to_be_synced() {
    on_a_disk(|node| async move {
        let log = open(&store(), Path::new(DIR), LogConfig::default(), LogState::new(0, NOW));
        let extent = |offset| model::batch(offset, &[NOW], 200, Codec::None);
        assert!(log.write_extent(&[], extent(0), |_| true).await.unwrap());
        log.append_missing(0..5).await.unwrap();
        log.mark_checkpointed(&log.sync().await.unwrap());
        let (path, operation) = (format!("*{DIR}"), DiskOperation::Sync);
        node.with_disk(|disk| {
            disk.fail(FaultRule { path, operation, error: ErrorKind::Other, times: 1 })
        });
        let written = log.write_extent(&[], extent(5), |_| true).await;
        assert!(written.is_err(), "{written:?}");
    });
}

#[test]
fn a_recheck_of_the_files_does_not_disturb_a_roll() {
    on_a_disk(|_| async move {
        let log = open(&store(), Path::new(DIR), LogConfig::default(), LogState::new(0, NOW));
        let mut model = Model::default();
        append(&log, &mut model, 0..3).await;
        let (rolled, ()) = join(log.roll(), async { log.recheck_files() }).await;
        rolled.unwrap();
        append(&log, &mut model, 3..6).await;
        check(&log, &model).await;
    });
}

#[test]
fn a_segment_is_freed_in_place_only_once_the_format_allows_holes() {
    on_a_disk(|node| async move {
        let store = store();
        store.remove_files_at_once(true);
        let log = open(&store, Path::new(DIR), LogConfig::default(), LogState::new(0, NOW));
        for offset in 0..4 {
            log.append(&[model::batch(offset, &[NOW], 1 << 20, Codec::None)], &[]).await.unwrap();
        }
        log.delete_before(4);
        log.mark_checkpointed(&log.sync().await.unwrap());
        let has_hole = async || {
            assert!(log.delete_segments(NOW, &[]).await.unwrap().waits_for_checkpoint);
            let is_zero = |bytes: &[u8]| bytes[..100] == [0; 100];
            node.with_disk(|disk| disk.inspect("/t-0/00000000000000000000.log", is_zero)).unwrap()
        };
        assert!(!has_hole().await);
        store.allow_holes();
        assert!(has_hole().await);
    });
}

#[test]
fn retention_goes_on_while_the_roll_of_a_freed_segment_finds_no_space() {
    on_a_disk(|node| async move {
        let store = store();
        store.allow_holes();
        let log = open(&store, Path::new(DIR), LogConfig::default(), LogState::new(0, NOW));
        for offset in 0..4 {
            log.append(&[model::batch(offset, &[NOW], 1 << 20, Codec::None)], &[]).await.unwrap();
        }
        log.delete_before(4);
        log.mark_checkpointed(&log.sync().await.unwrap());
        node.with_disk(|disk| disk.faults_mut().capacity = disk.used());
        for _ in 0..2 {
            assert!(log.delete_segments(NOW, &[]).await.unwrap().waits_for_checkpoint);
            assert!(!log.has_rolled_since_checkpoint(), "the roll found space");
        }
    });
}
