//! The device bytes of the batch sizes that ordinary clients send, on a new node with an NVMe drive.

use super::hosts::{Host, on_hosts};
use crate::batches::of_size;
use runtime::time::{Instant, sleep};
use std::time::Duration;

const PARTITIONS: usize = 100;
const JAVA_BATCH_BYTES: usize = 16_000;

/// Writes one batch to each partition at a time. Returns the bytes per second, and the most device
/// bytes per byte of any node.
fn ingest(nodes: usize, batch_bytes: usize, rounds: usize, settings: &'static str) -> (f64, f64) {
    let host =
        Host { shards: 1, drives: 1, drive_bytes_per_second: 3_000_000_000, settings, store: None };
    on_hosts(vec![host; nodes], async move |hosts| {
        hosts.create(PARTITIONS, nodes, &[]).await;
        let moved = |at: usize| hosts.nodes[at].with_disk(|disk| disk.moved_bytes());
        let (began, before) = (Instant::now(), Vec::from_iter((0..nodes).map(moved)));
        for _ in 0..rounds {
            hosts.produce(&[of_size(batch_bytes)]).await;
        }
        let bytes = hosts.acknowledged_bytes.get() as f64;
        let rate = bytes / began.elapsed().as_secs_f64();
        let is_flushed =
            |at| hosts.context(at).metrics.shards[0].destaged_bytes.get() as f64 >= bytes;
        while !(0..nodes).all(is_flushed) {
            sleep(Duration::from_secs(1)).await;
        }
        let per_byte = (0..nodes).map(|at| moved(at) - before[at]).max().unwrap() as f64 / bytes;
        println!(
            "{batch_bytes} B {settings}: {:.0} MB/s, {per_byte:.2} bytes per byte",
            rate / 1e6
        );
        (rate, per_byte)
    })
}

#[test]
fn batches_of_128_kib_are_written_once_on_every_replica() {
    for nodes in [1, 3] {
        assert!((1.0..=1.2).contains(&ingest(nodes, 130_000, 5, "").1));
    }
}

#[test]
fn batches_of_16_kib_are_written_twice_which_is_faster_than_as_extents() {
    let (rate, per_byte) = ingest(1, JAVA_BATCH_BYTES, 100, "");
    let (as_extents, once) = ingest(1, JAVA_BATCH_BYTES, 30, "millrace.extent.min.bytes=8192");
    assert!((2.0..=2.1).contains(&per_byte) && once < per_byte && as_extents < rate);
}
