//! With three replicas a node writes large batches once, and its ingest grows with its drives.
//!
//! Bandwidth, batches, segments and the backlog are scaled down. That makes the references and the
//! rolls weigh more than with the defaults.

use super::hosts::{Host, on_hosts};
use crate::batches::of_size;
use runtime::time::{Instant, sleep};
use std::time::Duration;

const SETTINGS: &str = "millrace.wal.file.bytes=4194304\nmillrace.tail.cache.bytes=8388608\n\
    millrace.checkpoint.interval.ms=1000";
/// Long enough for a flush and a checkpoint.
const IDLE: Duration = Duration::from_secs(3);
const BATCH_BYTES: usize = 500_000;
const DEVICE_BYTES_PER_BYTE_MAX: f64 = 1.2;

#[derive(Clone, Copy, Debug)]
struct Load {
    shards: usize,
    drives: usize,
    partitions: usize,
    /// For each partition.
    batches: usize,
    configs: &'static [(&'static str, &'static str)],
}

const SPREAD: Load = Load { shards: 1, drives: 4, partitions: 16, batches: 10, configs: &[] };

/// Checks the device bytes of every node. Returns the acknowledged bytes per second.
fn ingest(load: Load) -> f64 {
    let Load { shards, drives, partitions, batches, configs } = load;
    let drive_bytes_per_second = 100_000_000;
    let host = Host { shards, drives, drive_bytes_per_second, settings: SETTINGS, store: None };
    on_hosts(vec![host; 3], async move |hosts| {
        hosts.create(partitions, 3, configs).await;
        hosts.produce(&[of_size(1)]).await;
        sleep(IDLE).await;
        let moved = || [0, 1, 2].map(|at| hosts.nodes[at].with_disk(|disk| disk.moved_bytes()));
        let (began, before) = (Instant::now(), moved());
        hosts.produce(&vec![of_size(BATCH_BYTES); batches]).await;
        let bytes = hosts.acknowledged_bytes.get() as f64;
        let rate = bytes / began.elapsed().as_secs_f64();
        sleep(IDLE).await;
        let per_byte = [0, 1, 2].map(|at| (moved()[at] - before[at]) as f64 / bytes);
        println!("{load:?}: {:.0} MB/s, {per_byte:.2?} device bytes per byte", rate / 1e6);
        assert!(per_byte.iter().all(|it| (1.0..=DEVICE_BYTES_PER_BYTE_MAX).contains(it)));
        rate
    })
}

#[test]
fn four_drives_carry_three_and_a_half_times_the_ingest_of_one() {
    for shards in [1, 4] {
        let [one, four] = [1, 4].map(|drives| ingest(Load { shards, drives, ..SPREAD }));
        assert!(four >= 3.5 * one, "{shards} shards: {four:.0} against {one:.0} bytes/s");
    }
}

#[test]
fn batches_are_written_once_if_all_replicas_must_acknowledge_them() {
    for drives in [1, 4] {
        ingest(Load { drives, batches: 3, configs: &[("min.insync.replicas", "3")], ..SPREAD });
    }
}

#[test]
fn batches_are_written_once_across_rolls() {
    let configs = &[("segment.bytes", "80000000")];
    ingest(Load { drives: 2, partitions: 1, batches: 360, configs, ..SPREAD });
}
