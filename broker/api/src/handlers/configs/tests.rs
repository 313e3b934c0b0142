//! Tests of altering and describing configs, on a metadata image without a running node.

use std::sync::Arc;

use config::{BrokerValues, NodeConfig};
use metadata::{
    ConfigChange, ConfigResource, FormatVersion, Image, MetadataRecord, NodeId, PartitionRecord,
    RaftGroupId, TopicId,
};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, StrBytes};

use super::alter_configs::{AlterResult, decide, incremental};
use super::describe_configs::Describer;
use super::resource::{BROKER, CLIENT_METRICS, GROUP, TOPIC};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

fn file() -> BrokerValues {
    let (values, _) = BrokerValues::from_properties("node.id=1").expect("a valid file");
    NodeConfig::with_values(values).expect("a node can start with it").values
}

fn image() -> Image {
    let node = NodeId(1);
    let mut image = Image::empty("cluster", node, 1, Arc::new(file()));
    let records = vec![
        MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] },
        MetadataRecord::CreateRaftGroup { group: RaftGroupId(1), voters: vec![node] },
        MetadataRecord::CreateTopic {
            topic: TopicId([7; 16]),
            name: "t".into(),
            partitions: vec![PartitionRecord { group: RaftGroupId(1), epoch_base: 0 }],
            configs: vec![("max.message.bytes".into(), "2000".into())],
        },
    ];
    apply(&mut image, records);
    image
}

fn apply(image: &mut Image, records: Vec<MetadataRecord>) {
    for record in records {
        image.apply(&record).expect("a valid record");
    }
}

fn resource(kind: i8, name: &str, configs: &[(&str, i8, &str)]) -> AlterConfigsResource {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let configs = configs.iter().map(|(key, operation, value)| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(*operation)
            .with_value(Some(text(value)))
    });
    AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.collect())
}

/// Applies the request to the image and returns the error codes of the response.
fn alter(image: &mut Image, resources: Vec<AlterConfigsResource>) -> Vec<i16> {
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    let change = decide(image, &incremental(request), false);
    apply(image, change.records);
    let code = |result: &AlterResult| result.api_error.as_ref().map_or(0, |r| r.error.code());
    change.response.iter().map(code).collect()
}

#[test]
fn operations_of_one_request_take_effect_together_or_not_at_all() {
    let mut image = image();
    let good = [
        ("retention.ms", SET, "1234"),
        ("max.message.bytes", DELETE, ""),
        ("cleanup.policy", APPEND, "compact"),
    ];
    assert_eq!(alter(&mut image, vec![resource(TOPIC, "t", &good)]), [0]);
    let bad = [("retention.ms", SET, "9"), ("segment.ms", SET, "soon")];
    assert_eq!(alter(&mut image, vec![resource(TOPIC, "t", &bad)]), [40]);
    let topic = image.topic("t").expect("there");
    let overrides: Vec<_> = topic.overrides.iter().collect();
    assert_eq!(overrides, [("cleanup.policy", "delete,compact"), ("retention.ms", "1234")]);
    assert!(topic.config.cleanup_policy.compact);
}

#[test]
fn resources_are_rejected_individually_and_a_duplicate_only_once() {
    let mut image = image();
    let set = [("retention.ms", SET, "1")];
    let requested = vec![
        resource(TOPIC, "t", &set),
        resource(TOPIC, "nope", &set),
        resource(TOPIC, "bad name", &set),
        resource(TOPIC, "", &set),
        resource(TOPIC, "nope2", &[("retention.ms", SET, "x")]),
        resource(BROKER, "9", &set),
        resource(BROKER, "x", &set),
        resource(8, "1", &set),
        resource(99, "x", &set),
        resource(GROUP, "g", &set),
        resource(TOPIC, "t", &set),
    ];
    assert_eq!(alter(&mut image, requested), [42, 3, 17, 42, 40, 42, 42, 42, 42, 40]);
}

#[test]
fn an_unknown_operation_gets_kafkas_error_code() {
    let mut image = image();
    let codes = alter(&mut image, vec![resource(TOPIC, "t", &[("retention.ms", 4, "1")])]);
    assert_eq!(codes, [-1]);
}

#[test]
fn a_cluster_wide_broker_config_reaches_topics_that_do_not_set_their_own() {
    let mut image = image();
    let set = [("log.retention.ms", SET, "777000"), ("plugin.key", SET, "kept")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "", &set)]), [0]);
    assert_eq!(image.topic("t").expect("there").config.retention_ms, 777_000);
    let delete = [("log.retention.ms", DELETE, "")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "", &delete)]), [0]);
    assert_ne!(image.topic("t").expect("there").config.retention_ms, 777_000);
    let fixed = [("log.dirs", SET, "/elsewhere")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "1", &fixed)]), [42]);
}

#[test]
fn group_and_client_metrics_overrides_are_stored() {
    let mut image = image();
    let group = [("consumer.session.timeout.ms", SET, "50000")];
    let metrics = [("interval.ms", SET, "1000")];
    let requested = vec![resource(GROUP, "g", &group), resource(CLIENT_METRICS, "m", &metrics)];
    assert_eq!(alter(&mut image, requested), [0, 0]);
    assert_eq!(image.configs.len(), 2);
    let group = [("consumer.session.timeout.ms", DELETE, "")];
    assert_eq!(alter(&mut image, vec![resource(GROUP, "g", &group)]), [0]);
    assert_eq!(image.configs.len(), 1, "a resource without overrides takes no memory");
}

#[test]
fn the_old_api_replaces_all_overrides_of_a_resource() {
    let mut image = image();
    let mut requested =
        incremental(IncrementalAlterConfigsRequest::default().with_resources(vec![resource(
            TOPIC,
            "t",
            &[("retention.ms", SET, "5")],
        )]));
    requested[0].replaces = true;
    let change = decide(&image, &requested, false);
    assert!(change.response[0].api_error.is_none());
    apply(&mut image, change.records);
    let overrides: Vec<_> = image.topic("t").expect("there").overrides.iter().collect();
    assert_eq!(overrides, [("retention.ms", "5")], "max.message.bytes is gone");
}

#[test]
fn both_apis_store_an_unknown_broker_key_and_reject_a_static_one() {
    for replaces in [false, true] {
        for (name, node) in [("", None), ("1", Some(NodeId(1)))] {
            for (key, error) in [
                ("no.such.key", None),
                ("cleanup.policy", None),
                ("node.id", Some(ErrorCode::InvalidRequest)),
            ] {
                let mut image = image();
                let resources = vec![resource(BROKER, name, &[(key, SET, "7")])];
                let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
                let mut requested = incremental(request);
                requested[0].replaces = replaces;
                let change = decide(&image, &requested, false);
                assert_eq!(
                    change.response[0].api_error.as_ref().map(|it| it.error),
                    error,
                    "{key}"
                );
                apply(&mut image, change.records);
                let stored = image.configs.get(&ConfigResource::Broker(node));
                assert_eq!(stored.is_some_and(|it| it[key] == "7"), error.is_none(), "{key}");
            }
        }
    }
}

#[test]
fn a_disallowed_operation_is_reported_before_resource_errors() {
    let mut image = image();
    let append = [("retention.ms", APPEND, "1")];
    let requested = vec![
        resource(TOPIC, "", &append),
        resource(TOPIC, "bad name", &append),
        resource(GROUP, "", &append),
        resource(CLIENT_METRICS, "", &append),
        resource(BROKER, "1", &append),
        resource(BROKER, "9", &append),
        resource(8, "1", &append),
    ];
    assert_eq!(alter(&mut image, requested), [40, 40, 40, 40, 40, 42, 42]);
}

#[test]
fn stored_values_that_a_request_could_not_set_load_and_block_no_other_change() {
    let mut image = image();
    let change =
        |key: &str, value: &str| ConfigChange { key: key.into(), value: Some(value.into()) };
    let topic = ConfigResource::Topic(TopicId([7; 16]));
    let of_topic = vec![
        change("key.of.a.later.release", "1"),
        change("segment.bytes", "5"),
        change("min.compaction.lag.ms", "10"),
        change("max.compaction.lag.ms", "9"),
    ];
    let of_broker = vec![change("log.roll.ms", "0"), change("max.connections.per.ip", "0")];
    let records = vec![
        MetadataRecord::AlterConfig { resource: topic, changes: of_topic },
        MetadataRecord::AlterConfig { resource: ConfigResource::Broker(None), changes: of_broker },
    ];
    apply(&mut image, records);
    let mut restored = Image::empty("cluster", NodeId(1), 1, Arc::new(file()));
    apply(&mut restored, image.to_records());
    let config = &restored.topic("t").expect("there").config;
    assert_eq!((config.segment_ms, config.segment_bytes), (0, 1 << 30));
    assert!(NodeConfig::with_values((**restored.defaults()).clone()).is_ok());
    let others = vec![
        resource(TOPIC, "t", &[("retention.ms", SET, "5")]),
        resource(BROKER, "", &[("log.retention.ms", SET, "5"), ("log.roll.ms", DELETE, "")]),
    ];
    assert_eq!(alter(&mut restored, others), [0, 0]);
    let again = [("log.roll.ms", SET, "0")];
    assert_eq!(alter(&mut restored, vec![resource(BROKER, "", &again)]), [42]);
}

#[test]
fn topic_and_group_keys_of_kafka_4_4_wait_for_the_second_format() {
    let mut image = image();
    let requested = vec![
        resource(TOPIC, "t", &[("remote.copy.lag.ms", SET, "5")]),
        resource(GROUP, "g", &[("errors.deadletterqueue.topic.name", SET, "dlq.g")]),
    ];
    assert_eq!(alter(&mut image, requested.clone()), [40, 40]);
    apply(&mut image, vec![MetadataRecord::FinalizeFormat { version: FormatVersion::V2 }]);
    assert_eq!(alter(&mut image, requested), [0, 0]);
    let key = Some(&["remote.copy.lag.ms"][..]);
    assert_eq!(described(&image, &[(TOPIC, "t")], key, usize::MAX), [(0, 1)]);
}

#[test]
fn broker_keys_of_the_fifth_format_wait_for_it_but_can_always_be_deleted() {
    for (key, value) in [
        ("millrace.balancer.mode", "plan"),
        ("millrace.node.partitions.max", "10"),
        ("millrace.log.dirs.discard.lost", "true"),
    ] {
        let mut image = image();
        apply(&mut image, vec![MetadataRecord::FinalizeFormat { version: FormatVersion::V4 }]);
        let request = |operation| vec![resource(BROKER, "1", &[(key, operation, value)])];
        assert_eq!(alter(&mut image, request(SET)), [40], "{key}");
        assert_eq!(alter(&mut image, request(DELETE)), [0], "{key}");
        apply(&mut image, vec![MetadataRecord::FinalizeFormat { version: FormatVersion::V5 }]);
        assert_eq!(alter(&mut image, request(SET)), [0], "{key}");
    }
}

#[test]
fn a_stored_broker_key_of_a_later_format_blocks_no_other_change() {
    let mut image = image();
    let key = "millrace.log.dirs.discard.lost".into();
    let changes = vec![ConfigChange { key, value: Some("true".into()) }];
    let cluster = ConfigResource::Broker(None);
    apply(&mut image, vec![MetadataRecord::AlterConfig { resource: cluster, changes }]);
    let other = [("log.retention.ms", SET, "5")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "", &other)]), [0]);
}

#[test]
fn a_dynamic_broker_config_without_effect_is_stored_and_described() {
    let mut image = image();
    let idle = [("num.io.threads", SET, "16"), ("plugin.key", SET, "x")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "", &idle)]), [0]);
    let keys = Some(&["num.io.threads", "plugin.key"][..]);
    assert_eq!(described(&image, &[(BROKER, ""), (BROKER, "1")], keys, usize::MAX), [(0, 2); 2]);
    assert_eq!(image.defaults().get("num.io.threads"), Some("16"));
    let once = [("listeners", SET, "PLAINTEXT://:9")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "1", &once)]), [42]);
    let contradiction = [("max.connections.per.ip.overrides", SET, "nonsense")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "1", &contradiction)]), [42]);
    let live = [("max.connections.per.ip.overrides", SET, "127.0.0.1:5")];
    assert_eq!(alter(&mut image, vec![resource(BROKER, "1", &live)]), [0]);
}

/// The error code and number of configs for each resource, when `keys` are requested.
fn described(
    image: &Image,
    resources: &[(i8, &'static str)],
    keys: Option<&[&'static str]>,
    values_max: usize,
) -> Vec<(i16, usize)> {
    let text = StrBytes::from_static_str;
    let requested = resources.iter().map(|(kind, name)| {
        DescribeConfigsResource::default()
            .with_resource_type(*kind)
            .with_resource_name(text(name))
            .with_configuration_keys(keys.map(|keys| keys.iter().copied().map(text).collect()))
    });
    let request = DescribeConfigsRequest::default().with_resources(requested.collect());
    let mut describer = Describer::new(&request, values_max);
    let results = request.resources.iter().map(|it| describer.describe(image, None, it));
    results.map(|result| (result.error_code, result.configs.len())).collect()
}

#[test]
fn an_empty_key_list_describes_all_keys() {
    let image = image();
    for kind in [(TOPIC, "t"), (CLIENT_METRICS, "m")] {
        let reported = |keys| described(&image, &[kind], keys, usize::MAX)[0];
        let (code, all) = reported(None);
        assert!(code == 0 && all > 1, "{kind:?}: {all}");
        assert_eq!(reported(Some(&[])), (0, all), "{kind:?}");
        assert_eq!(reported(Some(&["no.such.key"])), (0, 0), "{kind:?}");
    }
    let two = Some(&["retention.ms", "retention.bytes"][..]);
    assert_eq!(described(&image, &[(TOPIC, "t")], two, usize::MAX), [(0, 2)]);
}

#[test]
fn the_number_of_values_in_a_response_is_bounded() {
    let image = image();
    let (topic, one) = ((TOPIC, "t"), Some(&["retention.ms"][..]));
    let invalid = ErrorCode::InvalidRequest.code();
    let all = described(&image, &[topic], None, usize::MAX)[0].1;
    let reported = described(&image, &[topic; 3], one, all + 1);
    assert_eq!(
        reported,
        [(0, 1), (0, 1), (invalid, 0)],
        "one key costs a lookup of all topic keys"
    );
}
