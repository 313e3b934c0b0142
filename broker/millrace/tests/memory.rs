//! A node stays within its memory budget, and rejects partitions beyond the limit that follows.

use std::io::Write;
use std::net::TcpStream;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{BrokerId, CreateTopicsRequest, FindCoordinatorRequest, MetadataRequest};

use crate::node::cluster::Cluster;
use crate::node::records::{assert_once_each, create, read_all, write};
use crate::node::requests::{BY_NAME_MAX, alter_broker, batch, fetch, known, name, produce, text};
use crate::node::{Node, eventually, memory_peak_kib};

const LIMIT: &str = "millrace.node.partitions.max";

fn try_create(connection: &mut Connection, topic: CreatableTopic) -> (ErrorCode, String) {
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let result = connection.call(&request).expect("a response").topics.remove(0);
    (known(result.error_code), result.error_message.unwrap_or_default().to_string())
}

fn topic(topic: &str, partitions: i32) -> CreatableTopic {
    let topic = CreatableTopic::default().with_name(name(topic));
    topic.with_num_partitions(partitions).with_replication_factor(-1)
}

fn auto_create(connection: &mut Connection, topic: &str) -> ErrorCode {
    let topic = MetadataRequestTopic::default().with_name(Some(name(topic)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(true);
    known(connection.call(&request).expect("a response").topics[0].error_code)
}

/// A Fetch v4 of `partitions` of the topic `t`, from offset 0 and without limits.
fn greedy_fetch(partitions: i32) -> Vec<u8> {
    let mut body = [&[0, 1, 0, 4, 0, 0, 0, 7, 0xff, 0xff][..], &[0xff; 4], &[0; 8]].concat();
    body.extend(i32::MAX.to_be_bytes());
    body.extend([0, 0, 0, 0, 1, 0, 1, b't']);
    body.extend(partitions.to_be_bytes());
    for partition in 0..partitions {
        body.extend([&partition.to_be_bytes()[..], &[0; 8], &i32::MAX.to_be_bytes()].concat());
    }
    [&(body.len() as i32).to_be_bytes()[..], &body].concat()
}

#[test]
fn consumers_that_never_read_neither_exceed_the_budget_nor_block_others() {
    const BUDGET_KIB: u64 = 128 << 10;
    let data = tempfile::tempdir().unwrap();
    let budget = format!("millrace.memory.bytes={}", BUDGET_KIB << 10);
    let node = Node::start(data.path(), 1, &[&budget, "millrace.frame.timeout.ms=2000"]);
    create(&node, "t", 4, &[("retention.ms", "-1")]);
    let (mut connection, records) = (node.connect(), batch(900_000, None));
    for _ in 0..8 {
        assert_eq!(produce(&mut connection, "t", 0..4, &records), [0; 4]);
    }
    let stalled = (0..80).map(|_| {
        let mut stream = TcpStream::connect(&node.address).expect("the node accepts");
        stream.write_all(&greedy_fetch(4).repeat(10)).expect("the requests fit the socket");
        stream
    });
    let _stalled: Vec<TcpStream> = stalled.collect();
    for _ in 0..4 {
        assert_eq!(produce(&mut connection, "t", 0..4, &records), [0; 4]);
        let response = connection.call_up_to(&fetch("t", 0..1), BY_NAME_MAX).expect("a response");
        let fetched = response.responses[0].partitions[0].records.as_ref();
        assert!(fetched.is_some_and(|fetched| fetched.len() >= records.len()));
    }
    let peak_kib = memory_peak_kib(&node);
    assert!(peak_kib <= BUDGET_KIB / 4 * 5, "{peak_kib} KiB were resident");
}

#[test]
fn a_node_with_the_latency_tuning_caches_batches_of_any_size_in_memory_that_it_has_touched() {
    const SENT_BYTES: usize = 64 << 20;
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "millrace.tuning=latency",
        "millrace.shards.spin.us=0",
        "millrace.memory.bytes=8589934592",
    ];
    let node = Node::start(data.path(), 1, &settings);
    create(&node, "t", 1, &[("millrace.durability", "memory"), ("retention.ms", "-1")]);
    let (mut connection, before_kib) = (node.connect(), memory_peak_kib(&node));
    for records in [batch(32_000, None), batch(900_000, None)] {
        for _ in 0..SENT_BYTES / 2 / records.len() {
            assert_eq!(produce(&mut connection, "t", [0], &records), [0]);
        }
    }
    let grown_kib = memory_peak_kib(&node).saturating_sub(before_kib);
    assert!(grown_kib << 10 < SENT_BYTES as u64 / 4, "{grown_kib} KiB were new");
}

#[test]
fn a_node_above_its_partition_limit_serves_its_data_and_creates_only_internal_topics() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[&format!("{LIMIT}=10")]);
    create(&node, "t", 10, &[("retention.ms", "-1")]);
    write(&node, "t", 0, 20, 10);
    node.kill();

    let node = Node::start(data.path(), 1, &[&format!("{LIMIT}=5")]);
    assert_once_each(&read_all(&node, "t"), 20);
    let mut connection = node.connect();
    let (code, message) = try_create(&mut connection, topic("u", 1));
    assert_eq!(code, ErrorCode::PolicyViolation);
    assert!(message.contains("has 10 partition replicas") && message.contains(LIMIT), "{message}");
    assert_eq!(auto_create(&mut connection, "u"), ErrorCode::PolicyViolation);
    let find = FindCoordinatorRequest::default().with_key(text("group"));
    eventually("the offsets topic exists", || {
        (connection.call_up_to(&find, 3).expect("a response").error_code == 0).then_some(())
    });
    assert_eq!(alter_broker(&node, "", LIMIT, "1000"), ErrorCode::None);
    assert_eq!(try_create(&mut connection, topic("u", 1)).0, ErrorCode::None);
}

#[test]
fn every_node_of_a_cluster_enforces_the_limits_of_the_others() {
    let cluster = Cluster::start_with(|index| format!("{LIMIT}={}\n", [100, 100, 2][index]));
    let mut connection = cluster.connect(0);
    let on = |node: i32| {
        let replicas = |index| {
            let replicas = CreatableReplicaAssignment::default().with_partition_index(index);
            replicas.with_broker_ids(vec![BrokerId(node)])
        };
        topic("t", -1).with_assignments((0..3).map(replicas).collect())
    };
    let trial = CreateTopicsRequest::default().with_topics(vec![on(3)]).with_validate_only(true);
    eventually("node 3 has published its limit", || {
        let code = connection.call(&trial).expect("a response").topics[0].error_code;
        (known(code) == ErrorCode::PolicyViolation).then_some(())
    });
    assert_eq!(try_create(&mut connection, on(2)).0, ErrorCode::None);
    assert_eq!(cluster.metric(2, "partitions_max"), 2);
}
