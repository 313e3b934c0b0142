//! Connections that move to the shard of their partitions, and shard-direct listeners.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Assigned, Balancing, Connection};
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeClusterRequest, DescribeLogDirsRequest,
    DescribeTopicPartitionsRequest, FindCoordinatorRequest, MetadataRequest, ShareFetchRequest,
};
use tempfile::TempDir;

use crate::node::address::free_port;
use crate::node::records::create;
use crate::node::requests::{BROKER, alter, batch, fetch, known, name, produce, text};
use crate::node::{Node, eventually};

const SECOND_SHARD: i32 = 1_000_001;
const NOT_LEADER: i16 = ErrorCode::NotLeaderOrFollower as i16;

/// A node with two shards, and a topic `t` with one partition on each.
struct TwoShards {
    node: Node,
    metrics_port: u16,
    _data: TempDir,
}

impl TwoShards {
    fn start(setting: &str) -> TwoShards {
        let (data, metrics_port) = (TempDir::new().expect("a directory"), free_port());
        let metrics = format!("millrace.metrics.listen=127.0.0.1:{metrics_port}");
        let node = Node::start(data.path(), 2, &[&metrics, setting]);
        create(&node, "t", 2, &[]);
        TwoShards { node, metrics_port, _data: data }
    }

    fn metric(&self, name: &str) -> u64 {
        let address = ([127, 0, 0, 1], self.metrics_port).into();
        let (_, page) = testkit::http::get(address, "/metrics", Duration::from_secs(60)).unwrap();
        let prefix = format!("millrace_{name} ");
        page.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect("the metric")
    }

    /// Writes 20 batches to a partition. Returns how many of the requests crossed shards.
    fn crossings(&self, connection: &mut Connection, partition: i32) -> u64 {
        let before = self.metric("cross_shard_requests_total");
        (0..20)
            .for_each(|_| assert_eq!(produce(connection, "t", [partition], &batch(9, None)), [0]));
        self.metric("cross_shard_requests_total") - before
    }
}

/// Sends a ShareFetch without partitions, and returns its error.
fn share_fetch(connection: &mut Connection, share_session_epoch: i32) -> ErrorCode {
    let (group_id, member_id) = (Some(text("g")), Some(text("m")));
    let request = ShareFetchRequest { group_id, member_id, share_session_epoch, ..<_>::default() };
    known(connection.call(&request).unwrap().error_code)
}

#[test]
fn a_connection_follows_its_traffic_and_keeps_its_sessions() {
    let two = TwoShards::start("millrace.connection.move.enable=true");
    let mut connection = two.node.connect();
    let opened = connection.call_up_to(&fetch("t", 0..2).with_session_epoch(0), 12).unwrap();
    assert_ne!(opened.session_id, 0);
    assert_eq!(share_fetch(&mut connection, 0), ErrorCode::None);
    for (epoch, partition) in [(1, 0), (2, 1)] {
        eventually("the connection is on the partition's shard", || {
            (two.crossings(&mut connection, partition) == 0).then_some(())
        });
        let next = fetch("t", 0..0).with_session_id(opened.session_id).with_session_epoch(epoch);
        let response = connection.call_up_to(&next, 12).unwrap();
        assert_eq!((response.error_code, response.responses.len()), (0, 1));
        assert_eq!(share_fetch(&mut connection, epoch), ErrorCode::None);
    }
    assert!(two.metric("connection_moves_total") > 0);
    assert_eq!(two.metric("share_sessions"), 1);
    drop(connection);
    eventually("the share session ends with its connection", || {
        (two.metric("share_sessions") == 0).then_some(())
    });
}

#[test]
fn one_shard_may_use_all_fetch_session_slots_of_its_node() {
    let two = TwoShards::start("max.incremental.fetch.session.cache.slots=6");
    let mut connection = two.node.connect();
    // Each request is for both shards, so the connection does not move.
    let open = fetch("t", 0..2).with_session_epoch(0);
    let ids = (0..8).map(|_| connection.call_up_to(&open, 12).unwrap().session_id);
    assert_eq!(ids.filter(|id| *id != 0).count(), 6);
}

#[test]
fn a_connection_stays_when_moves_are_off() {
    let two = TwoShards::start("millrace.connection.move.enable=false");
    let mut connection = two.node.connect();
    let crossings = [0, 1].map(|partition| two.crossings(&mut connection, partition));
    assert_eq!((crossings[0] + crossings[1], two.metric("connection_moves_total")), (20, 0));
}

/// The leader and leader epoch of each partition of `topic`, on which both APIs must agree.
fn leaders(connection: &mut Connection, topic: &str) -> Vec<(i32, i32)> {
    let metadata = connection.call(&MetadataRequest::default().with_topics(None)).unwrap();
    let described = connection.call(&DescribeTopicPartitionsRequest::default()).unwrap();
    let topic = Some(name(topic));
    let partitions = &metadata.topics.iter().find(|it| it.name == topic).unwrap().partitions;
    let described = &described.topics.iter().find(|it| it.name == topic).unwrap().partitions;
    for (one, other) in partitions.iter().zip(described) {
        let lists = [&one.replica_nodes, &one.isr_nodes, &other.replica_nodes, &other.isr_nodes];
        assert_eq!((lists, other.leader_id), ([&vec![one.leader_id]; 4], one.leader_id));
    }
    partitions.iter().map(|it| (it.leader_id.0, it.leader_epoch)).collect()
}

/// The port of each broker, and a connection to it.
fn brokers(node: &Node) -> BTreeMap<i32, (i32, Connection)> {
    let listed = node.connect().call(&MetadataRequest::default()).unwrap().brokers;
    let described = node.connect().call(&DescribeClusterRequest::default()).unwrap().brokers;
    let listed: Vec<_> = listed.iter().map(|it| (it.node_id.0, it.port)).collect();
    assert_eq!(listed, Vec::from_iter(described.iter().map(|it| (it.broker_id.0, it.port))));
    let open = |port| Connection::open(&format!("127.0.0.1:{port}")).unwrap();
    listed.into_iter().map(|(id, port)| (id, (port, open(port)))).collect()
}

#[test]
fn a_shard_direct_port_serves_its_partitions_and_names_the_owner_of_others() {
    let two = TwoShards::start("millrace.shard.direct.listeners=PLAINTEXT");
    let mut brokers = brokers(&two.node);
    let (mut first, (second_port, mut second)) =
        (brokers.remove(&1).unwrap().1, brokers.remove(&SECOND_SHARD).unwrap());
    assert!(brokers.is_empty());
    let before = leaders(&mut second, "t");
    let own = before.iter().position(|(leader, _)| *leader == 1).unwrap() as i32;
    assert_eq!(two.crossings(&mut first, own) + two.crossings(&mut second, 1 - own), 0);
    assert_eq!(produce(&mut second, "t", [own], &batch(9, None)), [NOT_LEADER]);

    let assigned = Assigned { topic: "t".to_owned(), partition: own, replicas: vec![1] };
    Balancing::new(&mut two.node.client()).move_to_shards(&[(assigned, 1)]).unwrap();
    let hint = eventually("the first shard redirects", || {
        let response = first.call_up_to(&fetch("t", own..own + 1), 12).unwrap();
        let data = &response.responses[0].partitions[0];
        let hint = (data.current_leader.leader_id.0, data.current_leader.leader_epoch);
        (data.error_code == NOT_LEADER && hint.0 == SECOND_SHARD).then_some(hint)
    });
    assert_eq!(leaders(&mut first, "t")[own as usize], hint);
    assert!(hint.1 > before[own as usize].1, "clients follow only a newer epoch");
    eventually("the second shard accepts writes", || {
        (produce(&mut second, "t", [own], &batch(9, None)) == [0]).then_some(())
    });

    for (key, offsets_partition) in [("a", 47), ("b", 48)] {
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(key)]);
        let found = eventually("the coordinator is known", || {
            first.call(&request).unwrap().coordinators.pop().filter(|it| it.error_code == 0)
        });
        assert_eq!(found.node_id.0, leaders(&mut first, "__consumer_offsets")[offsets_partition].0);
        assert_eq!(found.port == second_port, found.node_id.0 == SECOND_SHARD);
    }
    for epoch in [0, 1] {
        let errors = [&mut first, &mut second].map(|connection| share_fetch(connection, epoch));
        assert_eq!(errors, [ErrorCode::None; 2], "a member has a session with each broker");
    }
}

#[test]
fn admin_requests_accept_or_explain_the_id_of_a_shard() {
    let two = TwoShards::start("millrace.shard.direct.listeners=PLAINTEXT");
    let mut brokers = brokers(&two.node);
    for (id, (_, connection)) in &mut brokers {
        let altered = alter(connection, BROKER, &id.to_string(), "max.connections", Some("500"));
        assert_eq!(altered, ErrorCode::None);
        let dirs = connection.call(&DescribeLogDirsRequest::default().with_topics(None)).unwrap();
        let [listed] = &dirs.results[0].topics[0].partitions[..] else { panic!("{dirs:?}") };
        assert_eq!(leaders(connection, "t")[listed.partition_index as usize].0, *id);
    }
    let assignment =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(SECOND_SHARD)]);
    let topic = CreatableTopic::default().with_name(name("u")).with_assignments(vec![assignment]);
    let topic = topic.with_num_partitions(-1).with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = two.node.connect().call(&request).unwrap();
    assert!(format!("{response:?}").contains("shard 1 of node 1"), "{response:?}");
}

#[test]
fn a_shard_direct_listener_must_not_run_into_another_port() {
    let data = TempDir::new().expect("a directory");
    let settings = [
        "listeners=PLAINTEXT://127.0.0.1:9092,OTHER://:9093",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT",
        "millrace.shard.direct.listeners=PLAINTEXT",
    ];
    let error = Node::startup_error(data.path(), 2, &settings);
    assert!(error.contains("from 9092 up, but listener OTHER uses 9093"), "{error}");
}
