//! The log of a single node: state changes, rejected requests, formats and levels.

use std::process::Command;

use protocol::ErrorCode;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::*;
use serde_json::{Value, json};

use super::observed::{Observed, commit};
use crate::node::eventually;
use crate::node::process::{binary, rejected};
use crate::node::records::create;
use crate::node::requests::{alter, alter_broker, alter_topic, batch, name, produce, text};

const TOPIC: i8 = 2;
const BROKER_LOGGER: i8 = 8;
/// Ends a line, forges another, and clears a terminal.
const HOSTILE: &str = "g\"\n2026-01-01T00:00:00Z ERROR forged\x1b[2J\u{9b}";

/// Waits for a JSON line that has these fields, among others.
fn wait_for_fields(it: &Observed, wanted: Value) {
    let has_all = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        wanted.as_object().unwrap().iter().all(|(key, value)| line["fields"][key] == *value)
    };
    eventually(&wanted.to_string(), || it.log.so_far().lines().any(has_all).then_some(()));
}

#[test]
fn each_state_change_is_a_json_line_and_secrets_are_hidden() {
    let settings = [
        "millrace.log.format=json",
        "millrace.log.level=info",
        "group.initial.rebalance.delay.ms=0",
    ];
    let it = Observed::start(&settings);
    assert!(serde_json::from_str::<Value>(&it.node.line).is_ok(), "{}", it.node.line);
    create(&it.node, "t", 2, &[("retention.ms", "60000")]);
    alter_topic(&it.node, "t", "retention.ms", None);
    assert_eq!(alter_broker(&it.node, "1", "plugin.token", "s3cret"), ErrorCode::None);
    commit(&mut [it.node.connect()], "classic", ("t", 0), 0);

    let mut connection = it.node.connect();
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("classic")))
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = connection.call_up_to(&join, 3).unwrap();
    let sync = SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id);
    assert_eq!(connection.call_up_to(&sync, 3).unwrap().error_code, 0);
    for epoch in [0, -1] {
        let heartbeat = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(HOSTILE)))
            .with_member_id(text("m"))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![name("t")]));
        eventually("a heartbeat", || {
            connection.call(&heartbeat).ok().filter(|it| it.error_code == 0)
        });
    }
    assert_eq!(it.metrics().get("group_rebalances_total{group=\"classic\"}"), Some(1.0));
    it.node.client().delete_topic("t").unwrap();
    it.node.terminate();

    for fields in [
        json!({"message": "starting Millrace", "version": env!("CARGO_PKG_VERSION"), "node": 1}),
        json!({"message": "recovered the checkpoint and the WAL", "shard": 1}),
        json!({"message": "node started", "listeners": format!("PLAINTEXT://{}", it.node.address)}),
        json!({"message": "topic created", "partitions": 2, "configs": "retention.ms=60000"}),
        json!({"message": "topic config changed", "changes": "retention.ms deleted"}),
        json!({"message": "broker config changed", "changes": "plugin.token=(hidden)"}),
        json!({"message": "group rebalance started", "reason": "a member joined or rejoined"}),
        json!({"message": "group rebalance completed", "group_id": "classic", "members": 1}),
        json!({"message": "group rebalance completed", "group_id": HOSTILE, "group_type": "share"}),
        json!({"message": "group is empty", "reason": "a member left", "member_id": "m"}),
        json!({"message": "topic deleted", "topic": "t"}),
        json!({"message": "node stopped", "is_clean": true}),
    ] {
        wait_for_fields(&it, fields);
    }
    assert!(!it.log.so_far().contains("s3cret"));
}

#[test]
fn only_a_debug_build_warns_that_it_is_not_for_measurements() {
    let it = Observed::start(&["millrace.log.level=info"]);
    it.node.terminate();
    it.log.wait_for("node stopped");
    let log = it.log.so_far();
    let is_warning = |line: &&str| line.contains(" WARN ") && line.contains("not for measurements");
    assert_eq!(
        log.lines().filter(is_warning).count(),
        usize::from(cfg!(debug_assertions)),
        "{log}"
    );
}

#[test]
fn start_errors_are_json_even_if_the_configuration_is_invalid() {
    let data = tempfile::tempdir().unwrap();
    for (setting, named) in [
        ("num.partitions=many", "num.partitions"),
        ("millrace.log.level=loud", "loud"),
        ("millrace.metrics.listen=nonsense", "nonsense"),
    ] {
        let mut command = Command::new(binary());
        command.args(["dev", "--port", "0", "--set", "millrace.log.format=json", "--set", setting]);
        command.arg("--data").arg(data.path());
        let stderr = String::from_utf8(rejected(command).stderr).unwrap();
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        let last: Value = stderr.lines().map(parse).collect::<Vec<_>>().pop().unwrap();
        assert_eq!(last["level"], "ERROR");
        assert!(last["fields"]["message"].as_str().unwrap().contains(named), "{stderr}");
    }
}

#[test]
fn a_rejection_is_logged_once_with_its_client_and_cause_and_names_stay_text() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 1, &[("max.message.bytes", "100")]);
    let mut connection = it.node.connect();
    for _ in 0..20 {
        produce(&mut connection, "t", [0], &batch(1000, None));
    }
    let topic = create_topics_request::CreatableTopic::default().with_name(name(HOSTILE));
    connection.call(&CreateTopicsRequest::default().with_topics(vec![topic])).unwrap();
    it.log.wait_for("INVALID_TOPIC_EXCEPTION");
    let log = it.log.so_far();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("MESSAGE_TOO_LARGE")).collect();
    assert_eq!(lines.len(), 1, "{log}");
    for part in ["WARN", "api=\"Produce\"", "resource=\"t-0\"", "cause=", "client_id=", "peer=127."]
    {
        assert!(lines[0].contains(part), "no {part} in {log}");
    }
    assert!(log.lines().all(|line| line.contains(" WARN ") && !line.contains(char::is_control)));
    let errors = "api_errors_total{api=\"Produce\",error=\"MESSAGE_TOO_LARGE\"}";
    assert_eq!(it.metrics().get(errors), Some(20.0));
}

#[test]
fn a_rejected_config_is_logged_with_its_cause_unless_it_may_be_secret() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 1, &[]);
    assert_ne!(alter_broker(&it.node, "1", "message.max.bytes", "s3cret"), ErrorCode::None);
    alter(&mut it.node.connect(), TOPIC, "t", "retention.ms", Some("abc"));
    it.log.wait_for("cause=\"Invalid value abc for configuration retention.ms");
    assert!(!it.log.so_far().contains("s3cret"));
}

#[test]
fn broker_loggers_describe_and_change_the_levels() {
    let it = Observed::start(&[]);
    let set =
        |node, logger, level| alter(&mut it.node.connect(), BROKER_LOGGER, node, logger, level);
    let level_of = |logger: &str| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_LOGGER)
            .with_resource_name(text("1"));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let configs = it.node.connect().call(&request).unwrap().results.remove(0).configs;
        configs.into_iter().find(|it| *it.name == *logger).unwrap().value.unwrap().to_string()
    };
    assert_eq!(level_of("monitoring"), "WARN");
    create(&it.node, "before", 1, &[]);
    assert_eq!(set("1", "monitoring", Some("INFO")), ErrorCode::None);
    assert_eq!([level_of("monitoring"), level_of("root")], ["INFO", "WARN"]);
    create(&it.node, "during", 1, &[]);
    assert_eq!(set("1", "monitoring", None), ErrorCode::None);
    create(&it.node, "after", 1, &[]);

    for (logger, level) in [("cluster.isr_monitor", "DEBUG"), ("cluster::isr_monitor", "ERROR")] {
        assert_eq!(set("1", logger, Some(level)), ErrorCode::None);
        assert_eq!(level_of("cluster.isr_monitor"), level);
    }
    assert_eq!(set("1", "kafka.server", Some("INFO")), ErrorCode::InvalidConfig);
    assert_eq!(set("1", "root", Some("LOUD")), ErrorCode::InvalidConfig);
    assert_eq!(set("1", "root", None), ErrorCode::InvalidRequest);
    assert_eq!(set("2", "root", Some("INFO")), ErrorCode::InvalidRequest);
    it.log.wait_for("INVALID_REQUEST");
    let logged = |topic| it.log.so_far().contains(&format!("topic created topic=\"{topic}\""));
    assert_eq!(["before", "during", "after"].map(logged), [false, true, false]);
}

#[test]
fn a_failed_automatic_topic_creation_is_logged_with_its_cause() {
    let ask_for = |it: &Observed, topic: &str| {
        let topic = metadata_request::MetadataRequestTopic::default().with_name(Some(name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        assert_ne!(it.node.connect().call(&request).unwrap().topics[0].error_code, 0);
    };
    for (setting, topic, cause) in [
        ("default.replication.factor=3", "orders", "replication factor of 3"),
        ("num.partitions=1", "a_b", "collides"),
        ("num.partitions=200", "orders", "millrace.node.partitions.max"),
    ] {
        let limit = "millrace.node.partitions.max=100";
        let it = Observed::start(&["millrace.log.format=json", limit, setting]);
        let existing = client::NewTopic { name: "a.b".to_owned(), ..client::NewTopic::default() };
        // Only with the second setting can it be created, and only there it matters.
        assert_eq!(it.node.client().create_topic(&existing).is_ok(), topic == "a_b");
        ask_for(&it, topic);
        let line: Value = eventually(cause, || {
            let log = it.log.so_far();
            serde_json::from_str(log.lines().find(|it| it.contains("failed to auto-create"))?).ok()
        });
        assert_eq!(line["fields"]["topic"], topic);
        assert!(line["fields"]["cause"].as_str().unwrap().contains(cause), "{line}");
    }
}
