//! Every numeric key at its minimum, at zero and at its maximum on a running node. The node must
//! respond, let its shards sleep, stop cleanly and start again.
//!
//! The keys come from the tables of `config`, so a new key is covered without a change here. To
//! keep this cheap, one node runs with all keys at the same extreme.

use std::path::Path;

use client::Connection;
use config::{Key, KeyType, Loader, Meaning, NodeConfig, Value};
use protocol::ErrorCode;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::*;
use record::BatchBuilder;

use crate::node::place::{Place, places, servers};
use crate::node::requests::{BROKER, BY_NAME_MAX, TOPIC, alter, fetch, known, name, produce, text};
use crate::node::{Node, eventually};

const GROUP: i8 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Extreme {
    Minimum,
    Zero,
    Maximum,
}

use Extreme::{Maximum, Minimum, Zero};

/// Settings that reject clients by design. Each gets a node of its own.
const EXCLUSIVE: &[(&str, &[Extreme])] = &[
    ("max.connections", &[Minimum, Zero]),
    ("socket.request.max.bytes", &[Minimum, Zero]),
    ("connections.max.idle.ms", &[Zero]),
    ("millrace.frame.timeout.ms", &[Minimum, Zero]),
    ("millrace.disk.reserve.bytes", &[Maximum]),
];

/// Settings that would starve the other tests on this host, or leave no room for a topic.
const SKIPPED: &[(&str, &[Extreme])] = &[
    ("millrace.node.partitions.max", &[Minimum, Zero]),
    ("millrace.shards", &[Maximum]),
    ("millrace.shards.spin.us", &[Maximum]),
    ("millrace.shards.realtime.priority", &[Maximum]),
    ("millrace.cpu.latency.us", &[Zero, Maximum]),
];

/// The background loops run all the time.
const BUSY: [&str; 3] = [
    "log.retention.check.interval.ms=1",
    "log.cleaner.backoff.ms=0",
    "millrace.checkpoint.interval.ms=100",
];

fn is_listed(list: &[(&str, &[Extreme])], key: &Key, extreme: Extreme) -> bool {
    list.iter().any(|(name, extremes)| *name == key.name && extremes.contains(&extreme))
}

/// The value nearest to an extreme that the key's validator and `accepts` agree to; none if the key
/// is not numeric or takes no other value.
fn value_at(key: &Key, extreme: Extreme, mut accepts: impl FnMut(&str) -> bool) -> Option<String> {
    let is_valid = |value: &str| Value::parse(key, value).is_ok();
    match key.key_type {
        KeyType::Short | KeyType::Int | KeyType::Long => {}
        KeyType::Double => {
            let candidates = match extreme {
                Minimum => ["-Infinity", "0"],
                Zero => ["NaN", "0"],
                Maximum => ["Infinity", "1"],
            };
            return candidates.into_iter().find(|v| is_valid(v) && accepts(v)).map(str::to_owned);
        }
        _ => return None,
    }
    let start = key.default.map_or(1 << 20, |default| default.parse().expect("a number"));
    let target = match extreme {
        Minimum => i64::MIN,
        Zero => 0,
        Maximum => i64::MAX,
    };
    let valid = bisect(start, target.into(), is_valid)?;
    bisect(start, valid, accepts).map(|value| value.to_string())
}

/// The accepted value nearest to `target`, on the way from `start`.
fn bisect(start: i128, target: i128, mut accepts: impl FnMut(&str) -> bool) -> Option<i128> {
    let mut accepts = |value: i128| accepts(&value.to_string());
    // Most rules exclude just the end.
    let step = (start - target).signum();
    if let Some(value) = [target, target + step].into_iter().find(|value| accepts(*value)) {
        return Some(value);
    }
    let (mut good, mut bad) = (accepts(start).then_some(start)?, target);
    while (good - bad).abs() > 1 {
        let middle = i128::midpoint(good, bad);
        *(if accepts(middle) { &mut good } else { &mut bad }) = middle;
    }
    Some(good)
}

/// The only node of a cluster, so that heartbeats and replication run too.
struct Subject {
    place: Place,
    quorum: String,
    settings: Vec<String>,
}

impl Subject {
    fn new(dir: &Path, settings: &[&str]) -> Subject {
        let place = places(dir, &[1]).remove(0);
        let quorum = servers(&[&place]);
        let settings = settings.iter().chain(&["millrace.log.level=error"]);
        Subject { place, quorum, settings: settings.map(|s| (*s).to_owned()).collect() }
    }

    fn load(&self, more: &[String]) -> Result<NodeConfig, String> {
        let file =
            std::fs::read_to_string(self.place.file(&self.quorum)).expect("the topic exists");
        let overrides = &[&self.settings, more].concat();
        let loaded = Loader { overrides, ..Loader::default() }.load(&file);
        loaded.map(|(config, _)| config).map_err(|error| error.to_string())
    }

    fn set_in_file(&mut self, key: &Key, extreme: Extreme) {
        let setting = |value: &str| format!("{}={value}", key.name);
        let value = value_at(key, extreme, |value| self.load(&[setting(value)]).is_ok());
        self.settings.extend(value.as_deref().map(setting));
    }

    /// Runs `work` on the node, then checks that the node goes idle and stops cleanly.
    fn run(&self, work: impl FnOnce(&Node)) {
        let mut command = self.place.command(&self.quorum, &[]);
        command.args(self.settings.iter().flat_map(|setting| ["--set", setting]));
        let node = Node::run(command);
        work(&node);
        eventually("no thread spins", || is_asleep(&node).then_some(()));
        assert!(node.stop().success());
    }
}

fn is_asleep(node: &Node) -> bool {
    node.thread_status("", "State:").iter().all(|state| !state.starts_with('R'))
}

/// With these, a topic takes the test's batches whatever the broker's defaults are.
const PERMISSIVE: [(&str, &str); 4] = [
    ("max.message.bytes", "1000000"),
    ("min.insync.replicas", "1"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("cleanup.policy", "compact,delete"),
];

fn create(connection: &mut Connection, topic: &str, count: i16, configs: &[(&str, &str)]) {
    let config = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(count.into())
        .with_replication_factor(count)
        .with_configs(configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    connection.call(&request).expect("a response");
}

/// Produces a value and a tombstone twice and fetches; returns the error code of the last produce.
fn produce_and_fetch(connection: &mut Connection, topic: &str) -> ErrorCode {
    let mut code = ErrorCode::None;
    for (timestamp, value) in (1_000..1_040).step_by(10).zip([Some(&b"v"[..]), None].repeat(2)) {
        let mut batch = BatchBuilder::new();
        batch.push(timestamp, Some(b"key"), value, &[]).expect("the record fits");
        let batch = batch.finish().expect("a batch");
        code = eventually("the partition has a leader", || {
            let code = known(produce(connection, topic, [0], batch)[0]);
            (code != ErrorCode::NotLeaderOrFollower).then_some(code)
        });
    }
    connection.call_up_to(&fetch(topic, 0..1), BY_NAME_MAX).expect("a response");
    code
}

/// Waits until retention has deleted a record: the background loops and checkpoints have run.
fn wait_for_retention(connection: &mut Connection, topic: &str) {
    create(connection, topic, 1, &[&PERMISSIVE[..], &[("retention.ms", "1")]].concat());
    assert_eq!(produce_and_fetch(connection, topic), ErrorCode::None);
    eventually("retention deletes", || {
        let response = connection.call_up_to(&fetch(topic, 0..1), BY_NAME_MAX).expect("a response");
        let code = known(response.responses[0].partitions[0].error_code);
        (code == ErrorCode::OffsetOutOfRange).then_some(())
    });
}

/// Commits an offset of `t` for group `g`; returns the first error code that is not about loading.
pub fn commit_offset(connection: &mut Connection, offset: i64) -> ErrorCode {
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)];
    let topic = OffsetCommitRequestTopic::default().with_partitions(partitions);
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic.with_name(name("t"))]);
    eventually("the coordinator is loaded", || {
        connection.call(&find).expect("a response");
        let response = connection.call_up_to(&commit, 8).expect("a response");
        let code = known(response.topics[0].partitions[0].error_code);
        let pending = [ErrorCode::NotCoordinator, ErrorCode::CoordinatorLoadInProgress];
        (!pending.contains(&code)).then_some(code)
    })
}

/// Commits an offset and joins a group. Any response will do: the limits may reject both.
fn use_a_group(connection: &mut Connection, config: &NodeConfig) {
    commit_offset(connection, 1);
    let protocol = join_group_request::JoinGroupRequestProtocol::default().with_name(text("range"));
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_session_timeout_ms(config.group_max_session_timeout_ms)
        .with_rebalance_timeout_ms(1)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    // From version 4 on the first request only gets a member id, and does not wait for the delay.
    let version = if config.group_initial_rebalance_delay_ms > 0 { 4 } else { 3 };
    connection.call_up_to(&join, version).expect("a response");
}

fn file_keys_at(extreme: Extreme) {
    let dir = tempfile::tempdir().unwrap();
    let mut subject = Subject::new(dir.path(), &[]);
    let (applied, others): (Vec<&Key>, Vec<&Key>) = config::broker_keys()
        .filter(|key| !is_listed(SKIPPED, key, extreme) && !is_listed(EXCLUSIVE, key, extreme))
        .partition(|key| key.meaning == Meaning::Applied);
    applied.into_iter().for_each(|key| subject.set_in_file(key, extreme));
    assert!(subject.settings.len() > 50, "{:?}", subject.settings);
    // Keys without effect are many, so those that break a rule are dropped instead of searched.
    let setting = |key: &Key| Some(format!("{}={}", key.name, value_at(key, extreme, |_| true)?));
    let mut others: Vec<String> = others.into_iter().filter_map(setting).collect();
    while let Err(error) = subject.load(&others) {
        let before = others.len();
        others.retain(|setting| !error.contains(setting.split('=').next().expect("a name")));
        assert!(others.len() < before, "{error}");
    }
    subject.settings.extend(others);
    if extreme == Maximum {
        // Ten thousand partitions take long to create; another test checks that limit.
        subject.settings.push("offsets.topic.num.partitions=3".into());
        // The default reserve grows with the WAL files, beyond the free space of many hosts.
        subject.settings.push("millrace.disk.reserve.bytes=0".into());
    }
    let config = subject.load(&[]).unwrap();
    subject.run(|node| {
        let connection = &mut node.connect();
        create(connection, "inherits", -1, &[]);
        produce_and_fetch(connection, "inherits");
        create(connection, "t", 1, &PERMISSIVE);
        assert_eq!(produce_and_fetch(connection, "t"), ErrorCode::None);
        use_a_group(connection, &config);
        if extreme != Maximum {
            wait_for_retention(connection, "expires");
        }
    });
    subject.run(|node| assert_eq!(produce_and_fetch(&mut node.connect(), "t"), ErrorCode::None));
}

#[test]
fn a_node_serves_with_every_key_of_its_file_at_the_minimum() {
    file_keys_at(Minimum);
}

#[test]
fn a_node_serves_with_every_key_of_its_file_at_zero() {
    file_keys_at(Zero);
}

#[test]
fn a_node_serves_with_every_key_of_its_file_at_the_maximum() {
    file_keys_at(Maximum);
}

#[test]
fn a_node_survives_the_limits_that_turn_clients_away() {
    for (name, extremes) in EXCLUSIVE {
        let dir = tempfile::tempdir().unwrap();
        let mut subject = Subject::new(dir.path(), &["millrace.shards=1"]);
        subject.set_in_file(config::broker_key(name).expect("a key"), extremes[0]);
        subject.run(|node| drop(Connection::open(&node.address)));
    }
}

#[test]
fn the_offsets_topic_has_no_more_partitions_than_any_topic_can() {
    let file = "node.id=1\noffsets.topic.num.partitions=2147483647";
    let (config, warnings) = NodeConfig::from_properties(file).unwrap();
    assert_eq!((config.offsets_topic_partitions, warnings.len()), (10_000, 1));
}

#[test]
fn a_node_serves_with_every_dynamic_broker_and_group_key_at_each_extreme() {
    let dir = tempfile::tempdir().unwrap();
    let subject = Subject::new(dir.path(), &[BUSY[0], BUSY[2]]);
    // Each round starts a node that finds the extremes of the round before in its metadata.
    for extreme in [Maximum, Minimum, Zero] {
        subject.run(|node| {
            let connection = &mut node.connect();
            create(connection, "t", 1, &PERMISSIVE);
            let broker = config::broker_keys()
                .filter(|key| key.dynamic && !is_listed(SKIPPED, key, extreme))
                .map(|key| (BROKER, "1", key));
            for (kind, of, key) in broker.chain(config::group_keys().map(|key| (GROUP, "g", key))) {
                // One request each for the keys without effect, a search for the others.
                let mut attempts = if key.meaning == Meaning::Applied { usize::MAX } else { 1 };
                let set = value_at(key, extreme, |value| {
                    attempts.checked_sub(1).is_some_and(|left| {
                        attempts = left;
                        alter(connection, kind, of, key.name, Some(value)) == ErrorCode::None
                    })
                });
                if set.is_some() && is_listed(EXCLUSIVE, key, extreme) {
                    assert!(Connection::open(&node.address).is_err(), "{}", key.name);
                    assert_eq!(alter(connection, kind, of, key.name, None), ErrorCode::None);
                }
            }
            assert_eq!(produce_and_fetch(connection, "t"), ErrorCode::None);
            wait_for_retention(connection, &format!("{extreme:?}"));
        });
    }
    subject.run(|node| assert_eq!(produce_and_fetch(&mut node.connect(), "t"), ErrorCode::None));
}

#[test]
fn a_node_serves_with_each_topic_key_at_each_extreme() {
    let dir = tempfile::tempdir().unwrap();
    // A backup interval is rejected without a store.
    let url = format!("millrace.remote.url=file://{}/bucket", dir.path().display());
    let store = [url.as_str(), "remote.log.storage.system.enable=true"];
    let subject = Subject::new(dir.path(), &[&BUSY[..], &store].concat());
    let mut topics = Vec::new();
    subject.run(|node| {
        let connection = &mut node.connect();
        for key in config::topic_keys() {
            let values = [Minimum, Zero, Maximum].map(|extreme| value_at(key, extreme, |_| true));
            let mut values: Vec<String> = values.into_iter().flatten().collect();
            values.dedup();
            for value in values {
                let topic = format!("{}-{value}", key.name);
                let codec = key.name.strip_prefix("compression.").and_then(|s| s.split('.').next());
                // Every batch closes a segment, which gives the cleaner work.
                let mut configs = vec![("segment.ms", "1"), ("retention.ms", "-1")];
                configs.push(("compression.type", codec.unwrap_or("producer")));
                create(connection, &topic, 1, &[&PERMISSIVE[..], &configs].concat());
                let altered = alter(connection, TOPIC, &topic, key.name, Some(&value));
                assert_eq!(altered, ErrorCode::None, "{topic}");
                produce_and_fetch(connection, &topic);
                topics.push(topic);
            }
        }
        wait_for_retention(connection, "expires");
    });
    assert!(topics.len() > 40, "{topics:?}");
    subject.run(|node| {
        let connection = &mut node.connect();
        for topic in &topics {
            connection.call_up_to(&fetch(topic, 0..1), BY_NAME_MAX).expect("a response");
        }
    });
}

#[test]
fn lowering_the_cleaner_backoff_ends_the_pause_in_progress() {
    let dir = tempfile::tempdir().unwrap();
    let subject =
        Subject::new(dir.path(), &[BUSY[2], "log.cleaner.backoff.ms=9223372036854775807"]);
    subject.run(|node| {
        let connection = &mut node.connect();
        create(connection, "t", 1, &[("cleanup.policy", "compact"), ("segment.ms", "1")]);
        assert_eq!(produce_and_fetch(connection, "t"), ErrorCode::None);
        let lowered = alter(connection, BROKER, "", "log.cleaner.backoff.ms", Some("0"));
        let lowered = (lowered, alter(connection, TOPIC, "t", "delete.retention.ms", Some("0")));
        assert_eq!(lowered, (ErrorCode::None, ErrorCode::None));
        eventually("the first value is compacted away", || {
            let mut client = node.client();
            let mut reader = client.reader("t", None, client::Start::Beginning).ok()?;
            (reader.read().ok()?.first()?.offset > 0).then_some(())
        });
    });
}
