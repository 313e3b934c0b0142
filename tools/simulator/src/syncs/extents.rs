//! A log's synced state may include extents without another sync, and survives any power cut.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use local_store::log::{Log, LogState, LogStore, LogStoreOptions, ReadRequest};
use record::BatchBuilder;
use runtime::sim::{Crash, DiskFaults, NodeHandle, World};
use runtime::time::sleep;

use super::indexes::{append, open_in};
use super::process::until_power_cut;

const DIR: &str = "/t-0";
const SMALL_BYTES: usize = 100;
const LARGE_BYTES: usize = 50_000;
const BATCHES: i64 = 40;

fn open(state: LogState) -> Rc<Log> {
    let store = LogStore::new(LogStoreOptions::default());
    store.expect_extents(LARGE_BYTES);
    open_in(&store, DIR, state)
}

/// Writes an extent, and appends it as a flush does after its commit.
async fn append_extent(log: &Log) {
    let mut batch = BatchBuilder::new().base_offset(log.end_offset()).leader_epoch(0);
    batch.push(1_000, None, Some(&vec![1; LARGE_BYTES]), &[]).expect("it fits");
    let batch = Bytes::copy_from_slice(batch.finish().expect("it has a record"));
    assert!(log.write_extent(&[], batch.clone(), |_| true).await.expect("the disk works"));
    log.append(&[batch], &[]).await.expect("the disk works");
}

/// Reads the log at its synced state, as a rebuild does, and continues it to its end.
async fn resume(synced: &Cell<LogState>) {
    let log = open(synced.get());
    for offset in 0..log.end_offset() {
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
        assert_eq!(log.read(request).await.expect("it was synced").next_offset, offset + 1);
    }

    while log.end_offset() < BATCHES {
        // The extent's sync covers a small batch before it, but not one after it.
        if log.end_offset() % 2 == 0 {
            append(&log, SMALL_BYTES).await;
        }
        append_extent(&log).await;
        if log.end_offset() % 3 == 0 {
            append(&log, SMALL_BYTES).await;
        }
        log.sync_batches().await.expect("the disk works");
        assert_eq!(log.synced_state().end_offset, log.end_offset());
        synced.set(log.synced_state());
    }
}

#[test]
fn the_synced_state_after_extents_is_readable_after_any_power_cut() {
    for seed in 1..=20 {
        let world = World::with_seed(seed);
        let node = world.add_node("node", DiskFaults::default());
        let dice = world.clone();
        world.run(async move {
            let synced = Rc::new(Cell::new(LogState::new(0, 0)));
            loop {
                node.crash_at_disk_operation(1 + dice.random_below(50), Crash::PowerCut);
                let was_complete = synced.get().end_offset >= BATCHES;
                let synced = synced.clone();
                let main = async move |_| resume(&synced).await;
                if until_power_cut(&node, main).await.is_some() && was_complete {
                    break;
                }
            }
        });
    }
}

#[test]
fn batches_do_not_count_as_synced_if_the_log_is_closed_during_their_sync() {
    let world = World::with_seed(1);
    let node = world.add_node("node", DiskFaults::default());
    let main = async |node: NodeHandle| {
        let log = open(LogState::new(0, 0));
        append_extent(&log).await;
        let fail = async {
            // The first sync of a log writes its leader epochs and syncs its directory.
            while node.with_disk(|disk| disk.counted_syncs()) == 0 {
                sleep(Duration::from_micros(10)).await;
            }
            log.take_offline();
        };

        node.with_disk(|disk| disk.count_syncs(DIR));
        let (synced, ()) = join(log.sync_batches(), fail).await;
        assert!(synced.is_err());
        assert_eq!(log.synced_state().end_offset, 0);
    };
    world.run(async move { until_power_cut(&node, main).await.unwrap() });
}

#[test]
fn extents_leave_only_their_indexes_to_a_checkpoint() {
    let world = World::with_seed(1);
    let node = world.add_node("node", DiskFaults::default());
    let main = async |node: NodeHandle| {
        let log = open(LogState::new(0, 0));
        for _ in 0..2 {
            append_extent(&log).await;
        }
        log.sync().await.unwrap();

        node.with_disk(|disk| disk.count_syncs(DIR));
        for _ in 0..5 {
            append_extent(&log).await;
            log.sync_batches().await.unwrap();
        }
        assert_eq!(node.with_disk(|disk| disk.counted_syncs()), 5);
        assert_eq!(log.state_if_synced(), None);

        // The timestamps do not rise, so only the offset index has new entries.
        assert_eq!(log.sync().await.unwrap().active.index_bytes, 6 * 8);
        assert_eq!(node.with_disk(|disk| disk.counted_syncs()), 6);
    };
    world.run(async move { until_power_cut(&node, main).await.unwrap() });
}
