//! Consumer, share and streams groups on a whole node: what the handlers add to the state machine,
//! whose transcripts are in `broker/group_coordinator/tests/modern`.

use client::{Connection, GroupAdmin, NewTopic, Typed};
use protocol::ErrorCode;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::streams_group_heartbeat_request::{
    KeyValue, Subtopology, TopicInfo, Topology,
};
use protocol::messages::*;

use crate::node::requests::text;
use crate::node::{Node, eventually};

const NO_DELAYS: &[&str] = &[
    "group.consumer.assignment.interval.ms=0",
    "group.streams.assignment.interval.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
];
const GROUP_RESOURCE: i8 = 32;

fn create_topic(node: &Node, name: &str, partitions: i32) {
    let new =
        NewTopic { name: name.to_owned(), partitions: Some(partitions), ..NewTopic::default() };
    node.client().create_topic(&new).unwrap();
}

/// A connection to a node whose coordinator of group `g` is loaded.
fn connect(node: &Node) -> Connection {
    let mut connection = node.connect();
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    assert_eq!(connection.call(&find).unwrap().coordinators[0].error_code, 0);
    eventually("the coordinators have loaded", || {
        (connection.call(&ListGroupsRequest::default()).unwrap().error_code == 0).then_some(())
    });
    connection
}

fn regex_heartbeat(regex: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_regex(Some(text(regex)))
        .with_topic_partitions(Some(Vec::new()))
}

/// The group's type, and the partitions of its only member, as `millrace group describe` has them.
fn describe(node: &Node) -> (String, Vec<String>) {
    let Typed { group_type, mut group } = GroupAdmin::of(&mut node.client()).describe("g").unwrap();
    let assigned = group.members.remove(0).assigned.into_iter();
    (group_type, assigned.map(|(topic, index)| format!("{topic}-{index}")).collect())
}

#[test]
fn a_regex_member_follows_topics_and_group_configs_and_survives_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, NO_DELAYS);
    create_topic(&node, "a1", 1);
    create_topic(&node, "b1", 1);
    let mut connection = connect(&node);
    let invalid = connection.call(&regex_heartbeat("a(", 0)).unwrap();
    assert_eq!(invalid.error_code, ErrorCode::InvalidRegularExpression.code());
    assert_eq!(node.client().groups().unwrap(), []);
    let joined = connection.call(&regex_heartbeat(r"a\d", 0)).unwrap();
    assert_eq!((joined.error_code, joined.heartbeat_interval_ms), (0, 5_000));

    let mut set_interval = |ms: &str| {
        let name = text("consumer.heartbeat.interval.ms");
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(text("g"))
            .with_configs(vec![
                AlterableConfig::default().with_name(name).with_value(Some(text(ms))),
            ]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        connection.call(&request).unwrap().responses[0].error_code
    };
    assert_eq!([set_interval("10"), set_interval("7000")], [ErrorCode::InvalidConfig.code(), 0]);
    assert_eq!(
        connection
            .call(&regex_heartbeat(r"a\d", joined.member_epoch))
            .unwrap()
            .heartbeat_interval_ms,
        7_000
    );
    create_topic(&node, "a2", 2);
    let grown = connection.call(&regex_heartbeat(r"a\d", joined.member_epoch)).unwrap();
    assert_eq!(grown.member_epoch, joined.member_epoch + 1);

    node.kill();
    let node = Node::start(data.path(), 1, NO_DELAYS);
    assert_eq!(connect(&node).call(&regex_heartbeat(r"a\d", grown.member_epoch)).unwrap(), grown);
    assert_eq!(
        describe(&node),
        ("consumer".into(), vec!["a1-0".into(), "a2-0".into(), "a2-1".into()])
    );
}

#[test]
fn the_broker_creates_the_internal_topics_of_a_streams_group_or_says_why_not() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, NO_DELAYS);
    create_topic(&node, "in", 2);
    let mut connection = connect(&node);
    let mut join = |group: &str, changelog: &str, replication_factor| {
        let topic_configs = vec![KeyValue { key: text("cleanup.policy"), value: text("compact") }];
        let changelog =
            TopicInfo { name: text(changelog), partitions: 0, replication_factor, topic_configs };
        let subtopology = Subtopology::default()
            .with_source_topics(vec![text("in")])
            .with_state_changelog_topics(vec![changelog]);
        let request = StreamsGroupHeartbeatRequest {
            group_id: text(group),
            member_id: text("m"),
            topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            task_offsets: Some(vec![Default::default()]),
            instance_id: Some(text("i")),
            ..StreamsGroupHeartbeatRequest::default()
        };
        connection.call(&request).unwrap()
    };
    for name in ["__consumer_offsets", "no spaces"] {
        assert_eq!(join("g", name, 0).error_code, ErrorCode::StreamsInvalidTopology.code());
    }
    let status = join("other", "wide", 3).status.unwrap().remove(0);
    assert!(status.status_detail.contains("failed to create wide"), "{status:?}");
    eventually("the tasks are assigned", || join("g", "log", 0).status.filter(Vec::is_empty));
    assert_eq!(describe(&node), ("streams".into(), vec!["in-0".into(), "in-1".into()]));
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![text("g")]);
    let group =
        &connection.call(&request.with_include_topology_description(true)).unwrap().groups[0];
    assert_eq!(
        (group.topology_description_status, group.assignor_name.as_deref()),
        (1, Some("sticky"))
    );
    assert_eq!(group.members[0].instance_id.as_deref(), Some("i"));
    let changelog = node.client().describe_topic("log").unwrap();
    assert_eq!(changelog.partitions.len(), 2);
    assert!(changelog.configs.iter().any(|config| config.value == "compact"));
}

#[test]
fn a_protocol_that_is_not_listed_is_rejected_but_share_groups_are_always_served() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["group.coordinator.rebalance.protocols=classic"]);
    create_topic(&node, "t", 1);
    let mut connection = connect(&node);
    let rejected = connection.call(&regex_heartbeat("t", 0)).unwrap();
    assert_eq!(rejected.error_code, ErrorCode::UnsupportedVersion.code());
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]));
    eventually("the member is assigned", || {
        let response = connection.call(&join).unwrap();
        assert_eq!(response.error_code, 0);
        response.assignment?.topic_partitions.pop()
    });
    assert_eq!(describe(&node), ("share".into(), vec!["t-0".into()]));
    let mut listed = |group_type: &str| {
        let request = ListGroupsRequest::default().with_types_filter(vec![text(group_type)]);
        connection.call(&request).unwrap().groups.len()
    };
    assert_eq!([listed("Share"), listed("consumer")], [1, 0]);
    let features = connection
        .call_up_to(
            &ApiVersionsRequest::default()
                .with_client_software_name(text("test"))
                .with_client_software_version(text("1")),
            4,
        )
        .unwrap()
        .finalized_features;
    for name in ["group.version", "share.version", "streams.version"] {
        assert!(features.iter().any(|feature| &*feature.name == name), "{name}");
    }
}
