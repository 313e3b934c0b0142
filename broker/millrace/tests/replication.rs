//! Replication on three nodes: how many replicas an acknowledgement stands for, what survives a
//! crash, which replicas serve reads, and replica placement while a node is offline.

use std::collections::BTreeSet;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use record::BatchBuilder;

use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::numbers::write_number;
use crate::node::records::corrupt_first_record;
use crate::node::requests::{BY_NAME_MAX, batch, known, name, text};

/// Produces one record to partition 0 with `acks=all`; returns the error code and the offset.
fn produce(
    connection: &mut Connection,
    topic: &str,
    value: &str,
    timeout_ms: i32,
) -> (ErrorCode, i64) {
    let mut batch = BatchBuilder::new();
    batch.push(1_000, None, Some(value.as_bytes()), &[]).expect("the record fits");
    let records = bytes::Bytes::copy_from_slice(batch.finish().expect("a batch"));
    let data = PartitionProduceData::default().with_records(Some(records));
    let topic = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(timeout_ms)
        .with_topic_data(vec![topic]);
    let response = connection.call_up_to(&request, BY_NAME_MAX).expect("a response");
    let response = &response.responses[0].partition_responses[0];
    (known(response.error_code), response.base_offset)
}

/// Fetches partition 0 from `offset`, waiting up to 500 ms.
fn fetch(
    connection: &mut Connection,
    topic: &str,
    offset: i64,
    rack: &str,
    version: i16,
) -> PartitionData {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_current_leader_epoch(-1)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition]);
    let mut request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    if version >= 11 {
        request.rack_id = text(rack);
    }
    let response = connection.call_up_to(&request, version).expect("a response");
    response.responses.into_iter().next().expect("a topic").partitions.remove(0)
}

fn code(data: &PartitionData) -> ErrorCode {
    known(data.error_code)
}

fn records(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, bytes::Bytes::len)
}

/// Waits until each of these nodes serves a record at `offset` of partition 0.
fn wait_readable(cluster: &Cluster, nodes: &[usize], topic: &str, offset: i64) {
    for node in nodes {
        eventually("the record is read", || {
            let data = fetch(&mut cluster.connect(*node), topic, offset, "", BY_NAME_MAX);
            (records(&data) > 0).then_some(())
        });
    }
}

fn followers(leader: usize) -> Vec<usize> {
    (0..NODES).filter(|node| *node != leader).collect()
}

#[test]
fn a_batch_that_all_replicas_must_have_is_not_acknowledged_by_a_majority() {
    let cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, &[("min.insync.replicas", "3")]);
    let leader = cluster.leader("t", 0);
    let mut connection = cluster.connect(leader);
    assert_eq!(produce(&mut connection, "t", "all", 30_000), (ErrorCode::None, 0));
    cluster.pause(followers(leader)[0]);
    let (rejected, _) = produce(&mut connection, "t", "two", 300);
    // The error after an append depends on whether the batch was committed.
    assert_eq!(rejected, ErrorCode::NotEnoughReplicasAfterAppend);
    wait_readable(&cluster, &[leader], "t", 1);
    // Once the node is fenced, the leader rejects the batch before appending it.
    eventually("the leader knows that a replica is offline", || {
        (produce(&mut connection, "t", "none", 100).0 == ErrorCode::NotEnoughReplicas).then_some(())
    });
    cluster.resume(followers(leader)[0]);
    eventually("all replicas have a batch again", || {
        let leader = cluster.leader("t", 0);
        let outcome = produce(&mut cluster.connect(leader), "t", "again", 5_000).0;
        (outcome == ErrorCode::None).then_some(())
    });
}

#[test]
fn records_in_the_memory_of_a_majority_survive_the_death_of_the_leader() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, &[("millrace.durability", "memory")]);
    let mut acknowledged = BTreeSet::new();
    for round in 0..NODES {
        let leader = cluster.leader("t", 0);
        let mut connection = cluster.connect(leader);
        for number in 0..50 {
            let (outcome, offset) =
                produce(&mut connection, "t", &format!("{round}/{number}"), 5_000);
            assert_eq!(outcome, ErrorCode::None);
            acknowledged.insert((offset, format!("{round}/{number}")));
        }
        cluster.kill(leader);
        let next = cluster.leader("t", 0);
        eventually("the new leader takes records", || {
            let (outcome, _) = produce(&mut cluster.connect(next), "t", "after", 5_000);
            (outcome == ErrorCode::None).then_some(())
        });
        for (offset, value) in &acknowledged {
            let data = fetch(&mut cluster.connect(next), "t", *offset, "", BY_NAME_MAX);
            let bytes = data.records.expect("records");
            let stands = bytes.windows(value.len()).any(|piece| piece == value.as_bytes());
            assert!(stands, "{value} was acknowledged at {offset} and is gone");
        }
        cluster.restart(leader);
        cluster.wait_in_sync("t");
    }
}

#[test]
fn consumers_read_from_the_replica_in_their_rack() {
    let cluster = Cluster::start_with(|index| {
        format!(
            "broker.rack=rack-{index}\n\
             replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector\n"
        )
    });
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    let (outcome, _) = produce(&mut cluster.connect(leader), "t", "first", 5_000);
    assert_eq!(outcome, ErrorCode::None);
    let follower = followers(leader)[1];
    wait_readable(&cluster, &[follower], "t", 0);
    let rack = format!("rack-{follower}");
    let at_leader = |offset, rack: &str, version| {
        fetch(&mut cluster.connect(leader), "t", offset, rack, version)
    };
    let sent_away = at_leader(0, &rack, BY_NAME_MAX);
    assert_eq!(sent_away.preferred_read_replica, BrokerId(follower as i32 + 1));
    assert_eq!((records(&sent_away), sent_away.high_watermark), (0, 1));
    assert_eq!(sent_away.error_code, 0);
    for (offset, rack, version) in [
        (0, format!("rack-{leader}"), BY_NAME_MAX),
        (0, "rack-9".to_owned(), BY_NAME_MAX),
        (0, String::new(), BY_NAME_MAX),
        (0, rack.clone(), 10),
    ] {
        let read = at_leader(offset, &rack, version);
        assert_eq!(read.preferred_read_replica, BrokerId(-1), "{rack}");
        assert!(records(&read) > 0, "{rack}");
    }
    assert_eq!(code(&at_leader(99, &rack, BY_NAME_MAX)), ErrorCode::OffsetOutOfRange);

    let mut connection = cluster.connect(follower);
    let read = fetch(&mut connection, "t", 0, &rack, BY_NAME_MAX);
    assert_eq!((read.error_code, read.preferred_read_replica), (0, BrokerId(-1)));
    assert!(records(&read) > 0);
    // A consumer that waits at the log end gets new records.
    let (outcome, offset) = produce(&mut cluster.connect(leader), "t", "second", 5_000);
    assert_eq!((outcome, offset), (ErrorCode::None, 1));
    assert!(records(&fetch(&mut connection, "t", 1, &rack, BY_NAME_MAX)) > 0);
    let outcome =
        |offset, version| code(&fetch(&mut cluster.connect(follower), "t", offset, "", version));
    assert_eq!(outcome(99, BY_NAME_MAX), ErrorCode::OffsetNotAvailable);
    assert_eq!(outcome(-5, BY_NAME_MAX), ErrorCode::OffsetOutOfRange);
    assert_eq!(outcome(0, 10), ErrorCode::NotLeaderOrFollower, "before KIP-392");
    let partition =
        ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(name("t")).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let ends = connection.call_up_to(&request, 7).expect("a response");
    let outcome = ends.topics[0].partitions[0].error_code;
    assert_eq!(known(outcome), ErrorCode::NotLeaderOrFollower);

    eventually("the follower enters maintenance", || {
        client::Leadership::of(&mut cluster.client())
            .set_maintenance(follower as i32 + 1, true)
            .ok()
    });
    eventually("the follower returns its consumer, and the leader keeps it", || {
        let returned = code(&fetch(&mut connection, "t", 0, &rack, BY_NAME_MAX));
        let is_served = records(&at_leader(0, &rack, BY_NAME_MAX)) > 0;
        (returned == ErrorCode::NotLeaderOrFollower && is_served).then_some(())
    });
}

#[test]
fn a_batch_that_no_majority_gets_in_time_is_a_timeout() {
    let cluster = Cluster::start();
    cluster.create("t", 1);
    let write = |value, timeout_ms| {
        let leader = cluster.leader("t", 0);
        produce(&mut cluster.connect(leader), "t", value, timeout_ms)
    };
    eventually("a timeout", || {
        let leader = cluster.leader("t", 0);
        followers(leader).into_iter().for_each(|follower| cluster.pause(follower));
        let (outcome, offset) = produce(&mut cluster.connect(leader), "t", "nobody", 100);
        followers(leader).into_iter().for_each(|follower| cluster.resume(follower));
        // On a slow machine the leader may have stepped down by then.
        let allowed = [ErrorCode::RequestTimedOut, ErrorCode::NotLeaderOrFollower];
        assert!(allowed.contains(&outcome), "{outcome:?}");
        assert_eq!(offset, -1);
        (outcome == ErrorCode::RequestTimedOut).then_some(())
    });
    eventually("a majority takes records again", || {
        (write("again", 5_000).0 == ErrorCode::None).then_some(())
    });
}

#[test]
fn a_request_to_a_follower_returns_the_current_leader() {
    let cluster = Cluster::start();
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    let id = BrokerId(leader as i32 + 1);
    let mut connection = cluster.connect(followers(leader)[0]);
    // Leaders are announced to each node separately.
    let topic_id = eventually("the follower knows the leader", || {
        let asked = MetadataRequestTopic::default().with_name(Some(name("t")));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![asked]))
            .with_allow_auto_topic_creation(false);
        let topic = connection.call(&request).expect("a response").topics.remove(0);
        (topic.partitions.first()?.leader_id == id).then_some(topic.topic_id)
    });
    let batch = bytes::Bytes::copy_from_slice(&batch(10, None));
    let ask = |connection: &mut Connection, version| {
        let data = PartitionProduceData::default().with_records(Some(batch.clone()));
        let topic =
            TopicProduceData::default().with_name(name("t")).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![topic]);
        connection.call_up_to(&request, version).expect("a response")
    };
    let reported = ask(&mut connection, BY_NAME_MAX);
    let partition = &reported.responses[0].partition_responses[0];
    assert_eq!(known(partition.error_code), ErrorCode::NotLeaderOrFollower);
    assert_eq!(partition.current_leader.leader_id, id);
    assert!(partition.current_leader.leader_epoch >= 0);
    let endpoints: Vec<_> =
        reported.node_endpoints.iter().map(|e| (e.node_id, e.host.to_string())).collect();
    assert_eq!(endpoints, [(id, cluster.hosts[leader].to_string())]);
    let reported = ask(&mut connection, 9);
    let partition = &reported.responses[0].partition_responses[0];
    assert_eq!(known(partition.error_code), ErrorCode::NotLeaderOrFollower);
    assert_eq!(
        (partition.current_leader.leader_id, reported.node_endpoints.len()),
        (BrokerId(-1), 0)
    );
    // Fetch returns the leader from version 16; a replica id makes the follower reject the request.
    let partition =
        FetchPartition::default().with_current_leader_epoch(-1).with_partition_max_bytes(1);
    let topic = FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_session_epoch(-1)
        .with_replica_state(fetch_request::ReplicaState::default().with_replica_id(BrokerId(7)))
        .with_topics(vec![topic]);
    let reported = connection.call(&request).expect("a response");
    let partition = &reported.responses[0].partitions[0];
    assert_eq!(known(partition.error_code), ErrorCode::NotLeaderOrFollower);
    assert_eq!((partition.current_leader.leader_id, reported.node_endpoints[0].node_id), (id, id));
}

/// Leader and replicas of the partitions of a topic, as one node reports them.
fn described(connection: &mut Connection, topic: &str) -> Vec<(i32, Vec<i32>)> {
    let topic = MetadataRequestTopic::default().with_name(Some(name(topic)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let response = connection.call_up_to(&request, 9).expect("a response");
    let mut partitions = response.topics.into_iter().next().expect("the topic").partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    let ids = |ids: Vec<BrokerId>| ids.into_iter().map(|id| id.0).collect();
    partitions.into_iter().map(|p| (p.leader_id.0, ids(p.replica_nodes))).collect()
}

fn create_raw(
    connection: &mut Connection,
    topic: &str,
    partitions: i32,
    replicas: i16,
) -> ErrorCode {
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]);
    let response = connection.call(&request).expect("a response");
    known(response.topics[0].error_code)
}

#[test]
fn a_created_topic_has_leaders_on_the_connection_that_created_it() {
    let cluster = Cluster::start();
    for (node, replicas) in [(0, 3), (1, 2), (2, 1)] {
        let mut connection = cluster.connect(node);
        let topic = format!("t{replicas}");
        assert_eq!(create_raw(&mut connection, &topic, 6, replicas), ErrorCode::None);
        let reported = described(&mut connection, &topic);
        assert!(reported.iter().all(|(leader, _)| *leader > 0), "{reported:?}");
        assert!(reported.iter().all(|(_, nodes)| nodes.len() == replicas as usize), "{reported:?}");
    }
}

#[test]
fn replicas_are_placed_on_an_offline_node_only_if_there_is_no_alternative() {
    let mut cluster = Cluster::start();
    cluster.kill(1);
    eventually("the node is fenced", || {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let response = cluster.connect(0).call_up_to(&request, 9).expect("a response");
        (response.brokers.len() == NODES - 1).then_some(())
    });
    let mut connection = cluster.connect(0);
    let mut brokers = |fenced_too: bool| {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(fenced_too);
        let response = connection.call(&request).expect("a response");
        response.brokers.iter().map(|b| (b.broker_id.0, b.is_fenced)).collect::<Vec<_>>()
    };
    assert_eq!(brokers(false), [(1, false), (3, false)]);
    assert_eq!(brokers(true), [(1, false), (2, true), (3, false)]);
    assert_eq!(create_raw(&mut connection, "two", 4, 2), ErrorCode::None);
    let reported = described(&mut connection, "two");
    assert!(reported.iter().all(|(_, nodes)| !nodes.contains(&2)), "{reported:?}");
    assert_eq!(create_raw(&mut connection, "three", 4, 3), ErrorCode::None);
    let reported = described(&mut connection, "three");
    assert!(reported.iter().all(|(leader, nodes)| nodes[2] == 2 && *leader > 0), "{reported:?}");
    assert_eq!(
        create_raw(&mut connection, "four", 1, 4),
        ErrorCode::InvalidReplicationFactor,
        "there are only three nodes"
    );
    let leader = cluster.leader("three", 0);
    assert_eq!(produce(&mut cluster.connect(leader), "three", "x", 5_000).0, ErrorCode::None);
    cluster.restart(1);
    cluster.wait_in_sync("three");
    wait_readable(&cluster, &[1], "three", 0);
}

/// Three nodes with a one-partition topic `t` whose first record is corrupt on `count` replicas,
/// starting with the leader. Also returns that node's index and the valid segment content.
fn with_corrupt_replicas(count: usize) -> (Cluster, usize, Vec<u8>) {
    let mut cluster = Cluster::start();
    cluster.create("t", 1);
    for number in 0..5 {
        write_number(&cluster.bootstrap(), "t", number);
    }
    let leader = cluster.leader("t", 0);
    let valid = fetch(&mut cluster.connect(leader), "t", 0, "", 12).records.expect("records");
    for node in (0..NODES).map(|nth| (leader + nth) % NODES) {
        eventually("the replica has all records", || {
            let has = fetch(&mut cluster.connect(node), "t", 0, "", 12).records?;
            (has == valid).then_some(())
        });
    }
    for node in (0..count).map(|nth| (leader + nth) % NODES) {
        cluster.stop(node);
        corrupt_first_record(&cluster.home(node).join("data/t-0"));
        cluster.restart(node);
        cluster.wait_in_sync("t");
    }
    (cluster, leader, valid.to_vec())
}

#[test]
fn corruption_is_hidden_from_consumers_and_repaired_while_one_replica_is_valid() {
    let (cluster, corrupt, valid) = with_corrupt_replicas(2);
    let records = eventually("the node serves records", || {
        let response = fetch(&mut cluster.connect(corrupt), "t", 0, "", 12);
        assert_ne!(known(response.error_code), ErrorCode::CorruptMessage);
        response.records.filter(|records| !records.is_empty())
    });
    assert_eq!(records, valid);
    let segment = cluster.home(corrupt).join("data/t-0/00000000000000000000.log");
    eventually("the segment is repaired", || {
        (std::fs::read(&segment).ok()? == valid).then_some(())
    });
}

#[test]
fn a_batch_that_is_corrupt_on_all_replicas_is_an_error_and_later_ones_are_readable() {
    let (cluster, node, valid) = with_corrupt_replicas(NODES);
    eventually("all replicas have been asked", || {
        let response = fetch(&mut cluster.connect(node), "t", 0, "", 12);
        assert_eq!(response.records.unwrap_or_default(), [][..]);
        (known(response.error_code) == ErrorCode::CorruptMessage).then_some(())
    });
    let later = fetch(&mut cluster.connect(node), "t", 1, "", 12).records.expect("records");
    assert!(!later.is_empty() && valid.ends_with(&later));
}
