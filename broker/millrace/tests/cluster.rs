//! Three node processes: acknowledged records survive the death of any one of them, and clients see
//! a single cluster.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, Connection, NewTopic};
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest, MetadataRequest};

use crate::node::cluster::{Cluster, NODES, wait_ready};
use crate::node::eventually;
use crate::node::numbers::{read_numbers, write_number};
use crate::node::process::CapturedLog;
use crate::node::requests::{known, name};

/// Writes numbers; those that were retried may be in the log twice and are added to `again`.
fn write(cluster: &Cluster, topic: &str, numbers: std::ops::Range<u32>, again: &mut BTreeSet<u32>) {
    for number in numbers {
        if write_number(&cluster.bootstrap(), topic, number) > 1 {
            again.insert(number);
        }
    }
}

fn assert_all(seen: &BTreeMap<u32, usize>, count: u32, again: &BTreeSet<u32>) {
    let missing: Vec<u32> = (0..count).filter(|number| !seen.contains_key(number)).collect();
    assert!(missing.is_empty(), "acknowledged but lost: {missing:?}");
    let twice: Vec<&u32> = seen
        .iter()
        .filter(|(n, times)| **times > 1 && !again.contains(n))
        .map(|(n, _)| n)
        .collect();
    assert!(twice.is_empty(), "sent once but stored twice: {twice:?}");
}

#[test]
fn acknowledged_records_survive_the_death_of_each_node_in_turn() {
    let mut cluster = Cluster::start();
    cluster.create("t", 4);
    let mut again = BTreeSet::new();
    let mut written = 0;
    write(&cluster, "t", 0..40, &mut again);
    written += 40;
    for round in 0..NODES {
        let leader = cluster.leader("t", round);
        cluster.kill(leader);
        write(&cluster, "t", written..written + 40, &mut again);
        written += 40;
        assert_all(&read_numbers(&cluster.bootstrap(), "t"), written, &again);
        cluster.restart(leader);
        cluster.wait_in_sync("t");
    }
    assert_all(&read_numbers(&cluster.bootstrap(), "t"), written, &again);
}

#[test]
fn a_restarted_node_never_reports_an_older_leader_epoch() {
    let mut cluster = Cluster::start();
    cluster.create("t", 4);
    let epochs = |cluster: &Cluster, node: usize| -> Vec<i32> {
        let request = MetadataRequest::default().with_topics(None);
        let response = cluster.connect(node).call(&request).expect("a response");
        let topic = response.topics.iter().find(|topic| topic.name == Some(name("t")));
        let mut partitions = topic.expect("the topic exists").partitions.clone();
        partitions.sort_by_key(|partition| partition.partition_index);
        partitions.iter().map(|partition| partition.leader_epoch).collect()
    };
    for node in 0..NODES {
        let before = epochs(&cluster, node);
        cluster.kill(node);
        cluster.restart(node);
        let after = epochs(&cluster, node);
        let is_as_new = before.iter().zip(&after).all(|(before, after)| before <= after);
        assert!(is_as_new, "node {node}: {before:?}, then {after:?}");
        cluster.wait_in_sync("t");
    }
}

/// The latest offset of partition 0, as one node reports it.
fn reported_end(connection: &mut Connection, topic: &str) -> (ErrorCode, i64) {
    let partition =
        ListOffsetsPartition::default().with_current_leader_epoch(-1).with_timestamp(-1);
    let topic = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let response = connection.call(&request).expect("a response");
    let reported = &response.topics[0].partitions[0];
    (known(reported.error_code), reported.offset)
}

#[test]
fn the_first_end_offset_from_a_new_leader_covers_all_acknowledged_records() {
    let mut cluster = Cluster::start();
    cluster.create("t", 1);
    let mut written = 0;
    for _ in 0..2 * NODES {
        for number in written..written + 10 {
            write_number(&cluster.bootstrap(), "t", number);
        }
        written += 10;
        let leader = cluster.leader("t", 0);
        let (code, acknowledged) = reported_end(&mut cluster.connect(leader), "t");
        assert!(code == ErrorCode::None && acknowledged >= i64::from(written));
        let others = (0..NODES).filter(|node| *node != leader);
        let mut others: Vec<Connection> = others.map(|node| cluster.connect(node)).collect();
        cluster.kill(leader);
        // Poll in a tight loop, so that the next leader is queried as soon as it is elected.
        let reported = eventually("a new leader responds", || {
            for _ in 0..100 {
                for other in &mut others {
                    match reported_end(other, "t") {
                        (ErrorCode::None, end) => return Some(end),
                        (
                            ErrorCode::NotLeaderOrFollower
                            | ErrorCode::LeaderNotAvailable
                            | ErrorCode::OffsetNotAvailable,
                            _,
                        ) => {}
                        (code, _) => panic!("{code:?}"),
                    }
                }
            }
            None
        });
        assert!(reported >= acknowledged, "{reported} of {acknowledged} acknowledged");
        cluster.restart(leader);
        cluster.wait_in_sync("t");
    }
}

#[test]
fn after_cluster_wait_any_node_can_create_a_replicated_topic() {
    let cluster = Cluster::start();
    for (node, address) in cluster.bootstrap().split(',').enumerate() {
        let new = NewTopic {
            name: format!("at-{node}"),
            partitions: Some(2),
            replication: Some(3),
            configs: Vec::new(),
        };
        let mut client = Client::connect(address).expect("the node accepts");
        client.create_topic(&new).expect("the topic is created");
    }
}

/// The number of connections that a node has accepted on its peer listener.
fn accepted(cluster: &Cluster, index: usize) -> usize {
    const ESTABLISHED: &str = "01";
    let host = u32::from_ne_bytes(cluster.hosts[index].octets());
    let own = format!("{host:08X}:{:04X}", 9093);
    let table = std::fs::read_to_string("/proc/net/tcp").expect("/proc is mounted");
    // Columns: number, local address, remote address, state.
    let words = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    words.filter(|words| words[1] == own && words[3] == ESTABLISHED).count()
}

#[test]
fn no_shard_has_more_than_one_connection_to_a_node_whose_shards_host_the_same_groups() {
    const SHARDS: usize = 2;
    let cluster = Cluster::start();
    cluster.create("t", (SHARDS * NODES) as i32);
    for node in 0..NODES {
        eventually("the node knows all leaders and has only the connections Raft needs", || {
            let asked = MetadataRequest::default().with_topics(None);
            let response = cluster.connect(node).call(&asked).ok()?;
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let knows_leaders = partitions.all(|partition| partition.leader_id.0 > 0);
            (knows_leaders && accepted(&cluster, node) == SHARDS * (NODES - 1)).then_some(())
        });
    }
}

#[test]
fn a_cluster_that_was_killed_as_a_whole_has_everything_it_acknowledged() {
    let mut cluster = Cluster::start();
    cluster.create("t", 2);
    let mut again = BTreeSet::new();
    write(&cluster, "t", 0..60, &mut again);
    (0..NODES).for_each(|index| cluster.kill(index));
    let spawned: Vec<_> = (0..NODES).map(|i| cluster.spawn(i, &cluster.home(i))).collect();
    cluster.running = spawned.into_iter().map(|child| Some(wait_ready(child))).collect();
    write(&cluster, "t", 60..80, &mut again);
    assert_all(&read_numbers(&cluster.bootstrap(), "t"), 80, &again);
}

#[test]
fn a_node_that_missed_more_than_the_raft_logs_hold_catches_up_and_can_lead() {
    let mut cluster = Cluster::start();
    cluster.create("t", 4);
    let mut again = BTreeSet::new();
    write(&cluster, "t", 0..20, &mut again);
    let absent = cluster.leader("t", 0);
    cluster.kill(absent);
    write(&cluster, "t", 20..60, &mut again);
    cluster.create_with("u", 2, 2);
    // A clean shutdown empties the Raft log, so the others no longer have the missed entries.
    let others: Vec<usize> = (0..NODES).filter(|node| *node != absent).collect();
    for node in others.clone() {
        cluster.stop(node);
        cluster.restart(node);
        write(&cluster, "t", 60..61, &mut again);
    }
    again.insert(60);
    cluster.restart(absent);
    write(&cluster, "t", 61..70, &mut again);
    cluster.wait_caught_up(absent, "t");
    // With one of the others down, every majority needs the node that caught up.
    cluster.kill(others[0]);
    write(&cluster, "t", 70..80, &mut again);
    assert_all(&read_numbers(&cluster.bootstrap(), "t"), 80, &again);
    let topics = cluster.client().topics().expect("topics are listed");
    assert!(topics.iter().any(|topic| topic.name == "u"), "metadata that it missed");
}

/// The first node can never meet its disk reserve, so it rejects produce requests from startup.
fn full_disk_of_the_first(index: usize) -> String {
    let reserve: u64 = if index == 0 { 1 << 60 } else { 0 };
    format!("auto.leader.rebalance.enable=false\nmillrace.disk.reserve.bytes={reserve}\n")
}

#[test]
fn a_node_with_a_full_disk_leaves_leadership_to_others() {
    let cluster = Cluster::start_with(full_disk_of_the_first);
    cluster.create("t", 6);
    eventually("others lead", || {
        let described = cluster.client().describe_topic("t").ok()?;
        described.partitions.iter().all(|p| p.leader > 1).then_some(())
    });
    let mut again = BTreeSet::new();
    write(&cluster, "t", 0..60, &mut again);
    assert_all(&read_numbers(&cluster.bootstrap(), "t"), 60, &again);
}

#[test]
fn a_second_directory_with_a_used_node_id_waits_and_does_not_displace_the_first() {
    let mut cluster = Cluster::start();
    cluster.create("t", 1);
    cluster.kill(2);
    let other = cluster.dir.path().join("another");
    let mut second = cluster.spawn(2, &other);
    let log = CapturedLog::of(second.stderr.take().expect("it is piped"));
    log.wait_for("waiting for this node's id: node.id=3");
    second.crash().expect("it still waits");
    assert!(second.ready_line().is_err(), "the waiting node has accepted clients");
    cluster.restart(2);
    cluster.wait_in_sync("t");
}
