//! The rates of a host with 32 shards and four drives of 3 GB/s, beside the limits of its drives.
//!
//! `LARGE_HOST_SHARDS=32` runs the whole host. The default is two shards with their share of the
//! bandwidth. Simulated drives are in memory, so most measurements last under a tenth of a second.

use super::distant_store::DistantStore;
use super::hosts::{ALL_NODES, Host, Hosts, STEP_TIMEOUT, THE_TOPIC, TOPIC, on_hosts};
use crate::fetch_session::{FetchSession, Positions};
use crate::shared::topic_name;
use bytes::Bytes;
use futures_util::future::{join, join_all};
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use record::BatchBuilder;
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};
use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const DRIVES: usize = 4;
const DRIVE_BYTES_PER_SECOND: u64 = 3_000_000_000;
/// One shard's share of all drives, in bytes per second.
const SHARD_RATE: f64 = (DRIVES as u64 * DRIVE_BYTES_PER_SECOND / 32) as f64;
/// The share of its limit that each kind of work must reach.
const SHARE_MIN: f64 = 0.7;
/// Four batches fit into a fetch.
const VALUE_BYTES: usize = 262_000;
/// The part of the work that is timed: all of it, or without its start and its stragglers.
const WHOLE: Range<f64> = 0.0..1.0;
const MIDDLE: Range<f64> = 0.3..0.8;

fn shards() -> usize {
    std::env::var("LARGE_HOST_SHARDS").map_or(2, |it| it.parse().expect("a number of shards"))
}

/// [`SHARE_MIN`] for work that keeps a shard on one drive at a time. A few shards may all choose the
/// same drive.
fn serial_share_min() -> f64 {
    if shards() < 32 { SHARE_MIN / DRIVES as f64 } else { SHARE_MIN }
}

/// The host, and the bytes per second of all its drives.
fn host(settings: &'static str) -> (Host, f64) {
    let shards = shards();
    let limit = shards as f64 * SHARD_RATE;
    let drive_bytes_per_second = limit as u64 / DRIVES as u64;
    (Host { shards, drives: DRIVES, drive_bytes_per_second, settings, store: None }, limit)
}

/// Makes `host` node 2 of a cluster. Its peers have one drive with twice its bandwidth.
fn with_peers(host: Host, settings: &'static str) -> Vec<Host> {
    let drive_bytes_per_second = 2 * DRIVES as u64 * host.drive_bytes_per_second;
    let peer = Host { drives: 1, drive_bytes_per_second, settings, ..host.clone() };
    vec![peer.clone(), peer, host]
}

/// Batches of one record. Each key occurs twice.
fn batches(count: usize) -> Vec<Bytes> {
    let value = vec![b'v'; VALUE_BYTES];
    let batch = |nth: usize| {
        let mut batch = BatchBuilder::new();
        batch.push(wall_clock_ms(), Some(&(nth / 2).to_be_bytes()), Some(&value), &[]).unwrap();
        Bytes::copy_from_slice(batch.finish().unwrap())
    };
    (0..count).map(batch).collect()
}

/// The bytes per second by which `gauge` changes during `part` of a change by so many batches.
async fn rate(batches: usize, part: Range<f64>, gauge: impl Fn() -> u64) -> f64 {
    let initial = gauge();
    let done = || gauge().abs_diff(initial) as f64;
    let reach = async |share: f64| {
        while done() < share * (batches * VALUE_BYTES) as f64 {
            sleep(Duration::from_micros(500)).await;
        }
        (Instant::now(), done())
    };
    let timed = timeout(STEP_TIMEOUT, async { (reach(part.start).await, reach(part.end).await) });
    let (first, last) = timed.await.unwrap_or_else(|_| panic!("stuck after {} bytes", done()));
    (last.1 - first.1) / (last.0 - first.0).as_secs_f64()
}

/// Prints a row, and returns the share of the limit that the work reaches.
fn report(work: &str, rate: f64, limit: f64) -> f64 {
    let share = rate / limit;
    println!("{work}: {:.2} of {:.2} GB/s ({:.0}%)", rate / 1e9, limit / 1e9, 100.0 * share);
    share
}

/// Writes two batches to each partition: a new one uses the WAL until its first checkpoint.
async fn warm_up(hosts: &Hosts) {
    for batch in batches(2) {
        hosts.produce(&[batch]).await;
        sleep(Duration::from_secs(1)).await;
    }
}

/// Fills each partition up to `count` batches.
async fn ingest(hosts: &Hosts, partitions: usize, count: usize) -> f64 {
    warm_up(hosts).await;
    let measured = rate(partitions * (count - 2), WHOLE, || hosts.acknowledged_bytes.get());
    join(measured, hosts.produce(&batches(count)[2..])).await.0
}

/// Closes the segments with so many further batches, and empties the caches of the only node.
async fn roll_and_restart(hosts: &Hosts, count: usize) {
    hosts.configure(THE_TOPIC, "segment.bytes", "1048576").await;
    sleep(Duration::from_millis(100)).await;
    hosts.produce(&batches(count)).await;
    hosts.stop(0).await;
    hosts.start(0);
    hosts.settle().await;
    sleep(Duration::from_secs(2)).await;
}

/// Reads `count` batches of each partition, with one consumer for each.
async fn read(hosts: &Hosts, partitions: usize, count: usize) -> f64 {
    let bytes = Cell::new(0);
    let consume = async |index: usize| {
        let (mut connection, mut offset) = (hosts.connect(0).await, 0);
        while offset < count as i64 {
            let wanted = Positions::from([((TOPIC.to_owned(), index as i32), offset)]);
            let request = FetchSession::default().request(&wanted).with_session_epoch(-1);
            let found = &connection.call(&request).await.unwrap().responses[0].partitions[0];
            assert_eq!(found.error_code, 0);
            let records = found.records.as_deref().unwrap_or_default();
            offset += record::batches(records).count() as i64;
            bytes.update(|bytes| bytes + records.len() as u64);
        }
    };
    let measured = rate(partitions * count, WHOLE, || bytes.get());
    join(measured, join_all((0..partitions).map(consume))).await.0
}

#[test]
fn ingest_reads_and_compaction_use_most_of_the_drives() {
    const BATCHES: usize = 24;
    let (host, limit) = host("log.cleaner.backoff.ms=3600000");
    let partitions = 4 * host.shards;
    on_hosts(vec![host], async move |hosts| {
        // Fetches copy from a compacted topic, as they do after a miss in the page cache.
        hosts.create(partitions, 1, &[("cleanup.policy", "compact")]).await;
        let ingest = report("ingest", ingest(hosts, partitions, BATCHES).await, limit);
        roll_and_restart(hosts, 1).await;
        let reads = report("reads", read(hosts, partitions, BATCHES).await, limit);

        let moved = || hosts.nodes[0].with_disk(|disk| disk.moved_bytes());
        let (node, moved_before) = (hosts.context(0), moved());
        let cleaned = || node.metrics.shards.iter().map(|it| 2 * it.compacted_bytes.get()).sum();
        let begin = hosts.configure(ALL_NODES, "log.cleaner.backoff.ms", "1000");
        let (cleaned, ()) = join(rate(partitions * BATCHES, WHOLE, cleaned), begin).await;
        // Without a page cache, each of the cleaner's four scans reads from the drive.
        let per_byte =
            (moved() - moved_before) as f64 / (partitions * BATCHES * VALUE_BYTES) as f64;
        assert!(per_byte < 5.0, "{per_byte} device bytes per compacted byte");
        let compaction = report("compaction", cleaned, limit / per_byte);
        assert!(ingest > SHARE_MIN && reads > SHARE_MIN && compaction > serial_share_min());
    });
}

#[test]
fn replicated_ingest_uses_most_of_the_drives() {
    let (host, limit) = host("");
    let partitions = 3 * host.shards.next_multiple_of(DRIVES);
    on_hosts(with_peers(host, ""), async move |hosts| {
        hosts.create(partitions, 3, &[("min.insync.replicas", "3")]).await;
        // The more shards, the less memory is left for each.
        let count = if shards() < 32 { 20 } else { 12 };
        let ingested = ingest(hosts, partitions, count).await;
        assert!(report("ingest, three replicas", ingested, limit) > SHARE_MIN);
    });
}

/// The rate at which node 2 copies so many batches after `begin`. Its shards notice that at
/// different times, so the sources hold all reads back until then.
async fn copy(hosts: &Hosts, batches: usize, begin: impl FnOnce()) -> f64 {
    let (sources, node) = (&hosts.nodes[..2], &hosts.nodes[2]);
    for source in sources {
        source.with_disk(|disk| disk.faults_mut().hung = Some("*/bulk-*/*.log"));
    }
    begin();
    sleep(Duration::from_secs(5)).await;
    for source in sources {
        source.pause();
        source.with_disk(|disk| disk.faults_mut().hung = None);
    }
    sleep(Duration::from_millis(60)).await;
    sources.iter().for_each(runtime::sim::NodeHandle::resume);
    let rate = rate(batches, MIDDLE, || node.with_disk(|disk| disk.used())).await;
    hosts.settle().await;
    rate
}

#[test]
fn catch_up_and_a_rebuild_use_most_of_the_drives() {
    const BATCHES: usize = 24;
    let (host, limit) = host("millrace.checkpoint.interval.ms=500");
    // The sources keep little in memory.
    let settings = "millrace.tail.cache.bytes=1048576\nmillrace.checkpoint.interval.ms=500";
    let partitions = 2 * host.shards;
    on_hosts(with_peers(host, settings), async move |hosts| {
        let (node, drive) = (&hosts.nodes[2], Path::new("/drive3"));
        for source in &hosts.nodes[..2] {
            hosts.world.set_distance(source, node, Duration::from_millis(1));
        }
        hosts.create(partitions, 1, &[]).await;
        hosts.stop(2).await;
        hosts.settle().await;
        ingest(hosts, partitions, BATCHES).await;
        sleep(Duration::from_secs(2)).await;
        let copied = copy(hosts, partitions * BATCHES, || hosts.start(2)).await;
        let catch_up = report("catch-up", copied, limit);

        sleep(Duration::from_secs(1)).await;
        node.with_disk(|disk| disk.delete(drive)).unwrap();
        sleep(Duration::from_secs(3)).await;
        let replace = || node.with_disk(|disk| disk.make_dir(drive)).unwrap();
        let copied = copy(hosts, partitions / DRIVES * BATCHES, replace).await;
        let rebuild = report("rebuild of a drive", copied, limit / DRIVES as f64);
        assert!(catch_up > serial_share_min() && rebuild > SHARE_MIN);
    });
}

/// Both need large segments, which fit into memory for one shard only. Their limits are per shard.
#[test]
fn one_shard_uploads_and_deletes_its_share_of_the_drives() {
    let (host, _) =
        host("remote.log.storage.system.enable=true\nmillrace.remote.url=file:///unused");
    let (count, store) = (if host.shards < 32 { 1_024 } else { 2_048 }, DistantStore::default());
    let (received, drive_bytes_per_second) = (store.received_bytes.clone(), DRIVE_BYTES_PER_SECOND);
    let host =
        Host { shards: 1, drives: 1, drive_bytes_per_second, store: Some(Arc::new(store)), ..host };
    on_hosts(vec![host], async move |hosts| {
        hosts.create(1, 1, &[("file.delete.delay.ms", "0")]).await;
        warm_up(hosts).await;
        hosts.produce(&vec![batches(1).remove(0); count]).await;
        // With a second closed segment, the uploads lag.
        roll_and_restart(hosts, 5).await;
        hosts.configure(THE_TOPIC, "remote.storage.enable", "true").await;
        let uploaded = rate(count, MIDDLE, || received.load(Ordering::Relaxed)).await;
        let uploads = report("uploads, one shard", uploaded, SHARD_RATE);

        // A truncation takes as long as a write.
        let (node, ms) = (&hosts.nodes[0], Duration::from_millis);
        node.with_disk(|disk| disk.faults_mut().write = ms(4)..ms(6));
        let topic = DeleteTopicState::default().with_name(Some(topic_name(TOPIC)));
        let request = DeleteTopicsRequest::default().with_topics(vec![topic]);
        let response = hosts.connect(0).await.call(&request.with_timeout_ms(10_000)).await;
        assert_eq!(response.unwrap().responses[0].error_code, 0);
        let freed = rate(count, MIDDLE, || node.with_disk(|disk| disk.used())).await;
        let deletion = report("deletion, one shard", freed, SHARD_RATE);
        assert!(uploads > SHARE_MIN && deletion > 1.0);
    });
}
