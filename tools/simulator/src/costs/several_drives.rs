//! With three replicas a node writes large batches once, and its ingest grows with its drives.

use super::hosts::{Host, Hosts, TOPIC, on_hosts};
use crate::batches::{of_size, send_once};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep};
use std::time::Duration;

const SETTINGS: &str = "millrace.wal.file.bytes=4194304\nmillrace.checkpoint.interval.ms=2000";
/// Long enough for a flush and a checkpoint.
const IDLE: Duration = Duration::from_secs(3);
const DRIVE_BYTES_PER_SECOND: f64 = 100e6;
const BATCH_BYTES: usize = 250_000;
const PARTITIONS: usize = 16;
const DEVICE_BYTES_PER_BYTE_MAX: f64 = 1.2;
const DEFAULT_SEGMENT_BYTES: f64 = (1 << 30) as f64;

fn three_hosts(shards: usize, drives: usize) -> Vec<Host> {
    let drive_bytes_per_second = DRIVE_BYTES_PER_SECOND as u64;
    vec![Host { shards, drives, drive_bytes_per_second, settings: SETTINGS, store: None }; 3]
}

/// Creates the topic, and waits for its first checkpoint.
async fn create(hosts: &Hosts, partitions: usize, configs: &[(&str, &str)]) {
    hosts.create(partitions, 3, configs).await;
    hosts.produce(&[of_size(10_000)]).await;
    sleep(IDLE).await;
}

/// Offers batches at the bandwidth of all drives, without waiting for responses, and checks the device
/// bytes of every node. Returns the bytes per second up to the last acknowledgement.
fn ingest(shards: usize, drives: usize, min_in_sync: &'static str, batches: usize) -> f64 {
    on_hosts(three_hosts(shards, drives), async move |hosts| {
        create(hosts, PARTITIONS, &[("min.insync.replicas", min_in_sync)]).await;
        let moved = || [0, 1, 2].map(|at| hosts.nodes[at].with_disk(|disk| disk.moved_bytes()));
        let (batch, mut producers) = (of_size(BATCH_BYTES), Vec::new());
        let interval = BATCH_BYTES as f64 / DRIVE_BYTES_PER_SECOND / drives as f64;
        let (began, before) = (Instant::now(), moved());
        for nth in 0..batches {
            let (index, due) = (nth % PARTITIONS, Duration::from_secs_f64(interval * nth as f64));
            let (mut connection, batch) = (hosts.connect(index % 3).await, batch.clone());
            producers.push(spawn(Class::Latency, async move {
                sleep(due.saturating_sub(began.elapsed())).await;
                let sent = send_once(&mut connection, &(TOPIC.into(), index as i32), batch).await;
                assert_eq!(sent.unwrap().0, 0);
            }));
        }
        futures_util::future::join_all(producers).await;
        let bytes = (batches * batch.len()) as f64;
        let rate = bytes / began.elapsed().as_secs_f64();
        sleep(IDLE).await;
        let per_byte = [0, 1, 2].map(|at| (moved()[at] - before[at]) as f64 / bytes);
        println!("{shards} shards, {drives} drives: {:.0} MB/s, {per_byte:.2?}", rate / 1e6);
        assert!(per_byte.iter().all(|it| (1.0..=DEVICE_BYTES_PER_BYTE_MAX).contains(it)));
        rate
    })
}

#[test]
fn four_drives_carry_three_and_a_half_times_the_ingest_of_one() {
    let ratio = |shards| {
        let [one, four] = [1, 4].map(|drives| ingest(shards, drives, "2", 128 * drives));
        four / one
    };
    let ratios = [1, 4].map(ratio);
    assert!(ratios.iter().all(|ratio| *ratio >= 3.5), "{ratios:?}");
}

#[test]
fn batches_are_written_once_if_all_replicas_must_acknowledge_them() {
    for drives in [1, 4] {
        ingest(1, drives, "3", 64);
    }
}

/// Batches take the WAL from a full segment to the next checkpoint, whatever the segment's size. A
/// shard with one partition is the worst case.
#[test]
fn the_batches_that_take_the_wal_at_a_roll_are_few_for_a_segment_of_the_default_size() {
    on_hosts(three_hosts(1, 2), async |hosts| {
        create(hosts, 1, &[("segment.bytes", "135000000")]).await;
        let through_wal = async |batches| {
            hosts.produce(&vec![of_size(2 * BATCH_BYTES); batches]).await;
            sleep(Duration::from_millis(200)).await;
            [0, 1, 2].map(|at| {
                let shard = &hosts.context(at).metrics.shards[0];
                let once = shard.produce_extent_bytes.get() + shard.follower_extent_bytes.get();
                hosts.acknowledged_bytes.get() - once
            })
        };
        let at_roll = through_wal(440).await;
        assert_eq!(through_wal(10).await, at_roll, "extents have resumed");
        let per_byte = at_roll.map(|bytes| 1.0 + 2.0 * bytes as f64 / DEFAULT_SEGMENT_BYTES);
        println!("{at_roll:?} bytes through the WAL: {per_byte:.2?}");
        assert!(per_byte.iter().all(|it| *it <= DEVICE_BYTES_PER_BYTE_MAX));
    });
}
