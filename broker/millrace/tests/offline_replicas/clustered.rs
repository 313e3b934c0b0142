//! Three nodes, and a topic whose partitions share one Raft group that node 1 prefers to lead.

use std::ops::Range;
use std::path::PathBuf;

use protocol::ErrorCode;
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::{BrokerId, CreateTopicsRequest};

use super::fixtures::{Broken, bytes_in, read, send, spilled_bytes, wait_described};
use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::requests::{TOPIC, alter, delete_records, name, text};

const MIB: u64 = 1 << 20;
/// Fifty such records are several segments of a spill log, and more than the Raft log keeps.
const LARGE: usize = 100_000;

fn start() -> Cluster {
    let cluster =
        Cluster::start_with(|_| "millrace.shards=1\nmillrace.tail.cache.bytes=1048576\n".into());
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids([1, 2, 3].map(BrokerId).into())
    };
    let configs = [("retention.ms", "-1"), ("segment.bytes", "1048576")].map(|(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(name("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..2).map(assignment).collect())
        .with_configs(configs.into());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    assert_eq!(cluster.connect(0).call(&request).expect("a response").topics[0].error_code, 0);
    for index in 0..2 {
        write(&cluster, index, 0..1, 10);
        for node in 0..NODES {
            let flushed = || bytes_in(&data(&cluster, node), &format!("t-{index}"), ".log") > 0;
            eventually("a segment", || flushed().then_some(()));
        }
    }
    cluster
}

fn data(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.home(node).join("data")
}

fn break_replica(cluster: &Cluster, node: usize, index: i32) -> Broken {
    Broken::replace_by_file(&data(cluster, node).join(format!("t-{index}")))
}

fn running(cluster: &Cluster) -> impl Iterator<Item = usize> {
    (0..NODES).filter(|node| cluster.running[*node].is_some())
}

/// Sends each record until some node acknowledges it.
fn write(cluster: &Cluster, index: i32, numbers: Range<i64>, bytes: usize) {
    for number in numbers {
        let accepts =
            |node| send(&mut cluster.connect(node), index, number, bytes) == ErrorCode::None;
        eventually("an acknowledgement", || running(cluster).any(accepts).then_some(()));
    }
}

/// Waits until a node serves records `0..count`. A retry after a failover may repeat a record.
fn wait_readable(cluster: &Cluster, node: usize, index: i32, count: i64) {
    eventually("all records", || {
        let mut numbers = read(&mut cluster.connect(node), index).ok()?;
        numbers.dedup();
        numbers.into_iter().eq(0..count).then_some(())
    });
}

/// Waits until every node reports these offline replicas, the others in sync, and a leader.
fn wait_offline(cluster: &Cluster, index: usize, offline: &[i32]) {
    let isr: Vec<i32> = (1..=3).filter(|node| !offline.contains(node)).collect();
    for node in running(cluster) {
        wait_described(&mut cluster.connect(node), index, |it| {
            it.offline == offline && it.isr == isr && isr.contains(&it.leader)
        });
    }
}

/// Waits until a node that has applied fifty large records has spilled them and dropped most of
/// them again. It drops all if its peers have checkpointed the last one by then.
fn wait_spill_trimmed(cluster: &Cluster, node: usize) {
    eventually("a flush", || (cluster.metric(node, "undestaged_bytes") == 0).then_some(()));
    let spilled = || spilled_bytes(&data(cluster, node));
    eventually("the spill log is trimmed", || (spilled() <= 2 * MIB).then_some(()));
}

/// Waits until a node's segments hold what another's do.
fn wait_same_segments(cluster: &Cluster, nodes: [usize; 2], index: i32) {
    let bytes = |node| bytes_in(&data(cluster, node), &format!("t-{index}"), ".log");
    eventually("equal segments", || (bytes(nodes[0]) == bytes(nodes[1])).then_some(()));
}

#[test]
fn a_leader_whose_files_fail_is_replaced_and_rebuilt_from_its_peers_after_a_restart() {
    let mut cluster = start();
    let failed = cluster.leader("t", 0);
    let other = (failed + 1) % NODES;
    let broken = break_replica(&cluster, failed, 0);
    write(&cluster, 0, 1..2, 10);
    wait_offline(&cluster, 0, &[failed as i32 + 1]);
    wait_offline(&cluster, 1, &[]);
    assert_eq!(send(&mut cluster.connect(failed), 0, 0, 1), ErrorCode::KafkaStorageError);
    assert_eq!(read(&mut cluster.connect(failed), 0), Err(ErrorCode::KafkaStorageError));

    write(&cluster, 0, 2..50, LARGE);
    write(&cluster, 1, 1..5, 10);
    wait_readable(&cluster, failed, 1, 5);
    wait_spill_trimmed(&cluster, failed);

    let altered = alter(&mut cluster.connect(other), TOPIC, "t", "min.insync.replicas", Some("3"));
    assert_eq!(altered, ErrorCode::None);
    eventually("NOT_ENOUGH_REPLICAS", || {
        let code = send(&mut cluster.connect(cluster.leader("t", 0)), 0, 49, 1);
        (code == ErrorCode::NotEnoughReplicas).then_some(())
    });

    cluster.kill(failed);
    cluster.restart(failed);
    wait_offline(&cluster, 0, &[failed as i32 + 1]);
    drop(broken);
    wait_offline(&cluster, 0, &[]);
    write(&cluster, 0, 50..51, 10);
    wait_readable(&cluster, failed, 0, 51);
    wait_same_segments(&cluster, [failed, other], 0);
}

#[test]
fn two_partitions_of_one_group_that_fail_on_different_nodes_both_stay_available() {
    let mut cluster = start();
    let broken = [break_replica(&cluster, 0, 0), break_replica(&cluster, 1, 1)];
    wait_offline(&cluster, 0, &[1]);
    wait_offline(&cluster, 1, &[2]);
    (0..2).for_each(|index| write(&cluster, index, 1..30, LARGE));

    // Now either remaining node lacks one of the two partitions.
    cluster.kill(2);
    for index in 0..2 {
        write(&cluster, index, 30..35, 10);
        wait_readable(&cluster, cluster.leader("t", index as usize), index, 35);
    }
    drop(broken);
    cluster.restart(2);
    for index in 0..2 {
        wait_offline(&cluster, index as usize, &[]);
        (0..NODES).for_each(|node| wait_readable(&cluster, node, index, 35));
    }
}

/// Starts node 3 while node 1 is down and node 2's replica of partition 0 is `broken`, and then
/// brings back both.
fn catch_up_from_the_offline_replica(cluster: &mut Cluster, broken: Broken) {
    // The only complete replica of partition 0 is gone; partition 1 needs node 3 for its majority.
    cluster.kill(0);
    cluster.restart(2);
    write(cluster, 1, 2..5, 10);
    wait_readable(cluster, 2, 1, 5);

    cluster.restart(0);
    drop(broken);
    wait_offline(cluster, 0, &[]);
}

#[test]
fn a_lagging_node_catches_up_with_its_group_from_a_leader_whose_replica_is_offline() {
    let mut cluster = start();
    cluster.kill(2);
    write(&cluster, 0, 1..49, LARGE);
    wait_readable(&cluster, 1, 0, 49);
    eventually("a flush", || (cluster.metric(1, "undestaged_bytes") == 0).then_some(()));
    let broken = break_replica(&cluster, 1, 0);
    write(&cluster, 0, 49..50, LARGE);
    write(&cluster, 1, 1..2, 10);
    wait_readable(&cluster, 1, 1, 2);
    eventually("a spill log", || (spilled_bytes(&data(&cluster, 1)) > 0).then_some(()));

    catch_up_from_the_offline_replica(&mut cluster, broken);
    (0..NODES).for_each(|node| wait_readable(&cluster, node, 0, 50));
}

#[test]
fn a_spill_log_that_no_majority_can_replace_is_trimmed_to_the_log_start_offset() {
    let mut cluster = start();
    cluster.kill(2);
    let broken = break_replica(&cluster, 1, 0);
    write(&cluster, 0, 1..50, LARGE);
    let spilled = || spilled_bytes(&data(&cluster, 1));
    eventually("a large spill log", || (spilled() >= 49 * LARGE as u64).then_some(()));
    eventually("the deletion", || {
        let deleted = delete_records(&mut cluster.connect(0), "t", [0], 45, 1_000);
        (deleted[0].1 == 45).then_some(())
    });
    wait_spill_trimmed(&cluster, 1);

    write(&cluster, 1, 1..2, 10);
    wait_readable(&cluster, 1, 1, 2);
    catch_up_from_the_offline_replica(&mut cluster, broken);
}
