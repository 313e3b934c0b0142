//! A checkpoint leaves the newest index entries out, and a power cut costs none.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use local_store::log::{Log, LogConfig, LogState, LogStore, LogStoreOptions, ReadRequest};
use record::BatchBuilder;
use runtime::Mutant;
use runtime::sim::{Crash, DiskFaults, NodeHandle, World};

use super::process::until_power_cut;
use crate::failover::mutants::assert_caught;

const DIR: &str = "/t-0";
/// Gets an index entry for each second batch.
const SMALL_BYTES: usize = 100;
/// May be an extent.
const LARGE_BYTES: usize = 50_000;
const BATCHES: i64 = 100;

pub(super) fn open_in(store: &Rc<LogStore>, dir: &str, state: LogState) -> Rc<Log> {
    let config = LogConfig { index_interval_bytes: 200, ..LogConfig::default() };
    Log::open(store, dir.into(), [7; 16], Rc::new(config), state)
}

fn open(dir: &str, state: LogState) -> Rc<Log> {
    let store = LogStore::new(LogStoreOptions::default());
    store.expect_extents(LARGE_BYTES);
    open_in(&store, dir, state)
}

/// Rises, but not with every batch.
fn timestamp_of(offset: i64) -> i64 {
    1_000 + offset + offset * 7 % 11
}

pub(super) async fn append(log: &Log, value_bytes: usize) {
    let offset = log.end_offset();
    let mut batch = BatchBuilder::new().base_offset(offset).leader_epoch(0);
    batch.push(timestamp_of(offset), None, Some(&vec![1; value_bytes]), &[]).expect("it fits");
    let batch = Bytes::copy_from_slice(batch.finish().expect("it has a record"));
    log.append(&[batch], &[]).await.expect("the disk works");
}

/// Checks the log at `checkpoint`, and continues it to its end with rolls and further checkpoints.
async fn resume(node: NodeHandle, dir: &str, checkpoint: &Cell<LogState>) {
    let (log, active) = (open(dir, checkpoint.get()), checkpoint.get().active);
    for (suffix, bytes) in [
        ("log", active.log_bytes),
        ("index", active.index_bytes),
        ("timeindex", active.time_index_bytes),
    ] {
        let path = format!("{dir}/{:020}.{suffix}", active.base_offset);
        let found = node.with_disk(|disk| disk.read(&path)).unwrap_or_default().len();
        assert!(found >= bytes as usize, "the checkpoint relies on lost bytes of {path}");
    }
    // The first reads precede the recovery of the directory.
    for offset in (0..log.end_offset()).rev().take(12) {
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: BATCHES };
        assert_eq!(log.read(request).await.expect("it was synced").next_offset, offset + 1);
    }
    for timestamp in (0..log.end_offset()).rev().take(12).map(timestamp_of) {
        let found = log.offset_for_timestamp(timestamp).await.expect("it was synced");
        assert_eq!(
            found.map(|it| it.offset),
            (0..BATCHES).find(|it| timestamp_of(*it) >= timestamp)
        );
    }
    while log.end_offset() < BATCHES {
        append(&log, SMALL_BYTES).await;
        if log.end_offset() % 40 == 0 {
            log.roll().await.expect("the disk works");
        }
        if log.end_offset() % 5 == 0 {
            checkpoint.set(log.sync().await.expect("the disk works"));
        }
    }
    log.close().await.expect("the disk works");
}

/// A log that keeps losing power ends with the same indexes as one that never does.
fn power_cuts_change_no_index(seed: u64) {
    let world = World::with_seed(seed);
    let (node, dice) = (world.add_node("node", DiskFaults::default()), world.clone());
    world.run(async move {
        for dir in ["/control-0", DIR] {
            let checkpoint = Rc::new(Cell::new(LogState::new(0, 0)));
            loop {
                if dir == DIR {
                    node.crash_at_disk_operation(1 + dice.random_below(50), Crash::PowerCut);
                }
                let checkpoint = checkpoint.clone();
                let main = async move |node| resume(node, dir, &checkpoint).await;
                if until_power_cut(&node, main).await.is_some() {
                    break;
                }
            }
        }
        let indexes = |pattern| {
            node.with_disk(|disk| {
                Vec::from_iter(disk.files(pattern).iter().map(|it| disk.read(it)))
            })
        };
        assert_eq!(indexes("/t-0/*index").len(), 6);
        assert_eq!(indexes("/t-0/*index"), indexes("/control-0/*index"));
    });
}

/// After a power cut, the WAL is put back to before a large batch that the log had synced.
fn synced_large_batch_outlives_the_wal(seed: u64) {
    let world = World::with_seed(seed);
    let node = world.add_node("node", DiskFaults::default());
    world.run(async move {
        let write = async move |_| {
            let log = open(DIR, LogState::new(0, 0));
            // After an odd number, only the batch after the large one gets an entry.
            for _ in 0..5 + seed % 2 {
                append(&log, SMALL_BYTES).await;
            }
            let backup = log.sync().await.expect("the disk works");
            for bytes in [LARGE_BYTES, SMALL_BYTES] {
                append(&log, bytes).await;
                log.sync().await.expect("the disk works");
            }
            backup
        };
        let backup = until_power_cut(&node, write).await.expect("it does not crash");
        let recover = async move |_| {
            let log = open(DIR, backup);
            log.surplus_begins_at(backup.end_offset, &[]);
            log.secure_surplus().await.expect("the disk works");
        };
        until_power_cut(&node, recover).await;
        let strays = node.with_disk(|disk| disk.files("*-stray/*.log"));
        assert_eq!(strays.len(), 1, "a committed batch was truncated as an extent");
    });
}

#[test]
fn indexes_are_the_same_after_any_power_cuts() {
    let seeds = || (1..=20).for_each(power_cuts_change_no_index);
    seeds();
    assert_caught(Mutant::UnwrittenIndexClaimed, "relies on lost bytes", seeds);
    assert_caught(Mutant::NewSegmentNameNotSynced, "relies on lost bytes", seeds);
}

#[test]
fn a_synced_large_batch_does_not_pass_for_an_extent_after_a_power_cut() {
    let seeds = || (1..=2).for_each(synced_large_batch_outlives_the_wal);
    seeds();
    assert_caught(Mutant::LargeBatchIndexedLate, "truncated as an extent", seeds);
}

#[test]
fn a_checkpoint_syncs_only_the_segment_until_a_start_would_read_a_mebibyte_again() {
    let world = World::with_seed(1);
    let node = world.add_node("node", DiskFaults::default());
    let main = async |node: NodeHandle| {
        let (log, mut costs) = (open(DIR, LogState::new(0, 0)), Vec::new());
        for _ in 0..40 {
            append(&log, 40_000).await;
            let before = node.with_disk(|disk| disk.operations());
            assert!(log.sync().await.unwrap().active.bytes_since_index < 1 << 20);
            costs.push(node.with_disk(|disk| disk.operations()) - before);
        }
        costs
    };
    let costs = world.run(async move { until_power_cut(&node, main).await.unwrap() });
    // The first two create the files. A later one also writes and syncs both indexes.
    assert_eq!(Vec::from_iter(costs[2..].iter().filter(|cost| **cost != 1)), [&5]);
}
