//! The log start offset is replicated: retention and DeleteRecords never expose purged records
//! again.

use protocol::ErrorCode;

use crate::node::cluster::{Cluster, NODES};
use crate::node::records::create;
use crate::node::requests::{TOPIC, alter, batch, delete_records, produce};
use crate::node::{Node, eventually};

const BATCHES: i64 = 7;
const TOPIC_CONFIGS: [(&str, &str); 3] =
    [("segment.bytes", "1048576"), ("retention.ms", "-1"), ("file.delete.delay.ms", "0")];

/// Only the first node checks retention while a test runs.
fn first_node_checks_retention(index: usize) -> String {
    let interval_ms = if index == 0 { 100 } else { 3_600_000 };
    format!("log.retention.check.interval.ms={interval_ms}\n")
}

/// Creates a topic with a partition that prefers the first node and spans several segments.
fn fill(cluster: &Cluster, topic: &str) -> usize {
    cluster.create_configured(topic, 6, 3, &TOPIC_CONFIGS);
    let partitions = cluster.client().describe_topic(topic).expect("it exists").partitions;
    let partition = partitions.iter().position(|p| p.replicas[0] == 1).expect("they are spread");
    append(cluster, topic, partition, BATCHES);
    // Segments that are flushed after the log start moved wait for the next periodic check.
    let last = format!("data/{topic}-{partition}/{:020}.log", BATCHES - 1);
    eventually("all replicas have flushed the batches", || {
        let is_flushed =
            |node| cluster.home(node).join(&last).metadata().is_ok_and(|it| it.len() > 0);
        (0..NODES).all(is_flushed).then_some(())
    });
    partition
}

/// Appends batches of one record, two to a segment, until the log ends at `end`.
fn append(cluster: &Cluster, topic: &str, partition: usize, end: i64) {
    let records = batch(400_000, None);
    while offsets(cluster, topic, partition).1 < end {
        let mut leader = cluster.connect(cluster.leader(topic, partition));
        produce(&mut leader, topic, [partition as i32], &records);
    }
}

/// Log start offset and high watermark, from the leader.
fn offsets(cluster: &Cluster, topic: &str, partition: usize) -> (i64, i64) {
    eventually("the leader responds", || {
        let described = cluster.client().describe_topic(topic).ok()?;
        let found = &described.partitions[partition];
        (found.start_offset.min(found.end_offset) >= 0)
            .then_some((found.start_offset, found.end_offset))
    })
}

/// Lowers a retention limit until the log starts at `start`, then lifts it.
fn purge(cluster: &Cluster, (topic, partition): (&str, usize), limit: (&str, &str), start: i64) {
    let set = |value| {
        eventually("the config is altered", || {
            let error = alter(&mut cluster.connect(0), TOPIC, topic, limit.0, Some(value));
            (error == ErrorCode::None).then_some(())
        });
    };
    set(limit.1);
    eventually("retention purges", || {
        (offsets(cluster, topic, partition).0 >= start).then_some(())
    });
    set("-1");
}

/// Base offset of the oldest segment on a node.
fn first_segment(cluster: &Cluster, node: usize, topic: &str, partition: usize) -> Option<i64> {
    let dir = cluster.home(node).join("data").join(format!("{topic}-{partition}"));
    let names = std::fs::read_dir(dir).ok()?.filter_map(|entry| Some(entry.ok()?.file_name()));
    names.filter_map(|name| name.to_str()?.split_once(".log")?.0.parse().ok()).min()
}

#[test]
fn records_purged_by_retention_stay_purged_after_a_failover_and_a_restart() {
    let mut cluster = Cluster::start_with(first_node_checks_retention);
    let (by_time, by_size) = (("time", fill(&cluster, "time")), ("size", fill(&cluster, "size")));
    purge(&cluster, by_time, ("retention.ms", "1"), BATCHES);
    purge(&cluster, by_size, ("retention.bytes", "1000000"), 4);
    let assert_purged = |cluster: &Cluster| {
        assert_eq!(offsets(cluster, by_time.0, by_time.1), (BATCHES, BATCHES));
        assert_eq!(offsets(cluster, by_size.0, by_size.1), (4, BATCHES));
    };
    cluster.kill(0);
    assert_purged(&cluster);
    for follower in 1..NODES {
        eventually("followers delete their segments", || {
            let first = |(topic, partition)| first_segment(&cluster, follower, topic, partition);
            (first(by_time).is_none_or(|base| base == BATCHES) && first(by_size) == Some(4))
                .then_some(())
        });
    }
    cluster.kill(1);
    cluster.restart(1);
    assert_purged(&cluster);
}

#[test]
fn a_replica_that_was_down_during_retention_adopts_the_log_start_offset() {
    let mut cluster = Cluster::start_with(first_node_checks_retention);
    let partition = fill(&cluster, "t");
    cluster.kill(2);
    purge(&cluster, ("t", partition), ("retention.bytes", "1000000"), 4);
    cluster.restart(2);
    cluster.wait_in_sync("t");
    let only_there =
        client::Assigned { topic: "t".to_owned(), partition: partition as i32, replicas: vec![3] };
    cluster.client().reassign(&[only_there]).expect("the reassignment starts");
    eventually("node 3 leads", || (cluster.leader("t", partition) == 2).then_some(()));
    assert_eq!(offsets(&cluster, "t", partition), (4, BATCHES));
}

#[test]
fn delete_records_without_a_timeout_succeeds_on_a_sole_replica() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    for _ in 0..3 {
        assert_eq!(produce(&mut connection, "t", [0], &batch(1, None)), [0]);
    }
    assert_eq!(delete_records(&mut connection, "t", [0], 1, 0), [(ErrorCode::None, 1)]);
    assert_eq!(delete_records(&mut connection, "t", [0], 2, -1), [(ErrorCode::None, 2)]);
    let beyond_the_end = delete_records(&mut connection, "t", [0], 9, 0);
    assert_eq!(beyond_the_end, [(ErrorCode::OffsetOutOfRange, -1)]);
}

#[test]
fn delete_records_without_a_timeout_does_not_wait_for_other_replicas() {
    let cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, &TOPIC_CONFIGS);
    append(&cluster, "t", 0, 2);
    let delete = |offset| {
        eventually("the leader responds", || {
            let mut leader = cluster.connect(cluster.leader("t", 0));
            let result = delete_records(&mut leader, "t", [0], offset, 0)[0];
            (result.0 != ErrorCode::NotLeaderOrFollower).then_some(result)
        })
    };
    assert_eq!(delete(9), (ErrorCode::OffsetOutOfRange, -1));
    assert_eq!(delete(1), (ErrorCode::RequestTimedOut, 0));
    eventually("a retry finds it done", || (delete(1) == (ErrorCode::None, 1)).then_some(()));
}
