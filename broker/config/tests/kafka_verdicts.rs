//! Accept or reject, compared with Kafka 4.3.1. `kafka_4_3/Verdicts.java` wrote both tables from
//! Kafka's own config classes: every numeric key at its boundaries, and combinations of keys.

use std::collections::BTreeMap;

use config::{AlterOp, Alteration, DynamicScope, GroupOverrides, NodeConfig, TopicOverrides};

const BASE: &str = "process.roles=broker,controller|node.id=1\
    |controller.quorum.bootstrap.servers=localhost:9093|controller.listener.names=CONTROLLER\
    |listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093";

/// Settings that Kafka rejects and Millrace accepts, by scope and beginning. Everything that Kafka
/// accepts must be accepted.
const MORE_LENIENT: &[(&str, &str)] = &[
    // There are no thread pools that could be resized too quickly.
    ("dynamic", "background.threads="),
    ("dynamic", "num.io.threads="),
    ("dynamic", "num.recovery.threads.per.data.dir="),
    ("dynamic", "num.replica.fetchers="),
    // Without effect here, and checked against features that do not exist here.
    ("dynamic", "log.local.retention."),
    ("file", "inter.broker.listener.name="),
    ("file", "early.start.listeners="),
    // Optional here, and an IPv6 address may have its usual brackets.
    ("file", "process.roles="),
    ("file", "max.connections.per.ip.overrides=[::1]"),
];

fn load(lines: &str) -> Result<NodeConfig, String> {
    let text = format!("{BASE}|{lines}").replace("|-|", "|").replace('|', "\n");
    NodeConfig::from_properties(&text).map(|(node, _)| node).map_err(|error| error.to_string())
}

/// `node` is the configuration of the broker that receives the settings.
fn verdict(node: &NodeConfig, scope: &str, settings: &str) -> Result<(), String> {
    let pairs = settings.split('|').map(|pair| pair.split_once('=').expect("a pair"));
    let set = |(name, value): (&str, &str)| Alteration {
        name: name.to_owned(),
        op: AlterOp::Set,
        value: Some(value.to_owned()),
    };
    let alterations: Vec<Alteration> = pairs.map(set).collect();
    let dynamic = |scope| node.values.alter_dynamic(scope, &BTreeMap::new(), &alterations);
    let outcome = match scope {
        "file" => return load(settings).map(drop),
        "node" => dynamic(DynamicScope::Node).map(drop),
        "cluster" => dynamic(DynamicScope::Cluster).map(drop),
        "topic" => TopicOverrides::default()
            .altered(&alterations)
            .and_then(|topic| topic.check_inherited(&node.values)),
        _ => GroupOverrides::default().altered(&alterations, &node.values).map(drop),
    };
    outcome.map_err(|error| error.to_string())
}

fn difference(node: &NodeConfig, scope: &str, settings: &str, accepted: bool) -> Option<String> {
    let ours = verdict(node, scope, settings);
    let kind = if matches!(scope, "node" | "cluster") { "dynamic" } else { scope };
    let is_lenient = MORE_LENIENT.iter().any(|(of, key)| *of == kind && settings.starts_with(key));
    let agrees = ours.is_ok() == accepted || ours.is_ok() && is_lenient;
    (!agrees).then(|| format!("{scope} {settings}: {ours:?}"))
}

#[test]
fn boundary_values_of_every_numeric_key_are_accepted_or_rejected_as_by_kafka() {
    let node = load("-|").unwrap();
    let mut differences = Vec::new();
    for row in include_str!("kafka_4_3/boundaries.tsv").lines() {
        let cells: Vec<&str> = row.split('\t').collect();
        for (values, accepted) in [(cells[2], true), (cells[3], false)] {
            for value in values.split(' ').filter(|value| *value != "-") {
                let setting = format!("{}={value}", cells[1]);
                differences.extend(difference(&node, cells[0], &setting, accepted));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn combinations_of_keys_are_accepted_or_rejected_as_by_kafka() {
    let mut differences = Vec::new();
    for row in include_str!("kafka_4_3/combinations.tsv").lines() {
        let cells: Vec<&str> = row.split('\t').collect();
        let node = load(&format!("{}|", cells[1])).unwrap();
        differences.extend(difference(&node, cells[0], cells[2], cells[3] == "OK"));
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
