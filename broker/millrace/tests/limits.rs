//! How a whole node handles excessive requests, and limits that change at runtime. Request decoding
//! and connection limits are tested where they are implemented (`net/protocol`, `net/server`,
//! `storage/record`); these tests check that a node is wired to enforce them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::node::records::{create, read_all, write};
use crate::node::requests::{
    BROKER, BY_NAME_MAX, alter, alter_broker, batch, fetch, produce, text,
};
use crate::node::{Node, eventually, memory_peak_kib};
use client::{Connection, NewTopic};
use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::*;

const TIMEOUT: Duration = Duration::from_secs(30);

fn raw(node: &Node) -> TcpStream {
    let stream = TcpStream::connect(&node.address).expect("the node accepts");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
}

/// Sends these bytes and returns everything received until the node closes the connection.
fn sent_until_closed(node: &Node, bytes: &[u8]) -> Vec<u8> {
    let mut stream = raw(node);
    stream.write_all(bytes).expect("the node reads");
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Ok(_) => response,
        Err(e) if e.kind() == std::io::ErrorKind::ConnectionReset => response,
        Err(e) => panic!("the connection is not closed: {e}"),
    }
}

/// A request frame: key, version, correlation id 7, no client id, then `body`.
fn frame(api_key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut request = Vec::new();
    request.extend_from_slice(&api_key.to_be_bytes());
    request.extend_from_slice(&version.to_be_bytes());
    request.extend_from_slice(&7i32.to_be_bytes());
    request.extend_from_slice(&(-1i16).to_be_bytes());
    request.extend_from_slice(body);
    let mut frame = (request.len() as i32).to_be_bytes().to_vec();
    frame.extend_from_slice(&request);
    frame
}

#[test]
fn unknown_apis_and_versions_close_the_connection_and_only_api_versions_responds() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    for (api_key, version) in [(9_999, 0), (-1, 0), (3, 99), (0, -1)] {
        let response = sent_until_closed(&node, &frame(api_key, version, &[]));
        assert!(response.is_empty(), "{api_key} in version {version}: {response:?}");
    }
    // Kafka's inter-node APIs: LeaderAndIsr, StopReplica, UpdateMetadata, ControlledShutdown,
    // Vote, BeginQuorumEpoch, EndQuorumEpoch, AlterPartition, Envelope,
    // FetchSnapshot, BrokerRegistration, BrokerHeartbeat, AllocateProducerIds,
    // AssignReplicasToDirs, and the share group state APIs.
    let between_nodes = [4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82];
    for api_key in between_nodes.into_iter().chain(83..=87) {
        for version in 0..3 {
            let response = sent_until_closed(&node, &frame(api_key, version, &[0; 64]));
            assert!(response.is_empty(), "{api_key} in version {version}: {response:?}");
        }
    }
    let mut stream = raw(&node);
    // its header ends with an empty list of tags
    stream.write_all(&frame(18, 99, &[0])).expect("the node reads");
    let mut response = [0; 10];
    stream.read_exact(&mut response).expect("a response");
    let unsupported = ErrorCode::UnsupportedVersion.code().to_be_bytes();
    assert_eq!((&response[4..8], &response[8..]), (&[0, 0, 0, 7][..], &unsupported[..]));
}

/// A version 3 Produce request for partition 0 with acks=0.
fn produce_without_acks(topic: &str, records: &[u8]) -> Vec<u8> {
    let mut body = (-1i16).to_be_bytes().to_vec();
    body.extend_from_slice(&0i16.to_be_bytes());
    body.extend_from_slice(&30_000i32.to_be_bytes());
    body.extend_from_slice(&1i32.to_be_bytes());
    body.extend_from_slice(&(topic.len() as i16).to_be_bytes());
    body.extend_from_slice(topic.as_bytes());
    body.extend_from_slice(&1i32.to_be_bytes());
    body.extend_from_slice(&0i32.to_be_bytes());
    body.extend_from_slice(&(records.len() as i32).to_be_bytes());
    body.extend_from_slice(records);
    frame(0, 3, &body)
}

#[test]
fn a_produce_without_acks_gets_no_response_and_an_error_closes_the_connection() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    let records = batch(2, None);
    let mut stream = raw(&node);
    stream.write_all(&produce_without_acks("t", &records)).expect("the node reads");
    stream.write_all(&frame(18, 99, &[0])).expect("the node reads");
    let mut response = [0; 10];
    stream.read_exact(&mut response).expect("a response to the next request");
    assert_eq!(response[8..], ErrorCode::UnsupportedVersion.code().to_be_bytes());
    let stored = || {
        let response =
            node.connect().call_up_to(&fetch("t", 0..1), BY_NAME_MAX).expect("a response");
        response.responses[0].partitions[0].high_watermark
    };
    eventually("the record is stored", || (stored() == 1).then_some(()));
    for wrong in [produce_without_acks("unknown", &records), produce_without_acks("t", &[1, 2, 3])]
    {
        assert!(sent_until_closed(&node, &wrong).is_empty());
    }
    assert_eq!(stored(), 1);
}

#[test]
fn a_client_of_another_protocol_is_named_in_the_log_and_closed() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &[]);
    let sent: [(&[u8], &str); 4] = [
        (b"GET / HTTP/1.1\r\n\r\n", "HTTP"),
        (&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01], "TLS"),
        (&[0xff, 0xff, 0xff, 0xff, 0, 0], "negative"),
        (&[0x7f, 0xff, 0xff, 0xff, 0, 0], "socket.request.max.bytes"),
    ];
    for (bytes, word) in sent {
        assert!(sent_until_closed(&node, bytes).is_empty());
        log.wait_for(word);
    }
}

#[test]
fn requests_that_declare_millions_of_elements_take_no_memory() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[]);
    let before = memory_peak_kib(&node);
    // Metadata, Produce, Fetch, CreateTopics, DeleteTopics, OffsetCommit, JoinGroup: an array of
    // 2^31 - 1 elements
    for (api_key, version, head) in [
        (3, 1, &[][..]),
        (0, 3, &[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1]),
        (1, 4, &[0xff; 17]),
        (19, 2, &[]),
        (20, 1, &[]),
        // a group, a generation, a member, a retention time
        (8, 2, &[0, 1, b'g', 0, 0, 0, 1, 0, 1, b'm', 0, 0, 0, 0, 0, 0, 0, 0]),
        // a group, two timeouts, a member, a type
        (11, 1, &[0, 1, b'g', 0, 0, 0, 9, 0, 0, 0, 9, 0, 1, b'm', 0, 1, b'c']),
    ] {
        let body = [head, &i32::MAX.to_be_bytes(), &[0; 64]].concat();
        sent_until_closed(&node, &frame(api_key, version, &body));
    }
    let grown = memory_peak_kib(&node).saturating_sub(before);
    assert!(grown < 16 << 10, "{grown} KiB");
    write(&node, "t", 0, 10, 100);
    assert_eq!(read_all(&node, "t").len(), 10);
}

#[test]
fn thousands_of_partitions_are_written_and_read_by_one_request_each() {
    const PARTITIONS: i32 = 3_000;
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", PARTITIONS, &[]);
    let mut connection = node.connect();
    let codes = produce(&mut connection, "t", 0..PARTITIONS, &batch(10, None));
    assert_eq!(codes, vec![ErrorCode::None.code(); PARTITIONS as usize]);
    let open = fetch("t", 0..PARTITIONS).with_session_epoch(0);
    let response = connection.call_up_to(&open, BY_NAME_MAX).expect("a response");
    assert_eq!(response.error_code, ErrorCode::None.code());
    assert_ne!(response.session_id, 0, "a session was created");
    let has_records = |p: &fetch_response::PartitionData| {
        p.error_code == 0 && p.records.as_ref().is_some_and(|records| !records.is_empty())
    };
    let read = response.responses[0].partitions.iter().filter(|p| has_records(p)).count();
    assert_eq!(read, PARTITIONS as usize);
    let too_many = NewTopic { name: "many".into(), partitions: Some(10_001), ..Default::default() };
    assert!(node.client().create_topic(&too_many).is_err());
}

#[test]
fn a_request_of_millions_of_small_elements_takes_no_more_than_its_bytes() {
    const THINGS: u32 = 3_000_000;
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let before = memory_peak_kib(&node);
    let (one, many) = (1u32.to_be_bytes(), THINGS.to_be_bytes());
    let topic = [&one[..], &[0, 1, b't'], &many].concat();
    let produce = [0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1];
    for (api_key, version, head, thing) in [
        // partitions without records, topics without partitions
        (0, 3, [&produce[..], &topic].concat(), &[0xff; 8][..]),
        (0, 3, [&produce[..], &many].concat(), &[0; 6]),
        (1, 4, [&[0xff; 17][..], &many].concat(), &[0; 6]),
        // Metadata of topics, offsets of partitions
        (3, 1, many.to_vec(), b"\0\x07unknown"),
        (9, 1, [&[0, 1, b'g'][..], &topic].concat(), &[0; 4]),
    ] {
        let body = [head, thing.repeat(THINGS as usize)].concat();
        let response = sent_until_closed(&node, &frame(api_key, version, &body));
        assert!(response.is_empty(), "API {api_key}: {} bytes", response.len());
    }
    let grown = memory_peak_kib(&node).saturating_sub(before);
    // The largest request is 26 MiB, in a buffer that grows by doubling.
    assert!(grown < 100 << 10, "{grown} KiB");
}

#[test]
fn a_request_about_very_many_groups_takes_little_more_memory_than_its_response() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let mut connection = node.connect();
    let groups: Vec<_> = (0..100_000).map(|n| GroupId(text(&format!("group-{n}")))).collect();
    let before = memory_peak_kib(&node);
    let described = connection.call(&DescribeGroupsRequest::default().with_groups(groups));
    assert_eq!(described.expect("a response").groups.len(), 100_000);
    let grown = memory_peak_kib(&node).saturating_sub(before);
    assert!(grown < 100 << 10, "{grown} KiB");
}

#[test]
fn a_batch_that_has_no_room_in_the_wal_is_too_large_whatever_the_topic_allows() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.wal.file.bytes=1048576"]);
    create(&node, "t", 1, &[("max.message.bytes", "4000000")]);
    let mut connection = node.connect();
    // Clients split the batch on this error code.
    let too_large = ErrorCode::MessageTooLarge.code();
    assert_eq!(produce(&mut connection, "t", [0], &batch(2_000_000, None)), [too_large]);
    assert_eq!(produce(&mut connection, "t", [0], &batch(500_000, None)), [0]);
}

#[test]
fn a_fetch_waits_no_longer_than_the_connection_idle_timeout() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["connections.max.idle.ms=500"]);
    create(&node, "t", 1, &[]);
    let request = fetch("t", 0..1).with_max_wait_ms(i32::MAX).with_min_bytes(1);
    let response = node.connect().call_up_to(&request, BY_NAME_MAX).expect("a response");
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::None.code());
}

#[test]
fn invalid_topic_names_are_rejected_in_every_request() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let too_long = "x".repeat(250);
    let longest = "x".repeat(32_000);
    for name in ["..", ".", "", "a\0b", "a/../b", &too_long, &longest] {
        let new = NewTopic { name: name.into(), partitions: Some(1), ..Default::default() };
        let rejected =
            node.client().create_topic(&new).expect_err("the name is rejected").to_string();
        assert!(rejected.contains("INVALID_TOPIC_EXCEPTION"), "{name:?}: {rejected}");
        let asked = metadata_request::MetadataRequestTopic::default()
            .with_name(Some(TopicName(text(name))));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![asked]))
            .with_allow_auto_topic_creation(true);
        let response = node.connect().call(&request).expect("a response");
        let invalid = ErrorCode::InvalidTopicException.code();
        assert_eq!(response.topics[0].error_code, invalid, "{name:?}");
        let codes = produce(&mut node.connect(), name, [0], &batch(10, None));
        assert_ne!(codes, [ErrorCode::None.code()], "{name:?}");
    }
    assert!(node.client().topics().expect("a list").is_empty());
}

#[test]
fn a_fetch_of_everything_gets_fetch_max_bytes() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &["fetch.max.bytes=100000"]);
    create(&node, "t", 4, &[]);
    write(&node, "t", 0, 400, 10_000);
    let mut connection = node.connect();
    let response = connection.call_up_to(&fetch("t", 0..4), BY_NAME_MAX).expect("a response");
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let bytes: usize = partitions.filter_map(|p| p.records.as_ref()).map(|r| r.len()).sum();
    // one batch is sent whole, whatever its size: the writer's are up to 512 KiB
    assert!((1..=(512 << 10) + 20_000).contains(&bytes), "{bytes}");
}

/// A version 4 Fetch request for all of partition 0 of `t`, with `ignored` trailing bytes.
fn fetch_of_everything(wait_ms: i32, ignored: usize) -> Vec<u8> {
    let numbers =
        |numbers: &[i32]| numbers.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<_>>();
    let body = [
        // Replica id -1, max wait, min bytes, max bytes; then isolation level read_uncommitted.
        &numbers(&[-1, wait_ms, 1, i32::MAX])[..],
        &[0],
        &numbers(&[1]),
        b"\0\x01t",
        // partition 0 from offset 0
        &numbers(&[1, 0, 0, 0, i32::MAX]),
        &vec![0; ignored],
    ];
    frame(1, 4, &body.concat())
}

#[test]
fn waiting_fetches_do_not_hold_the_trailing_bytes_of_their_requests() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.request.memory.bytes=1048576"]);
    create(&node, "t", 1, &[]);
    create(&node, "other", 1, &[]);
    let waiting: Vec<_> = (0..4)
        .map(|_| {
            let mut stream = raw(&node);
            stream.write_all(&fetch_of_everything(600_000, 1 << 20)).expect("the node reads");
            stream
        })
        .collect();
    write(&node, "other", 0, 10, 100_000);
    assert_eq!(read_all(&node, "other").len(), 10);
    write(&node, "t", 0, 1, 10);
    for mut stream in waiting {
        stream.read_exact(&mut [0; 4]).expect("a response to each");
    }
}

#[test]
fn unread_responses_reduce_the_size_of_later_fetches() {
    const MIB: usize = 1 << 20;
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 60, MIB - 1_000);
    let mut clients: Vec<_> = (0..8).map(|_| raw(&node)).collect();
    for client in &mut clients {
        client.write_all(&fetch_of_everything(0, 0)).expect("the node reads");
    }
    let response_bytes = clients.iter_mut().map(|client| {
        let mut length = [0; 4];
        client.read_exact(&mut length).expect("a response");
        u32::from_be_bytes(length) as usize
    });
    let response_bytes: Vec<_> = response_bytes.collect();
    assert!(response_bytes.iter().all(|bytes| *bytes > MIB / 2), "{response_bytes:?}");
    // The order in which clients are served is unspecified.
    assert!(response_bytes.iter().any(|bytes| *bytes > 50 * MIB), "{response_bytes:?}");
    // 256 MiB, plus for each client one batch and what the kernel buffers of its response.
    assert!(response_bytes.iter().sum::<usize>() < 340 * MIB, "{response_bytes:?}");
}

#[test]
fn a_fetch_with_a_replica_id_is_rejected_and_gets_no_records() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 10, 100);
    for replica in [0, 1, 7, i32::MAX] {
        let request = fetch("t", 0..1).with_replica_id(BrokerId(replica));
        let response = node.connect().call_up_to(&request, BY_NAME_MAX).expect("a response");
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, ErrorCode::NotLeaderOrFollower.code(), "{replica}");
        assert!(partition.records.as_ref().is_none_or(|records| records.is_empty()));
    }
    assert_eq!(read_all(&node, "t").len(), 10);
}

#[test]
fn when_fetch_sessions_are_used_up_fetches_are_served_without_one() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["max.incremental.fetch.session.cache.slots=1"]);
    create(&node, "t", 1, &[]);
    let open = fetch("t", 0..1).with_session_epoch(0);
    let (mut first, mut second) = (node.connect(), node.connect());
    let session = |connection: &mut Connection| {
        let response = connection.call_up_to(&open, BY_NAME_MAX).expect("a response");
        assert_eq!(response.error_code, ErrorCode::None.code());
        response.session_id
    };
    assert_ne!(session(&mut first), 0);
    assert_eq!(session(&mut second), 0);
}

#[test]
fn a_group_takes_no_more_members_than_group_max_size() {
    let data = tempfile::tempdir().unwrap();
    // Every member joins either during the initial delay or when the group is already full.
    let settings = ["group.max.size=2", "group.initial.rebalance.delay.ms=1000"];
    let node = Node::start(data.path(), 1, &settings);
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("storm")))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("storm")]);
    eventually("the coordinator is there", || {
        let found = node.connect().call(&find).expect("a response");
        (found.coordinators[0].error_code == ErrorCode::None.code()).then_some(())
    });
    // version 3 joins at once, without a member id first
    let join = |request: JoinGroupRequest, address: String| {
        std::thread::spawn(move || {
            let mut connection = Connection::open(&address).expect("the node accepts");
            connection.call_up_to(&request, 3).expect("a response").error_code
        })
    };
    let joins: Vec<_> = (0..5).map(|_| join(request.clone(), node.address.clone())).collect();
    let codes: Vec<i16> =
        joins.into_iter().map(|join| join.join().expect("the thread does not panic")).collect();
    let full = ErrorCode::GroupMaxSizeReached.code();
    assert!(codes.iter().filter(|code| **code == full).count() >= 3, "{codes:?}");
}

#[test]
fn connection_limits_change_while_the_node_runs() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    // The node notices a close with some delay, so close nothing while counting connections.
    let mut admin = node.connect();
    let mut set = |of, name, value| alter(&mut admin, BROKER, of, name, Some(value));
    let connect = |count| (0..count).map(|_| node.connect()).collect::<Vec<_>>();
    let next_is_rejected = || Connection::open(&node.address).is_err();

    assert_eq!(set("1", "max.connections.per.ip", "4"), ErrorCode::None);
    let few = connect(3);
    assert!(next_is_rejected(), "the fifth connection from one address");
    assert_eq!(set("", "max.connections.per.ip.overrides", "127.0.0.1:20"), ErrorCode::None);
    let _more = connect(10);
    assert_eq!(set("1", "max.connections", "15"), ErrorCode::None);
    let _last = connect(1);
    assert!(next_is_rejected(), "the sixteenth connection to the node");
    drop(few);
    eventually("connections are accepted again", || Connection::open(&node.address).ok());

    assert_eq!(set("1", "max.connections.per.ip.overrides", "nonsense"), ErrorCode::InvalidRequest);
    assert_eq!(set("1", "listeners", "PLAINTEXT://:1"), ErrorCode::InvalidRequest);
}

#[test]
fn limits_that_topics_inherit_change_at_runtime_and_survive_a_restart() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    let large = batch(5_000, None);
    assert_eq!(produce(&mut connection, "t", [0], &large), [ErrorCode::None.code()]);
    assert_eq!(alter_broker(&node, "", "message.max.bytes", "1000"), ErrorCode::None);
    let too_large = ErrorCode::MessageTooLarge.code();
    assert_eq!(produce(&mut connection, "t", [0], &large), [too_large]);
    node.kill();
    let node = Node::start(data.path(), 1, &[]);
    let mut connection = node.connect();
    assert_eq!(produce(&mut connection, "t", [0], &large), [too_large]);
    assert_eq!(alter_broker(&node, "1", "message.max.bytes", "100000"), ErrorCode::None);
    assert_eq!(produce(&mut connection, "t", [0], &large), [ErrorCode::None.code()]);
}

#[test]
fn min_insync_replicas_is_capped_at_the_replica_count() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &[("min.insync.replicas", "2")]);
    let codes = produce(&mut node.connect(), "t", [0], &batch(10, None));
    assert_eq!(codes, [ErrorCode::None.code()]);
}
