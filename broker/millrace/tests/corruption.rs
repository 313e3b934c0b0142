//! Missing and corrupt segments: they are found, repaired from a replica, and never become a silent
//! gap.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::LazyLock;

use client::Assigned;
use protocol::ErrorCode;

use crate::node::address::own_host;
use crate::node::cluster::{Cluster, NODES, wait_ready};
use crate::node::records::create;
use crate::node::requests::{TOPIC, alter};
use crate::node::segments::*;
use crate::node::{Node, eventually};

const KEYS: u32 = 35;
const FAST_SCRUB: [&str; 2] =
    ["millrace.scrub.interval.ms=200", "millrace.scrub.bytes.per.second=67108864"];

pub fn dir(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.home(node).join("data/t-0")
}

/// Writes four segments and waits until these nodes have flushed them; returns their content.
pub fn fill(cluster: &Cluster, nodes: &[usize]) -> Vec<u8> {
    write_large(&cluster.bootstrap(), 0..KEYS);
    eventually("the replicas have flushed all records", || {
        let stored = stored_bytes(&dir(cluster, nodes[0]));
        let is_complete = headers(&stored).len() >= KEYS as usize
            && nodes[1..].iter().all(|node| stored_bytes(&dir(cluster, *node)) == stored);
        is_complete.then_some(stored)
    })
}

fn wait_repaired(cluster: &Cluster, node: usize, valid: &[u8]) {
    eventually("the replica is repaired", || {
        stored_bytes(&dir(cluster, node)).starts_with(valid).then_some(())
    });
}

/// Kills the node and returns its log.
fn log_of(cluster: &mut Cluster, node: usize) -> String {
    let mut stderr = cluster.running[node].as_mut().unwrap().stderr.take().unwrap();
    cluster.kill(node);
    let mut log = String::new();
    stderr.read_to_string(&mut log).unwrap();
    log
}

#[test]
fn the_cleaner_repairs_a_missing_segment_instead_of_merging_over_it() {
    let mut cluster = Cluster::start_with(|_| "log.cleaner.backoff.ms=50\n".to_owned());
    cluster.create_configured("t", 1, 3, &[SMALL_SEGMENTS]);
    fill(&cluster, &[0, 1, 2]);
    let leader = cluster.leader("t", 0);
    cluster.stop(leader);
    remove_segment(&segment_files(&dir(&cluster, leader))[1], true);
    cluster.restart(leader);
    // Room to merge all segments into one.
    for (key, value) in [("segment.bytes", "16777216"), ("cleanup.policy", "compact")] {
        eventually("the config is altered", || {
            let altered = alter(&mut cluster.connect(leader), TOPIC, "t", key, Some(value));
            (altered == ErrorCode::None).then_some(())
        });
    }
    eventually("the leader's own files have every key", || {
        let stored = headers(&stored_bytes(&dir(&cluster, leader)));
        (stored.iter().map(|batch| batch.records_count).sum::<i32>() >= KEYS as i32).then_some(())
    });
    let keys = eventually("the leader serves fetches", || {
        fetch_keys(&mut cluster.connect(leader), 0).ok()
    });
    assert_eq!(keys, (0..KEYS).collect());
}

#[test]
fn the_scrubber_repairs_a_running_follower_that_no_consumer_reads() {
    let cluster = Cluster::start_with(|_| FAST_SCRUB.join("\n"));
    cluster.create_configured("t", 1, 3, &[SMALL_SEGMENTS]);
    let valid = fill(&cluster, &[0, 1, 2]);
    let follower = (cluster.leader("t", 0) + 1) % NODES;
    let faults: [fn(&[PathBuf]); 6] = [
        |files| _ = flip_bit(&files[3], 1),
        |files| _ = flip_bit(&files[1], 4),
        |files| remove_segment(&files[1], false),
        |files| remove_segment(&files[2], true),
        |files| remove_segment(&files[0], true),
        |files| {
            let dir = files[0].parent().unwrap();
            std::fs::rename(dir, dir.ancestors().nth(2).unwrap().join("removed")).unwrap();
        },
    ];
    for fault in faults {
        fault(&segment_files(&dir(&cluster, follower)));
        wait_repaired(&cluster, follower, &valid);
    }
}

#[test]
fn replicas_that_are_corrupt_in_different_places_of_a_segment_repair_each_other() {
    let cluster = Cluster::start_with(|_| FAST_SCRUB.join("\n"));
    cluster.create_configured("t", 1, 3, &[SMALL_SEGMENTS]);
    let valid = fill(&cluster, &[0, 1, 2]);
    (0..NODES).for_each(|node| cluster.pause(node));
    for (node, batch) in [(0, 2), (1, 6), (2, 6), (2, 2)] {
        flip_bit(&segment_files(&dir(&cluster, node))[0], batch);
    }
    (0..NODES).for_each(|node| cluster.resume(node));
    (0..NODES).for_each(|node| wait_repaired(&cluster, node, &valid));
}

#[test]
fn a_single_node_reports_missing_segments_to_consumers_the_log_and_metrics() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[SMALL_SEGMENTS]);
    write_large(&node.address, 0..KEYS);
    assert!(node.stop().success());
    let files = segment_files(&data.path().join("t-0"));
    remove_segment(&files[0], true);
    remove_segment(&files[2], false);

    let node = Node::start(data.path(), 1, &[]);
    for offset in [0, 10, 25] {
        assert_eq!(fetch_keys(&mut node.connect(), offset), Err(ErrorCode::CorruptMessage));
    }
    assert_eq!(fetch_keys(&mut node.connect(), 30), Ok((30..KEYS).collect()));
    node.kill();

    let metrics = format!("{}:9644", own_host());
    let listen = format!("millrace.metrics.listen={metrics}");
    let (_node, log) = Node::start_listening(data.path(), 1, &[FAST_SCRUB[0], &listen]);
    log.wait_for("offsets 0 to 9 are missing");
    log.wait_for("offsets 20 to 29 are missing");
    eventually("a pass ends", || (metric(&metrics, "scrub_passes_total") > 0.0).then_some(()));
    assert_eq!(metric(&metrics, "scrub_corrupt_segments"), 2.0);
    assert!(metric(&metrics, "scrubbed_bytes_total") > 10.0 * LARGE_BYTES as f64);
}

#[test]
fn catch_up_passes_corruption_on_the_only_complete_replica_and_a_valid_copy_repairs_both() {
    /// More partitions than Raft groups: another one shares the group of partition 0.
    const PARTITIONS: i32 = 12;
    let (corrupt, valid_copy, lagging) = (0, 1, 2);
    let mut cluster = Cluster::start_with(|_| "millrace.tail.cache.bytes=1048576\n".to_owned());
    cluster.create_configured("t", PARTITIONS, 3, &[SMALL_SEGMENTS]);
    cluster.stop(lagging);
    let valid = fill(&cluster, &[corrupt, valid_copy]);
    cluster.stop(valid_copy);
    cluster.stop(corrupt);
    let lost = flip_bit(&segment_files(&dir(&cluster, corrupt))[1], 4);

    static METRICS_HOST: LazyLock<Ipv4Addr> = LazyLock::new(own_host);
    cluster.settings = |node| format!("millrace.metrics.listen={}:964{node}\n", *METRICS_HOST);
    let starting = [corrupt, lagging].map(|node| (node, cluster.spawn(node, &cluster.home(node))));
    for (node, child) in starting {
        cluster.running[node] = Some(wait_ready(child));
    }
    for partition in 0..PARTITIONS {
        write_record(&cluster.bootstrap(), partition, KEYS, Some(Vec::new()));
    }
    for node in [corrupt, lagging] {
        // Retriable, because the stopped replica may still have the batch.
        let read = fetch_keys(&mut cluster.connect(node), 0);
        assert_eq!(read, Err(ErrorCode::KafkaStorageError));
    }
    let after = fetch_keys(&mut cluster.connect(lagging), lost + 1).unwrap();
    assert!(after.is_superset(&(lost as u32 + 1..KEYS).collect()), "{after:?}");
    let metrics = format!("{}:964{lagging}", *METRICS_HOST);
    assert_eq!(metric(&metrics, "copy_skipped_offsets_total"), 1.0);
    assert!(metric(&metrics, "catch_up_urgent_bytes_total") > 0.0);

    cluster.restart(valid_copy);
    wait_repaired(&cluster, corrupt, &valid);
    wait_repaired(&cluster, lagging, &valid);
    let log = log_of(&mut cluster, lagging);
    assert!(log.lines().any(|line| line.contains("copy skipped") && line.contains("t-0")), "{log}");
}

#[test]
fn a_reassignment_passes_corruption_on_the_only_replica_and_keeps_it_an_error() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", 1, 1, &[SMALL_SEGMENTS]);
    let source = cluster.leader("t", 0);
    let target = (source + 1) % NODES;
    fill(&cluster, &[source]);
    cluster.stop(source);
    let files = segment_files(&dir(&cluster, source));
    flip_bit(&files[0], 0);
    remove_segment(&files[2], true);
    cluster.restart(source);

    let replicas = vec![target as i32 + 1];
    let wanted = [Assigned { topic: "t".to_owned(), partition: 0, replicas }];
    eventually("the reassignment starts", || cluster.client().reassign(&wanted).ok());
    eventually("the reassignment ends", || (cluster.leader("t", 0) == target).then_some(()));
    cluster.kill(target);
    cluster.restart(target);
    eventually("the target serves fetches", || fetch_batches(&mut cluster.connect(target), 1).ok());
    let mut connection = cluster.connect(target);
    let unreadable: BTreeSet<i64> = (0..i64::from(KEYS))
        .filter(|offset| fetch_batches(&mut connection, *offset) == Err(ErrorCode::CorruptMessage))
        .collect();
    assert_eq!(unreadable, (20..30).chain([0]).collect());
}
