//! Producers on narrow and delayed links make progress, however many wait for memory.

use crate::batches::{of_size, send_once};
use crate::cluster::standalone::SoleNode;
use futures_util::future::join_all;
use runtime::sim::DiskFaults;
use runtime::time::Instant;
use std::time::Duration;

const TOPIC: &str = "edge";
const ONE_WAY: Duration = Duration::from_millis(100);
/// A link carries this much per one-way delay, so a batch takes seven seconds.
const WINDOW_BYTES: usize = 2_000;
const BATCH_BYTES: usize = 140_000;
/// As many batches as the request memory admits at once.
const PRODUCERS_AT_PEAK: usize = 10;
const RUN_TIME: Duration = Duration::from_secs(60);

/// How many requests were acknowledged in time, and how many were lost.
fn run_producers(producers: usize) -> (usize, usize) {
    let run = SoleNode::for_test(1, DiskFaults::default(), |plan| {
        (plan.checkpoint_ms, plan.wal_file_bytes) = (60_000, 2 << 20);
    });
    run.settings.set("millrace.request.memory.bytes=1048576\nmillrace.memory.bytes=68719476736\n");
    let within = run.clone();
    run.cluster.world.run(async move {
        within.start(1);
        within.create_topic(TOPIC, 1, vec![("segment.bytes", (64 << 20).to_string())]).await;
        within.write(TOPIC, 0, 100).await;
        let world = &within.cluster.world;
        world.set_distance(world.driver(), &within.node, ONE_WAY);
        world.set_window(WINDOW_BYTES);
        let end = Instant::now() + RUN_TIME;
        let counts = join_all((0..producers).map(|_| produce_until(&within, end))).await;
        counts.into_iter().fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    })
}

async fn produce_until(node: &SoleNode, end: Instant) -> (usize, usize) {
    let (at, records) = ((TOPIC.to_owned(), 0), of_size(BATCH_BYTES));
    let (mut connection, mut stored, mut lost) = (node.connect().await, 0, 0);
    while Instant::now() < end {
        if let Ok((code, _)) = send_once(&mut connection, &at, records.clone()).await {
            assert_eq!(code, 0);
            stored += usize::from(Instant::now() <= end);
        } else {
            lost += 1;
            connection = node.connect().await;
        }
    }
    (stored, lost)
}

#[test]
fn overload_slows_producers_on_slow_links_down_and_disconnects_none() {
    let (peak, _) = run_producers(PRODUCERS_AT_PEAK);
    let (stored, lost) = run_producers(2 * PRODUCERS_AT_PEAK);
    println!("{peak} batches at the peak, and {stored} at twice that load");
    assert!(peak >= 6 * PRODUCERS_AT_PEAK && stored >= peak * 8 / 10);
    assert_eq!(lost, 0);
}
