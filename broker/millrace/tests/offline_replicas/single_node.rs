//! Without another replica, the partition is unavailable but loses nothing.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use protocol::ErrorCode;

use super::fixtures::{Broken, Described, bytes_in, read, send, spilled_bytes, wait_described};
use crate::node::address::own_host;
use crate::node::records::create;
use crate::node::requests::alter_topic;
use crate::node::{Node, eventually};

const SMALL: [&str; 4] = [
    "millrace.tail.cache.bytes=1048576",
    "millrace.wal.file.bytes=1048576",
    "millrace.checkpoint.interval.ms=100",
    "log.retention.check.interval.ms=100",
];
const KEEP: (&str, &str) = ("retention.ms", "-1");

fn wait_offline(node: &Node) {
    let offline = Described { leader: -1, isr: vec![], offline: vec![1] };
    wait_described(&mut node.connect(), 0, |it| *it == offline);
    assert_eq!(send(&mut node.connect(), 0, 0, 1), ErrorCode::KafkaStorageError);
    assert_eq!(read(&mut node.connect(), 0), Err(ErrorCode::KafkaStorageError));
}

fn wait_online(node: &Node) {
    let online = Described { leader: 1, isr: vec![1], offline: vec![] };
    wait_described(&mut node.connect(), 0, |it| *it == online);
}

/// Produces to partition 0 until it is offline; returns the number of acknowledged records.
fn produce_until_offline(node: &Node, mut next: i64) -> i64 {
    let mut connection = node.connect();
    eventually("KAFKA_STORAGE_ERROR", || match send(&mut connection, 0, next, 1_000) {
        ErrorCode::None => {
            next += 1;
            None
        }
        code => (code == ErrorCode::KafkaStorageError).then_some(next),
    })
}

fn gauge(address: &str, name: &str) -> Option<u64> {
    let (mut stream, mut text) = (TcpStream::connect(address).ok()?, String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
    stream.read_to_string(&mut text).ok()?;
    text.lines().find(|line| line.starts_with(name))?.rsplit(' ').next()?.parse().ok()
}

/// The whole life of an offline replica, across `kill -9` and a change of the shard count.
fn survives(break_dir: impl Fn(&Path) -> Option<Broken>) {
    let data = tempfile::tempdir().unwrap();
    let http = format!("{}:9404", own_host());
    let listen = format!("millrace.metrics.listen={http}");
    let (node, log) = Node::start_listening(data.path(), 1, &[&SMALL[..], &[&listen]].concat());
    create(&node, "t", 2, &[KEEP, ("segment.bytes", "1048576"), ("retention.bytes", "2097152")]);
    assert_eq!(send(&mut node.connect(), 0, 0, 1_000), ErrorCode::None);
    eventually("a segment", || (bytes_in(data.path(), "t-0", ".log") > 0).then_some(()));
    let Some(broken) = break_dir(&data.path().join("t-0")) else {
        return testkit::skip("it may not make a directory immutable with chattr");
    };
    let acknowledged = produce_until_offline(&node, 1);
    wait_offline(&node);
    log.wait_for("replica is offline");
    assert!(log.so_far().contains("ERROR"));
    eventually("the gauge", || {
        (gauge(&http, "millrace_replicas_offline") == Some(1)).then_some(())
    });

    // Many times the tail cache and the WAL go through the other partition of the same Raft group.
    let mut connection = node.connect();
    for number in 0..100 {
        assert_eq!(send(&mut connection, 1, number, 200_000), ErrorCode::None);
    }
    let wal = || bytes_in(&data.path().join(".millrace"), "wal-", "");
    eventually("the WAL is released", || (wal() < 12 << 20).then_some(()));
    eventually("retention", || (bytes_in(data.path(), "t-1", ".log") < 4 << 20).then_some(()));

    node.kill();
    let node = Node::start(data.path(), 2, &SMALL);
    wait_offline(&node);
    drop(broken);
    wait_online(&node);
    assert_eq!(send(&mut node.connect(), 0, acknowledged, 1), ErrorCode::None);
    eventually("the spill log is deleted", || (spilled_bytes(data.path()) == 0).then_some(()));
    node.kill();
    let node = Node::start(data.path(), 1, &SMALL);
    assert_eq!(read(&mut node.connect(), 0), Ok((0..=acknowledged).collect()));
}

#[test]
fn a_directory_replaced_by_a_file_stops_only_its_partition_and_loses_nothing() {
    survives(|dir| Some(Broken::replace_by_file(dir)));
}

#[test]
fn immutable_files_stop_only_their_partition_and_lose_nothing() {
    survives(Broken::make_immutable);
}

#[test]
fn a_directory_that_cannot_be_created_loses_nothing_when_many_logs_are_synced_together() {
    let data = tempfile::tempdir().unwrap();
    let settings = [&SMALL[..], &["millrace.checkpoint.syncfs.partitions=1"]].concat();
    let node = Node::start(data.path(), 1, &settings);
    create(&node, "t", 2, &[KEEP]);
    let broken = Broken::replace_by_file(&data.path().join("t-0"));
    let acknowledged = produce_until_offline(&node, 0);
    assert_eq!(send(&mut node.connect(), 1, 0, 1), ErrorCode::None);
    assert!(node.stop().success());
    drop(broken);
    let node = Node::start(data.path(), 1, &settings);
    assert_eq!(
        eventually("a rebuild", || read(&mut node.connect(), 0).ok()).len() as i64,
        acknowledged
    );
    assert_eq!(read(&mut node.connect(), 1), Ok(vec![0]));
}

#[test]
fn an_idle_partition_that_is_broken_at_the_start_goes_offline_and_can_be_deleted() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &SMALL);
    create(&node, "t", 1, &[KEEP]);
    assert_eq!(send(&mut node.connect(), 0, 7, 1), ErrorCode::None);
    assert!(node.stop().success());
    let broken = Broken::replace_by_file(&data.path().join("t-0"));
    let node = Node::start(data.path(), 1, &SMALL[..3]);
    wait_offline(&node);
    node.client().delete_topic("t").expect("the topic is deleted");
    drop(broken);
    create(&node, "t", 1, &[KEEP]);
    wait_online(&node);
    assert_eq!(send(&mut node.connect(), 0, 8, 1), ErrorCode::None);
    assert!(node.stop().success());
    assert_eq!(read(&mut Node::start(data.path(), 1, &SMALL).connect(), 0), Ok(vec![8]));
}

#[test]
fn extreme_timestamps_and_topic_configs_lead_to_no_write_that_fails() {
    const MAX: &str = "9223372036854775807";
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &SMALL);
    create(&node, "t", 1, &[KEEP, ("message.timestamp.after.max.ms", MAX)]);
    let configs = [
        ("segment.bytes", "2147483647"),
        ("segment.ms", MAX),
        ("index.interval.bytes", "0"),
        ("file.delete.delay.ms", MAX),
        ("segment.ms", "1"),
        ("segment.index.bytes", "4"),
    ];
    let mut acknowledged = Vec::new();
    for (key, value) in configs {
        alter_topic(&node, "t", key, Some(value));
        let stored = bytes_in(data.path(), "t-0", ".log");
        for timestamp in [i64::MAX, i64::MIN, -2, 0, i64::MIN + 1, i64::MAX] {
            if send(&mut node.connect(), 0, timestamp, 1) == ErrorCode::None {
                acknowledged.push(timestamp);
            }
        }
        eventually(key, || (bytes_in(data.path(), "t-0", ".log") > stored).then_some(()));
    }
    assert!(node.stop().success());
    assert!(!log.so_far().contains("offline"), "{}", log.so_far());
    let stored = read(&mut Node::start(data.path(), 1, &SMALL).connect(), 0);
    assert_eq!(stored.map(|stored| stored.len()), Ok(acknowledged.len()));
}
