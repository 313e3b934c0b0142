//! Consumer groups on a whole node, over the wire: state that survives a crash, waiting members
//! during shutdown, and offsets of deleted topics.

use std::io::Write;
use std::net::TcpStream;
use std::thread;

use client::{Connection, NewTopic};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode, RequestHeader, StrBytes, encode_request};

use crate::node::records::{corrupt_first_record, write};
use crate::node::requests::text;
use crate::node::{Node, eventually};

const NO_DELAY: &[&str] = &["group.initial.rebalance.delay.ms=0"];

fn group_id(group: &str) -> GroupId {
    GroupId(text(group))
}

fn find(connection: &mut Connection, group: &str) {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]);
    let found = connection.call(&request).unwrap();
    assert_eq!(found.coordinators[0].error_code, ErrorCode::None.code());
}

fn join_request(group: &str, member_id: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(vec![0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0].into());
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(60_000)
        .with_member_id(text(member_id))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

/// Completes a join as a client does: first to get a member id, then with it.
fn join(connection: &mut Connection, group: &str) -> JoinGroupResponse {
    let first = connection.call(&join_request(group, "")).unwrap();
    assert_eq!(first.error_code, ErrorCode::MemberIdRequired.code());
    let joined = connection.call(&join_request(group, &first.member_id)).unwrap();
    assert_eq!(joined.error_code, ErrorCode::None.code());
    joined
}

fn sync(connection: &mut Connection, group: &str, joined: &JoinGroupResponse) -> SyncGroupResponse {
    assign(connection, group, joined, b"everything")
}

fn assign(
    connection: &mut Connection,
    group: &str,
    joined: &JoinGroupResponse,
    assignment: &[u8],
) -> SyncGroupResponse {
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(assignment.to_vec().into());
    let request = SyncGroupRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(vec![assignment]);
    connection.call(&request).unwrap()
}

fn heartbeat(connection: &mut Connection, group: &str, joined: &JoinGroupResponse) -> i16 {
    let request = HeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone());
    connection.call(&request).unwrap().error_code
}

/// Commits by topic name, up to version 9. Without `by`, commits as a non-member.
fn commit(connection: &mut Connection, group: &str, by: Option<&JoinGroupResponse>, offset: i64) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(by.map_or(-1, |joined| joined.generation_id))
        .with_member_id(by.map_or(StrBytes::default(), |joined| joined.member_id.clone()))
        .with_topics(vec![topic]);
    let response = connection.call_up_to(&request, 9).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None.code());
}

/// All committed offsets of a group; `None` while its coordinator loads.
fn committed(connection: &mut Connection, group: &str) -> Option<Vec<(String, i64)>> {
    let wanted =
        OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![wanted]);
    let response = connection.call_up_to(&request, 9).unwrap().groups.remove(0);
    let offsets = response.topics.iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.iter().map(move |p| (name.clone(), p.committed_offset))
    });
    (response.error_code == ErrorCode::None.code()).then(|| offsets.collect())
}

fn create_topic(node: &Node) {
    let new = NewTopic { name: "t".to_owned(), partitions: Some(1), ..NewTopic::default() };
    node.client().create_topic(&new).unwrap();
}

#[test]
fn members_and_offsets_survive_kill_and_another_number_of_shards() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, NO_DELAY);
    create_topic(&node);
    let mut connection = node.connect();
    // several groups, so that coordinators of both shards are used
    let groups: Vec<String> = (0..6).map(|i| format!("group-{i}")).collect();
    let mut members = Vec::new();
    for group in &groups {
        find(&mut connection, group);
        let joined = join(&mut connection, group);
        assert_eq!(sync(&mut connection, group, &joined).assignment, &b"everything"[..]);
        commit(&mut connection, group, Some(&joined), 42);
        members.push(joined);
    }
    node.kill();
    for shards in [1, 3] {
        let node = Node::start(data.path(), shards, NO_DELAY);
        let mut connection = node.connect();
        for (group, joined) in groups.iter().zip(&members) {
            let offsets = eventually("the group loads", || committed(&mut connection, group));
            assert_eq!(offsets, [("t".to_owned(), 42)], "{group} on {shards} shards");
            assert_eq!(heartbeat(&mut connection, group, joined), ErrorCode::None.code());
            assert_eq!(sync(&mut connection, group, joined).assignment, &b"everything"[..]);
        }
        node.kill();
    }
}

#[test]
fn a_waiting_member_gets_not_coordinator_when_the_node_stops() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, NO_DELAY);
    let mut connection = node.connect();
    find(&mut connection, "g");
    let joined = join(&mut connection, "g");
    sync(&mut connection, "g", &joined);
    // a second member waits for the first to join again, which it never does
    let mut second = node.connect();
    let member_id = second.call(&join_request("g", "")).unwrap().member_id;
    let parked = thread::spawn(move || second.call(&join_request("g", &member_id)));
    let rebalancing = ErrorCode::RebalanceInProgress.code();
    eventually("the second member is waiting", || {
        (heartbeat(&mut connection, "g", &joined) == rebalancing).then_some(())
    });
    node.terminate();
    let response = parked.join().unwrap().expect("a response, not a broken connection");
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
    assert!(node.stop().success());
}

#[test]
fn offsets_are_permanently_deleted_with_their_topic() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, NO_DELAY);
    create_topic(&node);
    let mut connection = node.connect();
    find(&mut connection, "g");
    eventually("the coordinator is loaded", || committed(&mut connection, "g"));
    commit(&mut connection, "g", None, 7);
    assert_eq!(committed(&mut connection, "g"), Some(vec![("t".to_owned(), 7)]));
    node.client().delete_topic("t").unwrap();
    let is_empty = |offsets: Vec<_>| offsets.is_empty().then_some(());
    eventually("the offsets are deleted", || committed(&mut connection, "g").and_then(is_empty));
    node.kill();
    let node = Node::start(data.path(), 2, NO_DELAY);
    let mut connection = node.connect();
    let offsets = eventually("the group loads", || committed(&mut connection, "g"));
    assert_eq!(offsets, []);
}

#[test]
fn a_segment_size_that_no_topic_may_have_does_not_keep_groups_from_working() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["offsets.topic.segment.bytes=1"]);
    find(&mut node.connect(), "g");
    node.kill();
    let node = Node::start(data.path(), 1, NO_DELAY);
    let mut connection = node.connect();
    let joined = join(&mut connection, "g");
    assert_eq!(sync(&mut connection, "g", &joined).error_code, ErrorCode::None.code());
}

#[test]
fn the_offsets_topic_stays_bounded_however_often_offsets_are_committed() {
    let data = tempfile::tempdir().unwrap();
    // one partition of the smallest segments, compacted as soon as there is something to compact
    let settings = &[
        "group.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=1",
        "offsets.topic.segment.bytes=1048576",
        "log.cleaner.backoff.ms=50",
        "millrace.checkpoint.interval.ms=100",
    ];
    let node = Node::start(data.path(), 1, settings);
    create_topic(&node);
    let mut connection = node.connect();
    find(&mut connection, "g");
    eventually("the coordinator is loaded", || committed(&mut connection, "g"));
    let mut last = 0;
    for round in 0..ROUNDS {
        last = round * OFFSETS_PER_COMMIT;
        commit_many(&mut connection, last);
    }
    // Write several times what may remain: the active segment, one being closed, and live records.
    let written = ROUNDS as u64 * OFFSETS_PER_COMMIT as u64 * RECORD_BYTES;
    let allowed = 3 << 20;
    assert!(written > 3 * allowed, "{written} bytes of commits are too few for this test");
    // A clean shutdown flushes everything to segments, so their size is the total size.
    assert!(node.stop().success());
    assert!(bytes_of_offsets_topic(data.path()) > 0);
    for _ in 0..2 {
        let node = Node::start(data.path(), 1, settings);
        let mut connection = node.connect();
        let offsets = eventually("the group loads", || committed(&mut connection, "g"));
        assert_eq!(offsets, [("t".to_owned(), last + OFFSETS_PER_COMMIT - 1)]);
        eventually("the topic is compacted", || {
            (bytes_of_offsets_topic(data.path()) <= allowed).then_some(())
        });
        node.kill();
    }
}

const ROUNDS: i64 = 150;
const OFFSETS_PER_COMMIT: i64 = 500;
/// Minimum size of one offset commit record in the log.
const RECORD_BYTES: u64 = 140;

/// One request that commits the same partition many times, each of which is a record of its own.
fn commit_many(connection: &mut Connection, first: i64) {
    let metadata = "m".repeat(100);
    let partitions = (first..first + OFFSETS_PER_COMMIT).map(|offset| {
        OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(&metadata)))
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(partitions.collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response = connection.call_up_to(&request, 9).unwrap();
    let codes = response.topics[0].partitions.iter().map(|p| p.error_code);
    assert!(codes.eq(std::iter::repeat_n(0, OFFSETS_PER_COMMIT as usize)));
}

fn bytes_of_offsets_topic(data: &std::path::Path) -> u64 {
    let Ok(files) = std::fs::read_dir(data.join("__consumer_offsets-0")) else { return 0 };
    // A file may be deleted while the directory is read.
    let sizes = files.flatten().filter(|f| f.path().extension().is_some_and(|e| e == "log"));
    sizes.filter_map(|f| f.metadata().ok()).map(|m| m.len()).sum()
}

#[test]
fn offsets_of_an_empty_group_expire_and_the_group_is_deleted() {
    let data = tempfile::tempdir().unwrap();
    let settings = &["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=20"];
    let node = Node::start(data.path(), 1, settings);
    create_topic(&node);
    let mut connection = node.connect();
    find(&mut connection, "g");
    eventually("the coordinator is loaded", || committed(&mut connection, "g"));
    // Versions 2 to 4 let a client set its own retention time; here it is 1 ms.
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(5);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_retention_time_ms(1)
        .with_topics(vec![topic]);
    let response = connection.call_up_to(&request, 4).unwrap();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None.code());
    let is_empty = |offsets: Vec<_>| offsets.is_empty().then_some(());
    eventually("the offset expires", || committed(&mut connection, "g").and_then(is_empty));
    eventually("the group is gone", || node.client().groups().unwrap().is_empty().then_some(()));
}

#[test]
fn with_a_small_batch_limit_all_commits_succeed_and_an_oversized_record_fails_alone() {
    const CLIENTS: usize = 16;
    const ROUNDS: i64 = 30;
    let data = tempfile::tempdir().unwrap();
    // A batch fits a few commits or a small group record, but not all clients' commits at once.
    let settings = [NO_DELAY[0], "offsets.topic.num.partitions=1", "message.max.bytes=600"];
    let node = Node::start(data.path(), 1, &settings);
    create_topic(&node);
    let mut connection = node.connect();
    find(&mut connection, "large");
    eventually("the coordinator is loaded", || committed(&mut connection, "large"));
    let commits = |client: usize| {
        let mut connection = node.connect();
        move || (0..ROUNDS).for_each(|n| commit(&mut connection, &format!("g{client}"), None, n))
    };
    let clients: Vec<_> = (0..CLIENTS).map(|client| thread::spawn(commits(client))).collect();
    let member_id = connection.call(&join_request("large", "")).unwrap().member_id;
    for _ in 0..ROUNDS {
        let joined = connection.call(&join_request("large", &member_id)).unwrap();
        assert_eq!(joined.error_code, ErrorCode::None.code());
        let rejected = assign(&mut connection, "large", &joined, &[b'a'; 1_000]);
        assert_eq!(rejected.error_code, ErrorCode::UnknownServerError.code());
    }
    clients.into_iter().for_each(|client| client.join().expect("every commit succeeds"));
    let joined = connection.call(&join_request("large", &member_id)).unwrap();
    assert_eq!(assign(&mut connection, "large", &joined, b"less").assignment, &b"less"[..]);
}

#[test]
fn a_corrupt_record_loses_one_offset_and_the_coordinator_still_loads() {
    let data = tempfile::tempdir().unwrap();
    let settings = &["offsets.topic.num.partitions=1"];
    let node = Node::start(data.path(), 1, settings);
    create_topic(&node);
    let mut connection = node.connect();
    find(&mut connection, "first");
    eventually("the coordinator is loaded", || committed(&mut connection, "first"));
    for group in ["first", "second", "third"] {
        commit(&mut connection, group, None, 7);
    }
    assert!(node.stop().success());
    corrupt_first_record(&data.path().join("__consumer_offsets-0"));
    let node = Node::start(data.path(), 1, settings);
    let mut connection = node.connect();
    let at = |offset| Some(vec![("t".to_owned(), offset)]);
    eventually("the others load", || committed(&mut connection, "second"));
    let reported = ["first", "second", "third"].map(|group| committed(&mut connection, group));
    assert_eq!(reported, [Some(Vec::new()), at(7), at(7)]);
    commit(&mut connection, "first", None, 8);
    assert_eq!(committed(&mut connection, "first"), at(8));
}

#[test]
fn member_metadata_of_all_groups_stays_within_a_16th_of_the_budget() {
    const METADATA_BYTES: usize = 30 << 20;
    let data = tempfile::tempdir().unwrap();
    let node =
        Node::start(data.path(), 1, &[NO_DELAY, &["millrace.memory.bytes=2147483648"]].concat());
    let mut connection = node.connect();
    find(&mut connection, "g");
    let mut join = |group: usize| {
        let group = format!("g{group}");
        eventually("the coordinator is loaded", || committed(&mut connection, &group));
        let mut request = join_request(&group, "");
        request.protocols[0].metadata = vec![0; METADATA_BYTES].into();
        // version 3 joins at once, without a member id first
        connection.call_up_to(&request, 3).unwrap().error_code
    };
    let full = ErrorCode::GroupMaxSizeReached.code();
    assert_eq!([0, 1, 2, 3, 4, 5].map(&mut join), [0, 0, 0, 0, full, full]);
}

#[test]
fn waiting_members_do_not_hold_the_trailing_bytes_of_their_requests() {
    const IGNORED: usize = 1 << 20;
    let data = tempfile::tempdir().unwrap();
    // No join completes before the test ends.
    let settings =
        ["group.initial.rebalance.delay.ms=600000", "millrace.request.memory.bytes=1048576"];
    let node = Node::start(data.path(), 1, &settings);
    let mut connection = node.connect();
    find(&mut connection, "g");
    eventually("the coordinator is loaded", || committed(&mut connection, "g"));
    let header = RequestHeader {
        api_key: ApiKey::JoinGroup as i16,
        api_version: 3,
        correlation_id: 1,
        client_id: Some(text("c")),
    };
    let request = join_request("g", "").with_rebalance_timeout_ms(600_000);
    let mut frame = encode_request(&header, &request).unwrap().to_vec();
    frame.resize(frame.len() + IGNORED, 0);
    let length = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    let members = [(); 4].map(|()| {
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(&frame).unwrap();
        stream
    });
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id("g")]);
    eventually("all wait", || {
        let described = connection.call(&request).unwrap();
        (described.groups[0].members.len() == members.len()).then_some(())
    });
    create_topic(&node);
    write(&node, "t", 0, 10, 100_000);
}

#[test]
fn members_that_wait_for_their_assignments_hold_no_memory_for_those_that_they_sent() {
    const USELESS: usize = 1 << 20;
    let data = tempfile::tempdir().unwrap();
    let settings = [NO_DELAY[0], "millrace.request.memory.bytes=1048576"];
    let node = Node::start(data.path(), 1, &settings);
    let mut leader = node.connect();
    find(&mut leader, "g");
    eventually("the coordinator is loaded", || committed(&mut leader, "g"));
    let first = join(&mut leader, "g");
    let followers = [(); 3].map(|()| {
        let mut follower = node.connect();
        thread::spawn(move || {
            let joined = join(&mut follower, "g");
            (follower, joined)
        })
    });
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id("g")]);
    eventually("all wait for the leader", || {
        let described = leader.call(&request).unwrap();
        (described.groups[0].members.len() == 1 + followers.len()).then_some(())
    });
    let joined = leader.call(&join_request("g", &first.member_id)).unwrap();
    assert_eq!(joined.leader, joined.member_id);
    let waiting = followers.map(|follower| {
        let (mut follower, joined) = follower.join().unwrap();
        thread::spawn(move || assign(&mut follower, "g", &joined, &vec![0; USELESS]).error_code)
    });
    create_topic(&node);
    for number in 0..20 {
        write(&node, "t", number, number + 1, 100_000);
    }
    assert_eq!(sync(&mut leader, "g", &joined).error_code, ErrorCode::None.code());
    assert_eq!(waiting.map(|follower| follower.join().unwrap()), [ErrorCode::None.code(); 3]);
}
