//! Tests of deletions that a crash interrupts, that overtake the creation of their files, or that
//! find no free space.

use super::SoleNode;
use crate::cluster::client::Client;
use crate::cluster::produce::Producer;
use crate::cluster::{Feature, Features, consume, liveness, topics};
use runtime::sim::{Crash, DiskFaults};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// Long enough for retention to expire records and remove their files.
const EXPIRY_TIME: Duration = Duration::from_secs(8);

/// Deletes a topic with records in segments, and kills the node at its `operation`-th disk change
/// from then on.
async fn delete_and_crash(sole: Rc<SoleNode>, operation: u64) -> bool {
    sole.cluster.start(0);
    sole.create_topic("doomed", 3, Vec::new()).await;
    for partition in 0..3 {
        sole.write("doomed", partition, 100).await;
    }
    let segments = || sole.node.with_disk(|disk| disk.files("/data/doomed-*.log")).len();
    while segments() < 3 {
        sleep(Duration::from_millis(50)).await;
    }
    sole.node.crash_at_disk_operation(operation, Crash::Kill);
    let crashed = {
        let sole = sole.clone();
        async move {
            sole.node.ended().await;
            sole.cluster.start(0);
        }
    };
    let restarts = spawn(Class::Latency, crashed);
    // The deletion releases the records.
    sole.cluster.last_copies.forget(|_| true);
    sole.delete_topic("doomed").await;
    sole.node.with_disk(|disk| disk.clear_rules());
    let crashed = timeout(Duration::from_secs(1), restarts).await.is_ok();
    liveness::nodes_agree(&sole.cluster).await.unwrap();
    crashed
}

#[test]
fn no_directory_of_a_deleted_topic_outlives_a_crash_anywhere_in_the_deletion() {
    let mut crashes = 0;
    for operation in 1..40 {
        let disk = DiskFaults { ordered_metadata: true, ..DiskFaults::default() };
        let sole = SoleNode::for_test(operation, disk, |plan| plan.checkpoint_ms = 100);
        let crashed = sole.cluster.world.run(delete_and_crash(sole.clone(), operation));
        crashes += u64::from(crashed);
        assert_eq!(sole.cluster.violations.take(), Vec::<String>::new(), "operation {operation}");
    }
    assert!(crashes > 4, "only {crashes} crashes");
}

/// Fills several segments, and crashes the node at its `operation`-th disk change while they expire
/// and a consumer polls. Returns whether it crashed after the log start offset had moved.
async fn expire_and_crash(sole: Rc<SoleNode>, operation: u64, crash: Crash) -> bool {
    let cluster = &sole.cluster;
    sole.start(1);
    let (name, topic) = cluster.plan.all_topics().remove(0);
    Client::new(cluster).create_topic(&name, topic).await.unwrap();
    let mut producer = Producer::idempotent(cluster).await;
    for _ in 0..20 {
        assert!(producer.write(&(name.clone(), 0)).await);
    }
    let consumer = spawn(Class::Latency, consume::consume(cluster.clone()));
    // The first retention check comes later than this flush.
    sleep(Duration::from_secs(1)).await;
    sole.node.crash_at_disk_operation(operation, crash);
    let crashed = timeout(EXPIRY_TIME, sole.node.ended()).await.is_ok();
    let has_moved = cluster.marks.borrow().contains_key("retention moved a log start offset");
    sole.node.with_disk(|disk| disk.clear_rules());
    if crashed {
        sole.start(2);
        liveness::read_everything(cluster).await.unwrap();
    }
    sleep(EXPIRY_TIME).await;
    cluster.quiet.set(true);
    consumer.await;
    liveness::read_everything(cluster).await.unwrap();
    crashed && has_moved
}

#[test]
fn a_crash_anywhere_in_retention_leaves_a_log_that_is_readable_from_its_start_offset() {
    let mut crashes = 0;
    // The erasure of the WAL runs at the same time, and has about as many operations.
    for (operation, crash) in (1..130).flat_map(|at| [(at, Crash::Kill), (at, Crash::PowerCut)]) {
        let sole = SoleNode::for_test(operation, DiskFaults::default(), |plan| {
            plan.features = Features::of(&[Feature::Retention]);
            (plan.topics, plan.producer_features) = (Vec::new(), Vec::new());
            (plan.checkpoint_ms, plan.value_bytes, plan.pipelining) = (100, 1_000, false);
            plan.wal_file_bytes = 1 << 20;
        });
        let cluster = &sole.cluster;
        crashes += u64::from(cluster.world.run(expire_and_crash(sole.clone(), operation, crash)));
        cluster.check_last_exit(0);
        assert_eq!(cluster.verdict(Ok(())).failure, None, "{crash:?} at {operation}");
    }
    assert!(crashes > 5, "only {crashes} crashes after the log start offset had moved");
}

/// Deletes a topic as soon as its first file appears. Returns whether directories were still
/// unfinished then.
async fn delete_at_the_first_file(sole: Rc<SoleNode>) -> bool {
    const PARTITIONS: i32 = 16;
    sole.start(1);
    let files = |pattern| sole.node.with_disk(|disk| disk.files(pattern)).len();
    let write = async {
        sole.create_topic("brief", PARTITIONS, Vec::new()).await;
        for partition in 0..PARTITIONS {
            sole.write("brief", partition, 100).await;
        }
        std::future::pending().await
    };
    let first_file = async {
        while files("/data/brief-") == 0 {
            sleep(Duration::from_micros(100)).await;
        }
    };
    futures_lite::future::or(write, first_file).await;
    // The deletion releases the records.
    sole.cluster.last_copies.forget(|_| true);
    let is_unfinished = files("/data/brief-*/partition.metadata") < files("/data/brief-");
    sole.delete_topic("brief").await;
    liveness::nodes_agree(&sole.cluster).await.unwrap();
    assert_eq!(files("/data/brief-"), 0);
    is_unfinished
}

#[test]
fn a_topic_that_is_deleted_while_its_directories_are_created_leaves_no_file() {
    let mut races = 0;
    for seed in 1..40 {
        let sole = SoleNode::for_test(seed, DiskFaults::default(), |plan| plan.checkpoint_ms = 100);
        races += u64::from(sole.cluster.world.run(delete_at_the_first_file(sole.clone())));
        sole.cluster.check_last_exit(0);
        assert_eq!(sole.cluster.violations.take(), Vec::<String>::new(), "seed {seed}");
    }
    assert!(races > 10, "only {races} races");
}

/// Writes records that no checkpoint covers, fills the disk, and deletes them. Returns the bytes
/// that their segments still take.
async fn trim_without_space(sole: Rc<SoleNode>, loses_ballast: bool) -> u64 {
    let segment_bytes = || sole.node.with_disk(|disk| disk.used_below("/data/big-0"));
    sole.start(1);
    for topic in ["big", "orders"] {
        sole.create_topic(topic, 1, Vec::new()).await;
    }
    while segment_bytes() < 2 << 20 {
        sole.write("big", 0, 100_000).await;
    }
    sleep(Duration::from_secs(2)).await;
    // Its flush needs space, and must precede the next checkpoint.
    sole.write("orders", 0, 100).await;
    sole.node.with_disk(|disk| {
        if loses_ballast {
            disk.put("/data/.millrace/ballast", &[]).unwrap();
        }
        disk.faults_mut().capacity = disk.used();
    });
    sleep(Duration::from_secs(2)).await;
    sole.cluster.last_copies.forget(|at| at.0 == "big");
    let (mut client, big) = (Client::new(&sole.cluster), ("big".to_owned(), 0));
    let end = topics::delete_before(&mut client, &big, -1).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let kept = segment_bytes();
    sole.crash(Crash::PowerCut).await;
    sole.node.with_disk(|disk| disk.faults_mut().capacity = DiskFaults::default().capacity);
    sole.start(1);
    assert_eq!((sole.write("big", 0, 100).await, sole.write("orders", 0, 100).await), (end, 1));
    kept
}

#[test]
fn records_after_the_last_checkpoint_are_freed_on_a_disk_without_any_space() {
    for (seed, extent_bytes_min) in [(1, 0), (2, 1_000), (3, 0), (4, 1_000)] {
        let kept = [false, true].map(|loses_ballast| {
            let sole = SoleNode::for_test(seed, DiskFaults::default(), |plan| {
                (plan.features, plan.extent_bytes_min) =
                    (Features::of(&[]), Some(extent_bytes_min));
                (plan.checkpoint_ms, plan.wal_file_bytes) = (600_000, 8 << 20);
                plan.tail_cache_bytes = 4 << 20;
            });
            let kept = sole.cluster.world.run(trim_without_space(sole.clone(), loses_ballast));
            assert_eq!(sole.cluster.violations.take(), Vec::<String>::new(), "seed {seed}");
            kept
        });
        assert!(kept[0] < 10_000, "seed {seed}: {kept:?}");
        assert!(kept[1] >= 2 << 20, "seed {seed}: the deletion needed no space: {kept:?}");
    }
}
