//! What large batches cost a drive: the syncs of each extent, and the device bytes of each byte.

use std::time::Duration;

use context::WalReason;
use futures_util::future::join;
use runtime::time::sleep;

use super::hosts::{Host, Hosts, on_hosts};
use crate::batches::of_size;

const SHARD_COUNTS: [usize; 3] = [1, 4, 32];
const SETTINGS: &str = "millrace.checkpoint.interval.ms=2000";
/// Long enough for a flush and a checkpoint.
const IDLE: Duration = Duration::from_secs(3);
/// With its write, an extent costs at most 2.5 operations of the drive.
const SYNCS_PER_EXTENT_MAX: f64 = 1.5;
const DEVICE_BYTES_PER_BYTE_MAX: f64 = 1.1;

fn host(shards: usize, drive_bytes_per_second: u64, settings: &'static str) -> Host {
    Host { shards, drives: 1, drive_bytes_per_second, settings, store: None }
}

/// Creates the topic, and the files of each partition with one batch.
async fn create(hosts: &Hosts, partitions: usize, configs: &[(&str, &str)]) {
    hosts.create(partitions, hosts.nodes.len(), configs).await;
    hosts.produce(&[of_size(150_000)]).await;
    sleep(IDLE).await;
}

/// The bytes that each node has written as extents, as a leader or a follower.
fn extent_bytes(hosts: &Hosts, node: usize) -> u64 {
    let shards = &hosts.context(node).metrics.shards;
    shards.iter().map(|it| it.produce_extent_bytes.get() + it.follower_extent_bytes.get()).sum()
}

/// The reasons for which each node has used its WAL, with their bytes.
fn wal_routes(hosts: &Hosts) -> Vec<Vec<(WalReason, u64)>> {
    let of_node = |node| {
        let metrics = &hosts.context(node).metrics;
        let all = WalReason::ALL.iter().map(|reason| (*reason, metrics.wal_route_bytes(*reason)));
        all.filter(|(_, bytes)| *bytes > 0).collect()
    };
    (0..hosts.nodes.len()).map(of_node).collect()
}

/// The most bytes that any of three nodes has stored through its WAL.
fn most_wal_bytes(hosts: &Hosts) -> u64 {
    let least_once = (0..3).map(|node| extent_bytes(hosts, node)).min().unwrap();
    hosts.acknowledged_bytes.get() - least_once
}

/// Every flush takes about one extent of each partition.
#[test]
fn an_extent_is_synced_once_however_often_its_shard_flushes() {
    const ROUNDS: usize = 8;
    let settings = "millrace.checkpoint.interval.ms=2000\nmillrace.tail.cache.bytes=2097152";
    for shards in SHARD_COUNTS {
        on_hosts(vec![host(shards, 3_000_000_000, settings)], async move |hosts| {
            let partitions = 4 * shards;
            create(hosts, partitions, &[]).await;

            hosts.nodes[0].with_disk(|disk| disk.count_syncs("/bulk-"));
            for _ in 0..ROUNDS {
                hosts.produce(&[of_size(150_000)]).await;
                sleep(Duration::from_millis(20)).await;
            }

            let syncs = hosts.nodes[0].with_disk(|disk| disk.counted_syncs());
            let per_extent = syncs as f64 / (ROUNDS * partitions) as f64;
            println!("{shards} shards: {per_extent:.2} syncs per extent");
            assert_eq!(extent_bytes(hosts, 0), hosts.acknowledged_bytes.get());
            assert!((1.0..=SYNCS_PER_EXTENT_MAX).contains(&per_extent), "{per_extent}");
        });
    }
}

#[test]
fn three_saturated_replicas_write_each_byte_once() {
    for shards in SHARD_COUNTS {
        on_hosts(vec![host(shards, 500_000_000, SETTINGS); 3], async move |hosts| {
            create(hosts, 32, &[]).await;
            let moved = |node: usize| hosts.nodes[node].with_disk(|disk| disk.moved_bytes());
            let moved_before = [0, 1, 2].map(moved);
            let acknowledged_before = hosts.acknowledged_bytes.get();

            hosts.produce(&vec![of_size(1_000_000); 5]).await;
            sleep(IDLE).await;

            let bytes = (hosts.acknowledged_bytes.get() - acknowledged_before) as f64;
            let per_byte = [0, 1, 2].map(|node| (moved(node) - moved_before[node]) as f64 / bytes);
            println!("{shards} shards: {per_byte:.2?} device bytes per byte");
            assert!(
                per_byte.iter().all(|it| (1.0..=DEVICE_BYTES_PER_BYTE_MAX).contains(it)),
                "{per_byte:?}: {:?}",
                wal_routes(hosts)
            );
        });
    }
}

/// The batches that are in flight during the stall may take the WAL, and some of those after them.
/// Whether they do depends on the moment at which the stall begins.
#[test]
fn saturated_replicas_return_to_extents_soon_after_a_stall_of_all_drives() {
    let shares = [140, 200, 230, 320].map(wal_share_after_stall);
    assert!(shares.iter().any(|share| *share > 0.0), "no stall has sent a batch to the WAL");
}

/// The share of the bytes that take the WAL if all drives stall after `begin_ms`.
fn wal_share_after_stall(begin_ms: u64) -> f64 {
    on_hosts(vec![host(1, 100_000_000, SETTINGS); 3], async move |hosts| {
        create(hosts, 12, &[]).await;
        let set_hung = |pattern| {
            for node in &hosts.nodes {
                node.with_disk(|disk| disk.faults_mut().hung = pattern);
            }
        };
        let stall = async {
            sleep(Duration::from_millis(begin_ms)).await;
            set_hung(Some("*"));
            sleep(Duration::from_millis(800)).await;
            set_hung(None);
        };

        join(hosts.produce(&vec![of_size(500_000); 40]), stall).await;
        sleep(IDLE).await;

        let share = most_wal_bytes(hosts) as f64 / hosts.acknowledged_bytes.get() as f64;
        println!("{share:.2} of the bytes took the WAL");
        assert!(share < 0.5, "{share}: {:?}", wal_routes(hosts));
        share
    })
}

/// A shard with one partition is the worst case: all its batches take the WAL until the checkpoint.
#[test]
fn a_roll_costs_a_saturated_partition_less_than_a_tenth_of_a_default_segment() {
    const WAL_BYTES_MAX: u64 = (1 << 30) / 10;
    on_hosts(vec![host(1, 500_000_000, ""); 3], async |hosts| {
        create(hosts, 1, &[("segment.bytes", "135000000")]).await;
        hosts.produce(&vec![of_size(1_000_000); 220]).await;
        sleep(IDLE).await;

        let wal_bytes = most_wal_bytes(hosts);
        println!("{wal_bytes} bytes took the WAL");
        assert!((1..WAL_BYTES_MAX).contains(&wal_bytes), "{:?}", wal_routes(hosts));
    });
}

#[test]
fn a_roll_does_not_wait_for_the_backlog_or_the_checkpoint_interval() {
    const BATCH_BYTES: usize = 1_000_000;
    on_hosts(vec![host(1, 3_000_000_000, ""); 3], async |hosts| {
        create(hosts, 1, &[("segment.bytes", "135000000")]).await;
        for _ in 0..150 {
            hosts.produce(&[of_size(BATCH_BYTES)]).await;
            sleep(Duration::from_millis(50)).await;
        }
        sleep(IDLE).await;

        let batches = most_wal_bytes(hosts) / BATCH_BYTES as u64;
        assert!((1..=2).contains(&batches), "{:?}", wal_routes(hosts));
    });
}
