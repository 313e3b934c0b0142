//! Small records stay fast beside ingest that fills the drive, and the ingest keeps most of its rate.

use super::node::{Node, on_node};
use crate::batches::{of_size, send_once};
use runtime::sim::Crash;
use runtime::task::{Class, Task, spawn};
use runtime::time::{Instant, sleep};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const BYTES_PER_SECOND: u64 = 50_000_000;
const SYNC: Duration = Duration::from_micros(400);
const BATCH_BYTES: usize = 900_000;
const BULK_PRODUCERS: i32 = 4;

/// Writes a small record about every 4 ms, and returns the latencies in ascending order. With a fixed
/// pause, all would arrive at the same point of a piece.
async fn produce_small(node: &mut Node, records: usize) -> Vec<Duration> {
    let mut latencies = Vec::new();
    for _ in 0..records {
        let began = Instant::now();
        node.produce("disk", 0).await;
        latencies.push(began.elapsed());
        sleep(Duration::from_micros(2_000 + runtime::random::below(4_000))).await;
    }
    latencies.sort_unstable();
    latencies
}

/// Writes large batches until the task is dropped, and counts them in `batches`.
fn produce_bulk(node: &Node, index: i32, batches: &Rc<Cell<u32>>) -> Task<()> {
    let (run, batches, batch) = (node.run.clone(), batches.clone(), of_size(BATCH_BYTES));
    spawn(Class::Latency, async move {
        let (mut connection, at) = (run.connect().await, ("bulk".to_owned(), index));
        loop {
            assert_eq!(send_once(&mut connection, &at, batch.clone()).await.unwrap().0, 0);
            batches.update(|count| count + 1);
        }
    })
}

/// The result of `work`, and the batches per second meanwhile.
async fn with_rate<T>(batches: &Cell<u32>, work: impl Future<Output = T>) -> (T, f64) {
    let (began, before) = (Instant::now(), batches.get());
    (work.await, f64::from(batches.get() - before) / began.elapsed().as_secs_f64())
}

/// Gives the drive a bandwidth, and creates the topics `disk` and `bulk`.
async fn prepare(node: &mut Node) {
    node.run.settings.set(
        "millrace.extent.min.bytes=262144\nmillrace.tail.cache.bytes=33554432\n\
             millrace.memory.bytes=68719476736\nmillrace.wal.file.bytes=16777216\n",
    );
    node.restart(Crash::Kill).await;
    node.run.node.with_disk(|disk| {
        disk.faults_mut().sync = SYNC..2 * SYNC;
        disk.faults_mut().bytes_per_second = Some(BYTES_PER_SECOND);
    });
    node.create("disk", 1).await;
    let configs = vec![("segment.bytes", (1 << 30).to_string())];
    node.run.create_topic("bulk", BULK_PRODUCERS, configs).await;
}

#[test]
fn small_records_stay_fast_beside_ingest_at_full_speed() {
    on_node(1, 1, async |mut node| {
        prepare(&mut node).await;
        let quiet = produce_small(&mut node, 100).await;
        sleep(Duration::from_secs(3)).await;

        let batches = Rc::default();
        let _bulk = Vec::from_iter((0..BULK_PRODUCERS).map(|it| produce_bulk(&node, it, &batches)));
        // New partitions write through the WAL until their first checkpoint.
        sleep(Duration::from_secs(2)).await;
        let ((), alone) = with_rate(&batches, sleep(Duration::from_secs(1))).await;
        // The budget overshoots once before it settles.
        produce_small(&mut node, 300).await;
        let (busy, beside) = with_rate(&batches, produce_small(&mut node, 400)).await;

        println!(
            "p50 and p99: quiet {:?}, busy {:?}",
            [quiet[50], quiet[99]],
            [busy[200], busy[395]]
        );
        println!("batches per second: {alone:.1} alone, {beside:.1} beside small records");
        assert!(alone * BATCH_BYTES as f64 > 0.9 * BYTES_PER_SECOND as f64);
        // A record may also wait for the commit of an extent's reference, and each commit for a piece.
        assert!(busy[200] < 2 * quiet[50] && busy[395] < 4 * quiet[99]);
        assert!(beside > alone * 2.0 / 3.0);
    });
}

#[test]
fn sparse_records_hold_back_ingest_only_in_a_latency_topic() {
    on_node(1, 1, async |mut node| {
        prepare(&mut node).await;
        node.run.create_topic("orders", 1, vec![("millrace.class", "latency".to_owned())]).await;
        let quiet = produce_small(&mut node, 100).await[99];
        let batches = Rc::default();
        let _bulk = Vec::from_iter((0..BULK_PRODUCERS).map(|it| produce_bulk(&node, it, &batches)));
        sleep(Duration::from_secs(2)).await;
        let mut connection = node.run.connect().await;
        let mut last_of_two = async |topic: &str, gap| {
            let (at, mut latency) = ((topic.to_owned(), 0), Duration::ZERO);
            for pause in [gap, Duration::from_secs(1)] {
                let began = Instant::now();
                assert_eq!(send_once(&mut connection, &at, of_size(100)).await.unwrap().0, 0);
                latency = began.elapsed();
                sleep(pause).await;
            }
            latency
        };
        let (heartbeat, rate) =
            with_rate(&batches, last_of_two("disk", Duration::from_secs(1))).await;
        let order = last_of_two("orders", Duration::from_secs(3)).await;
        println!("{rate:.1} batches per second beside {heartbeat:?}; an order took {order:?}");
        assert!(rate * BATCH_BYTES as f64 > 0.95 * BYTES_PER_SECOND as f64);
        assert!(order < 6 * quiet, "{quiet:?} when quiet");
    });
}
