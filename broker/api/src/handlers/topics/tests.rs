//! Tests of creating, growing and deleting topics, on a metadata image without a running node.

use std::sync::Arc;

use config::NodeConfig;
use metadata::{Image, MetadataRecord, NodeId};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::{BrokerId, CreatePartitionsRequest, CreateTopicsRequest, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};

use super::{create_partitions, create_topics, delete_topics};

const GROUPS: u64 = 3;

fn config() -> NodeConfig {
    let text = "node.id=1\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n\
                log.dirs=/nowhere\nnum.partitions=4\n";
    NodeConfig::from_properties(text).expect("a good file").0
}

fn image() -> Image {
    let defaults = Arc::new(config().values);
    let mut image = Image::empty("cluster", NodeId(1), 2, defaults);
    let node = NodeId(1);
    apply(&mut image, vec![MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] }]);
    for group in (0..=GROUPS).map(metadata::RaftGroupId) {
        let voters = vec![NodeId(1)];
        apply(&mut image, vec![MetadataRecord::CreateRaftGroup { group, voters }]);
    }
    image
}

fn apply(image: &mut Image, records: Vec<MetadataRecord>) {
    for record in records {
        image.apply(&record).expect("a valid record");
    }
}

fn name(text: &str) -> TopicName {
    TopicName(StrBytes::from_string(text.to_owned()))
}

fn topic(text: &str, partitions: i32) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(name(text))
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
}

/// Applies the request to the image and returns the error codes of the response.
fn create(image: &mut Image, topics: Vec<CreatableTopic>) -> Vec<i16> {
    let change =
        create_topics::decide(image, &config(), CreateTopicsRequest::default().with_topics(topics));
    apply(image, change.records);
    change.response.iter().map(|topic| topic.error_code).collect()
}

fn grow(image: &mut Image, text: &str, count: i32) -> i16 {
    let requested = CreatePartitionsTopic::default()
        .with_name(name(text))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![requested]);
    let change = create_partitions::decide(image, &request);
    apply(image, change.records);
    change.response[0].error_code
}

#[test]
fn a_topic_cannot_grow_to_partitions_whose_directory_names_would_be_too_long() {
    let mut image = image();
    let longest = "n".repeat(249);
    assert_eq!(create(&mut image, vec![topic(&longest, 10_000)]), [0]);
    for count in (20_000..=100_000).step_by(10_000) {
        assert_eq!(grow(&mut image, &longest, count), 0);
    }
    assert_eq!(format!("{longest}-99999").len(), 255);
    assert_eq!(grow(&mut image, &longest, 100_001), ErrorCode::InvalidPartitions.code());
}

#[test]
fn partitions_fill_the_shards_evenly_over_topics_of_all_sizes() {
    let mut image = image();
    create(&mut image, vec![topic("a", 5), topic("b", 1), topic("c", -1)]);
    create(&mut image, vec![topic("d", 2)]);
    let mut load = [0; GROUPS as usize];
    for partition in image.topics().flat_map(|topic| topic.partitions.iter()) {
        load[partition.group.0 as usize - 1] += 1;
    }
    assert_eq!(load, [3, 6, 3], "the first and third group share a shard");
    assert_eq!(image.topic("c").expect("created").partitions.len(), 4, "num.partitions");
}

#[test]
fn duplicate_colliding_and_existing_names_are_rejected_individually() {
    let mut image = image();
    let requested = ["twice", "good.x", "twice", "bad name", "__cluster_metadata"];
    let codes = create(&mut image, requested.iter().map(|name| topic(name, 1)).collect());
    let invalid = ErrorCode::InvalidTopicException.code();
    assert_eq!(codes, [42, 0, invalid, 42]);
    let requested = ["good.x", "good_x", "goodyx"];
    let codes = create(&mut image, requested.iter().map(|name| topic(name, 1)).collect());
    assert_eq!(codes, [ErrorCode::TopicAlreadyExists.code(), invalid, 0]);
    let requested = ["a.b_c.d", "a_b.c"];
    assert_eq!(create(&mut image, requested.iter().map(|name| topic(name, 1)).collect()), [0, 0]);
    let requested = ["a_b.c_d", "a.b.c", "a.b", "a.b.c.d.", "a.b.cd"];
    let codes = create(&mut image, requested.iter().map(|name| topic(name, 1)).collect());
    assert_eq!(codes, [invalid, invalid, 0, 0, 0]);
    assert!(image.topic("twice").is_none());
}

#[test]
fn counts_factors_and_configs_are_validated_as_in_kafka() {
    let mut image = image();
    let with_config = |key: &'static str, value: &'static str| {
        let config = CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(key))
            .with_value(Some(StrBytes::from_static_str(value)));
        topic(key, 1).with_configs(vec![config])
    };
    let codes = create(
        &mut image,
        vec![
            topic("zero", 0),
            topic("minus", -2),
            topic("rf0", 1).with_replication_factor(0),
            topic("rf2", 1).with_replication_factor(2),
            with_config("no.such.key", "1"),
            with_config("retention.ms", "-2"),
            with_config("segment.ms", "1000"),
        ],
    );
    assert_eq!(codes, [37, 37, 38, 38, 40, 40, 0]);
    assert_eq!(create(&mut image, vec![topic("huge", 10_001)]), [44]);
}

#[test]
fn a_manual_assignment_is_accepted_or_rejected_as_a_whole() {
    let mut image = image();
    let assigned = |text: &str, lists: &[(i32, &[i32])]| {
        let assignments = lists.iter().map(|(index, nodes)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(*index)
                .with_broker_ids(nodes.iter().map(|id| BrokerId(*id)).collect())
        });
        topic(text, -1).with_assignments(assignments.collect())
    };
    let codes = create(
        &mut image,
        vec![
            assigned("good", &[(1, &[1]), (0, &[1])]),
            assigned("gap", &[(0, &[1]), (2, &[1])]),
            assigned("again", &[(0, &[1]), (0, &[1])]),
            assigned("unknown", &[(0, &[7])]),
            assigned("double", &[(0, &[1, 1])]),
            assigned("empty", &[(0, &[])]),
            assigned("count", &[(0, &[1])]).with_num_partitions(1),
        ],
    );
    assert_eq!(codes, [0, 39, 39, 39, 39, 39, 42]);
    assert_eq!(image.topic("good").expect("created").partitions.len(), 2);
}

#[test]
fn validate_only_changes_nothing() {
    let image = image();
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic("a", 3)]).with_validate_only(true);
    let change = create_topics::decide(&image, &config(), request);
    assert_eq!((change.records.len(), change.response[0].num_partitions), (0, 3));
}

#[test]
fn topics_only_grow() {
    let mut image = image();
    create(&mut image, vec![topic("a", 2)]);
    let codes: Vec<i16> =
        [4, 4, 3, 0, -1, 20_000].into_iter().map(|count| grow(&mut image, "a", count)).collect();
    assert_eq!(codes, [0, 37, 37, 37, 37, -1]);
    assert_eq!(grow(&mut image, "nope", 9), 3);
    assert_eq!(image.topic("a").expect("there").partitions.len(), 4);
    // Growing the offsets topic would map groups to the wrong partitions.
    create(&mut image, vec![topic("__consumer_offsets", 2)]);
    assert_eq!(grow(&mut image, "__consumer_offsets", 3), 37);
    // The registry could never use its topic again.
    create(&mut image, vec![topic("_schemas", 1)]);
    assert_eq!(grow(&mut image, "_schemas", 2), 37);
}

#[test]
fn a_topic_is_deleted_by_name_or_id_and_gets_another_id_when_it_is_created_again() {
    let mut image = image();
    create(&mut image, vec![topic("a", 1), topic("b", 1), topic("c", 1)]);
    let id = |image: &Image, text: &str| Uuid::from_bytes(image.topic(text).expect("there").id.0);
    let first = id(&image, "a");
    let by_name = |text: &str| DeleteTopicState::default().with_name(Some(name(text)));
    let by_id = |id: Uuid| DeleteTopicState::default().with_name(None).with_topic_id(id);
    let requested = [
        by_name("a"),
        by_id(id(&image, "b")),
        by_name("c"),
        by_name("c"),
        by_name("nope"),
        by_id(Uuid::from_bytes([9; 16])),
        by_id(Uuid::nil()),
        by_id(Uuid::nil()),
        by_name("a").with_topic_id(first),
        by_name("a").with_topic_id(first),
    ];
    let change = delete_topics::decide(&image, &requested);
    let codes: Vec<i16> = change.response.iter().map(|topic| topic.error_code).collect();
    assert_eq!(codes, [0, 0, 42, 3, 100, 42, 42, 42, 42]);
    apply(&mut image, change.records);
    let left: Vec<&str> = image.topics().map(|topic| &*topic.name).collect();
    assert_eq!(left, ["c"]);
    create(&mut image, vec![topic("a", 1)]);
    assert_ne!(id(&image, "a"), first);
}

#[test]
fn a_topic_that_is_given_by_both_name_and_id_is_not_deleted() {
    let mut image = image();
    create(&mut image, vec![topic("a", 1)]);
    let id = Uuid::from_bytes(image.topic("a").expect("there").id.0);
    let by_name = DeleteTopicState::default().with_name(Some(name("a")));
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let conflict = (Some(name("a")), id, 42);
    for (requested, expected) in [
        (vec![by_name.clone(), by_id.clone()], vec![conflict.clone()]),
        (vec![by_id.clone(), by_name.clone()], vec![conflict.clone()]),
        (vec![by_id.clone(), by_id, by_name], vec![(None, id, 42), conflict]),
    ] {
        let change = delete_topics::decide(&image, &requested);
        let results = change.response.into_iter().map(|it| (it.name, it.topic_id, it.error_code));
        assert_eq!(results.collect::<Vec<_>>(), expected);
        assert!(change.records.is_empty());
    }
}

#[test]
fn the_topics_of_one_request_and_added_partitions_count_towards_the_limit_of_the_node() {
    let text = "node.id=1\nlog.dirs=/x\nmillrace.node.partitions.max=10";
    let limited = NodeConfig::from_properties(text).expect("a good file").0;
    let records = image().to_records();
    let mut image = Image::empty("cluster", NodeId(1), 2, Arc::new(limited.values));
    apply(&mut image, records);
    let full = protocol::ErrorCode::PolicyViolation.code();
    let topics = vec![topic("a", 6), topic("b", 5), topic("c", 3)];
    assert_eq!(create(&mut image, topics), [0, full, 0]);
    assert_eq!([grow(&mut image, "c", 5), grow(&mut image, "c", 4)], [full, 0]);
    assert_eq!(create(&mut image, vec![topic("_schemas", 1), topic("d", 1)]), [0, full]);
}

#[test]
fn a_topic_for_the_brokers_state_is_created_without_retention() {
    let mut image = image();
    let delete = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("cleanup.policy"))
        .with_value(Some(StrBytes::from_static_str("delete")));
    let exposed = topic("__consumer_offsets", 1).with_configs(vec![delete]);
    assert_eq!(create(&mut image, vec![exposed]), [ErrorCode::PolicyViolation.code()]);
    for (text, has_retention) in [("__consumer_offsets", false), ("_schemas", false), ("a", true)] {
        assert_eq!(create(&mut image, vec![topic(text, 1)]), [0]);
        let created = image.topic(text).expect("it was created");
        assert_eq!(created.config.cleanup_policy.delete, has_retention, "{text}");
    }
}
