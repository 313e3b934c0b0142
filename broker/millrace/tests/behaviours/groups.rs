//! Classic groups: finding coordinators, and describing and listing groups. The transcripts in
//! `broker/group_coordinator/tests` cover the behaviour inside a group.

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::*;

use super::fresh;
use crate::node::Node;
use crate::node::eventually;
use crate::node::requests::{name, text};

fn pending_member(connection: &mut Connection, group: &str) -> i16 {
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    connection.call(&request).expect("a response").error_code
}

/// A node with group `g`, which has one pending member.
fn with_group() -> (tempfile::TempDir, Node) {
    let (data, node) = fresh(&["offsets.topic.num.partitions=3"]);
    let mut connection = node.connect();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    connection.call(&request).expect("a response");
    eventually("the coordinator is loaded", || {
        let code = pending_member(&mut connection, "g");
        (code == ErrorCode::MemberIdRequired.code()).then_some(())
    });
    (data, node)
}

#[test]
fn find_coordinator_returns_a_separate_result_for_each_key() {
    let (_data, node) = fresh(&[]);
    let mut connection = node.connect();
    let keys = vec![text("a"), text("b"), text("a b")];
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    for version in [4, 6] {
        let response = connection.call_up_to(&request, version).expect("a response");
        assert_eq!((response.error_code, response.host.len(), response.port), (0, 0, 0), "unused");
        let reported: Vec<&str> = response.coordinators.iter().map(|found| &*found.key).collect();
        assert_eq!(reported, ["a", "b", "a b"]);
        for found in &response.coordinators {
            // The first request creates the offsets topic and completes once it exists.
            assert_eq!(
                (found.error_code, format!("{}:{}", found.host, found.port)),
                (0, node.address.clone())
            );
        }
    }
    let wrong = request.with_key_type(7);
    let response = connection.call(&wrong).expect("a response");
    assert_eq!(response.error_code, 0);
    let rejected = ErrorCode::InvalidRequest.code();
    assert!(response.coordinators.iter().all(|found| found.error_code == rejected));
}

#[test]
fn an_unknown_group_is_dead_up_to_version_5_and_then_an_error() {
    let (_data, node) = with_group();
    let mut connection = node.connect();
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text("nobody"))]);
    let mut ask = |version: i16| {
        let response = connection.call_up_to(&request, version).expect("a response");
        let group = response.groups.into_iter().next().expect("one");
        let message = group.error_message.map(|text| text.to_string());
        (group.error_code, group.group_state.to_string(), message)
    };
    for version in [0, 5] {
        assert_eq!(ask(version), (0, "Dead".to_owned(), None), "version {version}");
    }
    let (code, state, message) = ask(6);
    assert_eq!((code, &*state), (ErrorCode::GroupIdNotFound.code(), "Dead"));
    assert!(message.is_some_and(|text| text.contains("nobody")));
}

#[test]
fn groups_are_listed_by_state_and_by_type() {
    let (_data, node) = with_group();
    let mut connection = node.connect();
    let mut ask = |states: &[&str], types: &[&str]| {
        let texts = |of: &[&str]| of.iter().map(|one| text(one)).collect::<Vec<_>>();
        let request = ListGroupsRequest::default()
            .with_states_filter(texts(states))
            .with_types_filter(texts(types));
        let response = connection.call(&request).expect("a response");
        assert_eq!(response.error_code, 0);
        let reported = response
            .groups
            .iter()
            .map(|g| format!("{} {} {}", *g.group_id, g.group_state, g.group_type));
        reported.collect::<Vec<_>>()
    };
    let it = ["g Empty classic"];
    for (states, types) in
        [(&[][..], &[][..]), (&["Empty"], &[]), (&["Stable", "empty"], &["Classic"])]
    {
        assert_eq!(ask(states, types), it, "{states:?} {types:?}");
    }
    for (states, types) in
        [(&["Stable"][..], &[][..]), (&[], &["consumer"]), (&[], &["share", "streams"])]
    {
        assert!(ask(states, types).is_empty(), "{states:?} {types:?}");
    }
}

#[test]
fn a_member_without_an_id_is_given_one_from_version_4_on_and_joins_at_once_before() {
    let (_data, node) = with_group();
    let mut connection = node.connect();
    assert_eq!(pending_member(&mut connection, "g"), ErrorCode::MemberIdRequired.code());
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("old")))
        .with_session_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = connection.call_up_to(&request, 0).expect("a response");
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.leader, joined.member_id);
}

#[test]
fn a_group_that_is_named_twice_appears_once_in_the_response() {
    let (_data, node) = with_group();
    let mut connection = node.connect();
    let names = ["g", "h", "g"].map(|name| GroupId(text(name)));
    let request = DescribeGroupsRequest::default().with_groups(names.to_vec());
    let described = connection.call(&request).expect("a response").groups;
    assert_eq!(described.iter().map(|group| &**group.group_id).collect::<Vec<_>>(), ["g", "h"]);
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(names.to_vec());
    let described = connection.call(&request).expect("a response").groups;
    assert_eq!(described.iter().map(|group| &**group.group_id).collect::<Vec<_>>(), ["g", "h"]);
    let group = |name| {
        offset_fetch_request::OffsetFetchRequestGroup::default()
            .with_group_id(name)
            .with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(names.map(group).to_vec());
    let fetched = connection.call_up_to(&request, 9).expect("a response").groups;
    assert_eq!(fetched.iter().map(|group| &**group.group_id).collect::<Vec<_>>(), ["g", "h"]);
}

#[test]
fn each_entry_of_an_offset_fetch_that_names_partitions_gets_its_result() {
    let (_data, node) = with_group();
    let entry = |topic: &str| {
        let topic = offset_fetch_request::OffsetFetchRequestTopics::default()
            .with_name(name(topic))
            .with_partition_indexes(vec![0]);
        offset_fetch_request::OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(text("g")))
            .with_topics(Some(vec![topic]))
    };
    let entries = vec![entry("a"), entry("b").with_topics(None), entry("b"), entry("a")];
    let request = OffsetFetchRequest::default().with_groups(entries);
    let fetched = node.connect().call_up_to(&request, 9).expect("a response").groups;
    let topics = fetched.iter().map(|group| group.topics.first().map(|topic| &**topic.name));
    assert_eq!(topics.collect::<Vec<_>>(), [Some("a"), None, Some("b"), Some("a")]);
}
