//! The shards of a node share the syncs of a drive.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use local_store::log::{Leave, LogState, LogStore, LogStoreOptions};
use runtime::Mutant;
use runtime::fs::{File, FileSystem, OpenOptions};
use runtime::sim::{DiskFaults, DiskOperation, FaultRule, NodeHandle, World};
use runtime::time::{Instant, sleep, timeout};

use super::indexes::{append, open_in};
use super::process::until_power_cut;
use crate::failover::mutants::assert_caught;

const SHARDS: usize = 32;

async fn open() -> FileSystem {
    FileSystem::open("/").await.expect("it opens").expect("it can be synced as a whole")
}

/// Runs a script with one handle per shard.
fn on_shards(seed: u64, script: impl AsyncFnOnce(NodeHandle, Vec<FileSystem>) + 'static) {
    let world = World::with_seed(seed);
    let node = world.add_node("node", DiskFaults::default());
    let main = async |node| script(node, join_all((0..SHARDS).map(|_| open())).await).await;
    world.run(async move { until_power_cut(&node, main).await.expect("it does not crash") });
}

/// Shards write and sync while other syncs run, and the first one is cancelled.
fn sync_covers_earlier_writes(seed: u64) {
    on_shards(seed, async |node, handles| {
        let shard = async |(nth, handle): (u64, &FileSystem)| {
            sleep(Duration::from_micros(200 * nth)).await;
            let path = format!("/{nth}");
            let file = File::open(&path, &OpenOptions::REPLACE).await.expect("it opens");
            file.write_all_at(0, Bytes::from_static(b"records")).await.expect("it is written");
            let limit = Duration::from_micros(if nth == 0 { 300 } else { 10_000_000 });
            let synced = timeout(limit, handle.sync()).await.is_ok_and(|it| it.is_ok());
            let is_durable = node.with_disk(|disk| disk.is_durable(&path)) == Some(true);
            assert!(nth == 0 || (synced && is_durable), "the sync missed {path}");
        };
        join_all((0..).zip(&handles).map(shard)).await;
    });
}

/// One failure reaches the shards that wait and a shard that syncs later, but no later handle.
fn failure_reaches_every_shard(seed: u64) {
    on_shards(seed, async |node, handles| {
        let (path, operation) = ("/".to_owned(), DiskOperation::Sync);
        let rule = FaultRule { path, operation, error: ErrorKind::Other, times: 1 };
        node.with_disk(|disk| disk.fail(rule));
        let mut results = join_all(handles[1..].iter().map(FileSystem::sync)).await;
        open().await.sync().await.expect("a drive that returns starts afresh");
        results.push(handles[0].sync().await);
        assert!(results.iter().all(Result::is_err), "a shard missed the failure of a sync");
    });
}

#[test]
fn a_shared_sync_begins_after_the_writes_of_each_caller() {
    (1..=5).for_each(sync_covers_earlier_writes);
    assert_caught(Mutant::RunningSyncShared, "the sync missed", || sync_covers_earlier_writes(1));
}

#[test]
fn a_failed_sync_is_reported_to_every_shard() {
    failure_reaches_every_shard(1);
    assert_caught(Mutant::SyncErrorNotShared, "missed the failure", || {
        failure_reaches_every_shard(1)
    });
}

#[test]
fn thirty_two_shards_sync_four_drives_concurrently_and_each_twice() {
    const SYNC_TIME: Duration = Duration::from_millis(10);
    const DRIVES: [&str; 4] = ["/a", "/b", "/c", "/d"];
    on_shards(1, async |node, _| {
        for drive in DRIVES {
            node.with_disk(|disk| {
                disk.faults_mut().volumes.push((drive.into(), u64::MAX));
                disk.faults_mut().sync = SYNC_TIME..SYNC_TIME + Duration::from_nanos(1);
                disk.put(format!("{drive}/meta.properties"), b"").unwrap();
            });
        }
        let mut shards = Vec::new();
        for shard in 0..SHARDS {
            let options = LogStoreOptions { syncfs_logs_min: 1, ..Default::default() };
            let (store, mut logs) = (LogStore::new(options), Vec::new());
            store.use_several_drives();
            for drive in DRIVES {
                store.open_file_system(drive.as_ref()).await.unwrap();
                let log = open_in(&store, &format!("{drive}/t-{shard}"), LogState::new(0, 0));
                append(&log, 10).await;
                log.sync().await.unwrap();
                append(&log, 10).await;
                logs.push(log);
            }
            shards.push((store, logs));
        }
        let (began, before) = (Instant::now(), node.with_disk(|disk| disk.operations()));
        let synced = shards.iter().map(|(store, logs)| store.sync_all(logs, Leave::Open));
        assert!(join_all(synced).await.iter().all(Result::is_ok));
        // A simulated sync takes one operation per dirty file, and one for the drive.
        let per_drive = SHARDS as u32 + 2;
        assert_eq!(node.with_disk(|disk| disk.operations()) - before, 4 * u64::from(per_drive));
        assert!(began.elapsed() < SYNC_TIME * (per_drive + 1), "in virtual time");
    });
}
