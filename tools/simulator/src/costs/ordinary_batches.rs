//! The device bytes of the batch sizes that ordinary clients send, on a new node with an NVMe drive.

use super::hosts::{Host, on_hosts};
use crate::batches::of_size;
use runtime::time::{Instant, sleep};
use std::time::Duration;

const PARTITIONS: usize = 100;
const JAVA_BATCH_BYTES: usize = 16_000;

/// Writes `batches` to each partition in each round. Returns the most device bytes per byte of any
/// node.
fn ingest(
    nodes: usize,
    batch_bytes: usize,
    [rounds, batches]: [usize; 2],
    settings: &'static str,
) -> f64 {
    let host =
        Host { shards: 1, drives: 1, drive_bytes_per_second: 3_000_000_000, settings, store: None };
    on_hosts(vec![host; nodes], async move |hosts| {
        hosts.create(PARTITIONS, nodes, &[]).await;
        let moved = |at: usize| hosts.nodes[at].with_disk(|disk| disk.moved_bytes());
        let (began, before) = (Instant::now(), Vec::from_iter((0..nodes).map(moved)));
        for _ in 0..rounds {
            hosts.produce(&vec![of_size(batch_bytes); batches]).await;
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
        per_byte
    })
}

#[test]
fn batches_of_128_kib_are_written_once_on_every_replica() {
    for nodes in [1, 3] {
        assert!((1.0..=1.2).contains(&ingest(nodes, 130_000, [5, 1], "")));
    }
}

/// The WAL files that are prepared before the first large write has ended are still zeroed.
#[test]
fn batches_of_16_kib_are_written_twice_unless_extents_are_made_smaller() {
    assert!((2.0..=2.2).contains(&ingest(1, JAVA_BATCH_BYTES, [1, 200], "")));
    assert!(ingest(1, JAVA_BATCH_BYTES, [1, 50], "millrace.extent.min.bytes=8192") < 2.0);
}
