//! `millrace import` on directories that Apache Kafka 4.3 wrote (`broker/importer/fixture/make.sh`).
//!
//! The archive's `expected.txt` lists what Kafka's own consumer read before the brokers stopped.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Client, Codec, ErrorCode, Isolation, NewRecord, Partitions, Start};
use rustix::fs::{FlockOperation, fcntl_lock};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::Node;
use crate::node::cluster::Cluster;
use crate::node::process::binary;

const TOPICS: [&str; 7] = ["empty", "large", "orders", "payments", "recreated", "trimmed", "users"];
/// Compaction would remove records that Kafka still had.
const SETTINGS: [&str; 2] = ["log.cleaner.enable=false", "offsets.topic.num.partitions=2"];

fn unpack() -> TempDir {
    let (dir, root) = (TempDir::new().unwrap(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let archive = root.join("../importer/fixture/kafka-4.3.tar.gz");
    assert!(
        Command::new("tar").arg("xf").arg(archive).current_dir(&dir).status().unwrap().success()
    );
    dir
}

/// Runs the command line in `dir`, and returns its output or its error.
fn millrace(dir: &TempDir, bootstrap: &str, line: &str) -> Result<String, String> {
    let mut command = Command::new(binary());
    let output =
        command.args(line.split(' ')).args(["-b", bootstrap]).current_dir(dir).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn import(dir: &TempDir, bootstrap: &str, arguments: &str) -> Result<Value, String> {
    let report = millrace(dir, bootstrap, &format!("import -o json {arguments}"))?;
    Ok(serde_json::from_str(&report).unwrap())
}

#[track_caller]
fn assert_fails(outcome: Result<Value, String>, words: &str) {
    assert!(outcome.as_ref().is_err_and(|error| error.contains(words)), "{words}: {outcome:?}");
}

/// The name, size and modification time of everything below `dir`.
fn file_states(dir: &TempDir) -> Vec<u8> {
    Command::new("find").arg(dir.path()).args(["-printf", "%p %s %T@\n"]).output().unwrap().stdout
}

/// A segment of `orders-0` on each broker.
fn segments(kafka: &TempDir, base_offset: i64) -> [PathBuf; 3] {
    let dirs = ["broker-1/a", "broker-1/b", "broker-2", "broker-3"]
        .map(|dir| kafka.path().join(dir).join("orders-0"));
    let files = dirs
        .iter()
        .filter(|dir| dir.exists())
        .map(|dir| dir.join(format!("{base_offset:020}.log")));
    files.collect::<Vec<_>>().try_into().unwrap()
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn list_records(client: &mut Client, topic: &str, out: &mut String) {
    let levels = [
        ("read_uncommitted", Isolation::ReadUncommitted),
        ("read_committed", Isolation::ReadCommitted),
    ];
    for partition in client.describe_topic(topic).unwrap().partitions {
        for (name, level) in &levels[..if topic == "payments" { 2 } else { 1 }] {
            let (index, start) = (partition.index, partition.start_offset);
            writeln!(out, "{name} {topic}-{index} starts at {start}").unwrap();
            let mut reader =
                client.isolated_reader(topic, Some(index), Start::Beginning, *level).unwrap();
            while reader.lag().unwrap() > 0 {
                for record in reader.read().unwrap() {
                    let text = |bytes: &Option<Vec<u8>>| match bytes {
                        Some(bytes) if bytes.len() > 100 => format!("{}B", bytes.len()),
                        Some(bytes) => String::from_utf8(bytes.clone()).unwrap(),
                        None => "null".to_owned(),
                    };
                    let [key, value, header] =
                        [&record.key, &record.value, &record.headers[0].1].map(text);
                    writeln!(
                        out,
                        "  {} {} {key} {value} h={header}",
                        record.offset, record.timestamp_ms
                    )
                    .unwrap();
                }
            }
        }
    }
}

fn assert_as_in_kafka(kafka: &TempDir, client: &mut Client) {
    let mut found = String::new();
    TOPICS.iter().for_each(|topic| list_records(client, topic, &mut found));
    for group in client.groups().unwrap() {
        for offset in client.describe_group(&group.id).unwrap().offsets {
            let (topic, index, committed) =
                (offset.topic, offset.partition, offset.committed.unwrap());
            writeln!(found, "group {} {topic}-{index} {committed}", group.id).unwrap();
        }
    }
    let expected = fs::read_to_string(kafka.path().join("expected.txt")).unwrap();
    // This client does not report the metadata of offsets.
    let expected: Vec<_> = expected.lines().map(|line| line.split(" [").next().unwrap()).collect();
    assert_eq!(found.lines().collect::<Vec<_>>(), expected);
    let topics = client.topics().unwrap().into_iter().filter(|topic| !topic.internal);
    assert_eq!(topics.map(|topic| topic.name).collect::<Vec<_>>(), TOPICS);
}

fn produce(client: &mut Client, topic: &str) -> Result<(), client::ClientError> {
    let mut writer = client.writer(topic, Some(0), Codec::None)?;
    writer.write(&NewRecord { timestamp_ms: 1, ..Default::default() })?;
    writer.flush().map(drop)
}

#[test]
fn a_cluster_serves_what_kafka_served_even_after_losing_a_node() {
    let kafka = unpack();
    let [leader, ..] = segments(&kafka, 30);
    change(&leader, |bytes| bytes.extend_from_within(..40));
    let future = kafka.path().join("broker-2/users-0.0123456789abcdef0123456789abcdef-future");
    fs::create_dir(&future).unwrap();
    fs::write(future.join("00000000000000000000.log"), []).unwrap();
    let before = file_states(&kafka);

    let mut cluster = Cluster::start_with(|_| format!("{}\n", SETTINGS[0]));
    let report = import(&kafka, &cluster.bootstrap(), ".").unwrap();
    assert_eq!(file_states(&kafka), before);
    for words in ["not imported: 1 ACL(s)", "which are aborted: payer"] {
        assert!(report["warnings"].to_string().contains(words), "{report}");
    }
    let mut client = cluster.client();
    assert_as_in_kafka(&kafka, &mut client);
    let users = client.describe_topic("users").unwrap();
    let configs: Vec<_> =
        users.configs.iter().map(|it| format!("{}={}", it.name, it.value)).collect();
    let expected =
        "cleanup.policy=compact min.cleanable.dirty.ratio=0.01 retention.ms=-1 segment.ms=5000";
    assert_eq!((configs.join(" ").as_str(), users.topic.replication), (expected, 3));

    // A repeated import leaves later records and commits alone.
    produce(&mut client, "orders").unwrap();
    millrace(&kafka, &cluster.bootstrap(), "group seek audit --to end").unwrap();
    let again = import(&kafka, &cluster.bootstrap(), "broker-1,broker-2 broker-3").unwrap();
    assert_eq!(again["topics"][2]["status"], "already imported");
    assert_eq!(client.describe_group("audit").unwrap().offsets[0].committed, Some(30));
    assert_eq!(client.describe_topic("orders").unwrap().partitions[0].end_offset, 35);

    let listing = |client: &mut Client| {
        let mut out = String::new();
        list_records(client, "payments", &mut out);
        out
    };
    let served = listing(&mut client);
    cluster.kill(cluster.leader("payments", 0));
    let mut client = cluster.client();
    crate::node::eventually("new leaders", || {
        let partitions = client.describe_topic("payments").ok()?.partitions;
        partitions.iter().all(|partition| partition.start_offset == 0).then_some(())
    });
    assert_eq!(listing(&mut client), served);
}

#[test]
fn an_interrupted_import_stays_read_only_and_resumes() {
    let (kafka, data) = (unpack(), TempDir::new().unwrap());
    let node = Node::start(data.path(), 2, &SETTINGS);
    let (mut client, replicas) = (node.client(), segments(&kafka, 16));
    let flip = |segment: &PathBuf| change(segment, |bytes| bytes[70] ^= 1);
    replicas.iter().for_each(flip);
    assert_fails(import(&kafka, &node.address, ". --workers 1"), "is corrupt at byte 0");

    let rejected = produce(&mut client, "orders").unwrap_err();
    assert!(rejected.to_string().contains("read-only") && !rejected.is_transient(), "{rejected}");
    let grown = millrace(&kafka, &node.address, "topic alter orders --partitions 4").unwrap_err();
    assert!(grown.contains("read-only"), "{grown}");
    let trimmed = Partitions::of(&mut client).delete_records("large", &[(0, 1)].into());
    assert_eq!(trimmed.unwrap_err().code(), Some(ErrorCode::PolicyViolation));

    node.kill();
    let node = Node::start(data.path(), 1, &SETTINGS);
    flip(&replicas[1]);
    let report = import(&kafka, &node.address, ".").unwrap();
    assert_eq!(report["topics"][2]["status"], "resumed");
    assert_as_in_kafka(&kafka, &mut node.client());
}

#[test]
fn nothing_is_imported_from_a_running_or_incomplete_source_or_over_another_topic() {
    let (kafka, data) = (unpack(), TempDir::new().unwrap());
    let node = Node::start(data.path(), 1, &SETTINGS);
    let import = |arguments| import(&kafka, &node.address, arguments);
    let lock = fs::File::create(kafka.path().join("broker-2/.lock")).unwrap();
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).unwrap();
    assert_fails(import("."), "in use by a running broker");
    drop(lock);
    assert_fails(import("broker-1 broker-3"), "no replica of large-0 (on brokers [2])");
    assert_fails(import("broker-1/b"), "__cluster_metadata-0");
    assert_fails(import("broker-2/orders-0"), "no meta.properties");
    assert_fails(import(". --topic deleted"), "the source has no topic deleted");
    assert_fails(import(". --replication 3"), "INVALID_REPLICATION_FACTOR");
    crate::node::records::create(&node, "users", 1, &[]);
    assert_fails(import("."), "already has topic users");
    import(". --exclude-topic users --dry-run").unwrap();
    assert_eq!(node.client().topics().unwrap().len(), 1);

    let report = import("broker-3 --topic orders --topic large --allow-data-loss").unwrap();
    let ends = [0, 1].map(|topic| &report["topics"][topic]["partitions"][0]["end_offset"]);
    assert_eq!(ends, [&json!(0), &json!(30)]);
    assert!(report["warnings"].to_string().contains("which are empty: large-0"), "{report}");
    assert_fails(import(". --topic orders"), "a copy of another source, or of other contents");
}

#[test]
fn an_import_needs_alter_on_the_cluster_and_write_on_its_topics() {
    let (kafka, data) = (unpack(), TempDir::new().unwrap());
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let node = Node::start(data.path(), 1, &[authorizer, "allow.everyone.if.no.acl.found=true"]);
    let run = |line| millrace(&kafka, &node.address, line).unwrap();
    let import =
        |topic: &str| import(&kafka, &node.address, &format!(". --skip-groups --topic {topic}"));
    run("acl add --allow User:ANONYMOUS --operation create --operation describe --topic users");
    assert_fails(import("users"), "TOPIC_AUTHORIZATION_FAILED");
    run("acl add --allow User:ANONYMOUS --operation write --topic users");
    import("users").unwrap();
    run("acl add --allow User:admin --operation alter --cluster");
    assert_fails(import("orders"), "needs Alter on the cluster");
}
