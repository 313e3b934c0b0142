//! A new leader may not know of an offline replica yet: either it has just restarted and missed the
//! announcements, or the replica's node has.

use super::sick_disks::within;
use super::{RETRY_PAUSE, STEP_TIMEOUT, Trio, on_cluster};
use crate::batches::of_size;
use runtime::time::{Instant, sleep, timeout};
use std::path::Path;
use std::time::Duration;

/// With the short election timeout, a node can lead before the next announcement arrives.
const SETTINGS: &str = "log.dirs=/data/a,/data/b\nmillrace.tuning=latency\n\
    millrace.checkpoint.interval.ms=100";
const PARTITION: (&str, i32) = ("t", 0);

/// Node 0 restarts after node 1 has lost its replica's drive, and while node 2 is down.
fn restart_beside_an_offline_replica(seed: u64, downtime: Duration) {
    on_cluster(seed, SETTINGS, async move |trio| {
        let image = || trio.context(0).metrics.image().unwrap();
        let placement = || {
            let image = image();
            image.placement(image.topic(PARTITION.0).unwrap(), PARTITION.1).unwrap()
        };
        trio.write(PARTITION).await;
        sleep(Duration::from_secs(3)).await;

        let drive = trio.drives_with(1, PARTITION)[0];
        trio.nodes[1].with_disk(|disk| disk.delete(Path::new(drive))).unwrap();
        trio.write(PARTITION).await;
        let is_offline = || image().offline.affects(placement().id);
        within(STEP_TIMEOUT, Instant::now(), "the replica goes offline", is_offline).await;

        for node in [&trio.nodes[0], &trio.nodes[2]] {
            node.kill();
            node.ended().await;
        }
        sleep(downtime).await;
        trio.start(0);

        assert_only_node_0_is_in_sync(&trio, seed).await;
    });
}

/// Node 0 keeps running without a majority, until node 1 returns without its replica's drive.
fn return_without_a_drive(seed: u64, downtime: Duration) {
    on_cluster(seed, SETTINGS, async move |trio| {
        trio.write(PARTITION).await;
        sleep(Duration::from_secs(3)).await;

        let drive = trio.drives_with(1, PARTITION)[0];
        for node in [&trio.nodes[1], &trio.nodes[2]] {
            node.kill();
            node.ended().await;
        }
        trio.nodes[1].with_disk(|disk| disk.delete(Path::new(drive))).unwrap();
        sleep(downtime).await;
        trio.start(1);

        assert_only_node_0_is_in_sync(&trio, seed).await;
    });
}

/// Node 0 must lead and reject every batch, because `min.insync.replicas` is 2.
async fn assert_only_node_0_is_in_sync(trio: &Trio, seed: u64) {
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(8) {
        let offer = trio.offer(0, PARTITION, of_size(256));
        let offset = timeout(Duration::from_secs(2), offer).await.ok().flatten();
        assert_eq!(offset, None, "seed {seed}: acknowledged with one replica in sync");
        sleep(RETRY_PAUSE).await;
    }

    let image = trio.context(0).metrics.image().unwrap();
    let placement = image.placement(image.topic(PARTITION.0).unwrap(), PARTITION.1).unwrap();
    assert_eq!(placement.leader, Some(image.node));
}

#[test]
fn a_restarted_leader_does_not_count_an_offline_replica_as_in_sync() {
    // Announcements are a second apart, so each run restarts at another time between two.
    for seed in 1..=8 {
        restart_beside_an_offline_replica(seed, Duration::from_millis(125 * seed));
    }
}

#[test]
fn a_new_leader_does_not_count_a_replica_that_has_just_returned_without_its_drive() {
    for seed in 1..=4 {
        return_without_a_drive(seed, Duration::from_millis(1_000 + 130 * seed));
    }
}
