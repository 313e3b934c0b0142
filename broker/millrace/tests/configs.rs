//! Topic configs altered at runtime: each takes effect on an existing topic, and reverts to the
//! inherited value when deleted.

use std::path::Path;

use crate::node::records::{create, write};
use crate::node::requests::{BY_NAME_MAX, alter_broker, alter_topic, batch, fetch, known, produce};
use crate::node::{Node, eventually};
use client::Start;
use protocol::ErrorCode;
use record::{BatchBuilder, BatchHeader, Codec};

/// Retention, the cleaner and checkpoints run all the time.
const BUSY: [&str; 4] = [
    "log.retention.check.interval.ms=50",
    "log.segment.delete.delay.ms=0",
    "log.cleaner.backoff.ms=50",
    "millrace.checkpoint.interval.ms=100",
];

fn produced(node: &Node, value_bytes: usize) -> ErrorCode {
    let codes = produce(&mut node.connect(), "t", [0], &batch(value_bytes, None));
    known(codes[0])
}

/// The header of the last batch of `t`.
fn last_batch(node: &Node) -> BatchHeader {
    let described = node.client().describe_topic("t").expect("the topic exists");
    let mut request = fetch("t", 0..1);
    request.topics[0].partitions[0].fetch_offset = described.partitions[0].end_offset - 1;
    let response = node.connect().call_up_to(&request, BY_NAME_MAX).expect("a response");
    let records = response.responses[0].partitions[0].records.as_ref().expect("a batch");
    BatchHeader::parse(records).expect("a valid header")
}

fn start_offset(node: &Node, topic: &str) -> i64 {
    node.client().describe_topic(topic).expect("the topic exists").partitions[0].start_offset
}

/// The number of segments; 0 until the first batches are flushed from the WAL.
fn segments(data: &Path, topic: &str) -> usize {
    let Ok(entries) = std::fs::read_dir(data.join(format!("{topic}-0"))) else { return 0 };
    let names = entries.map(|entry| entry.expect("a directory entry").file_name());
    names.filter(|name| name.to_string_lossy().ends_with(".log")).count()
}

fn stored_bytes(data: &Path, topic: &str) -> u64 {
    let Ok(entries) = std::fs::read_dir(data.join(format!("{topic}-0"))) else { return 0 };
    let entries = entries.map(|entry| entry.expect("a directory entry"));
    let logs = entries.filter(|entry| entry.file_name().to_string_lossy().ends_with(".log"));
    logs.filter_map(|log| Some(log.metadata().ok()?.len())).sum()
}

#[test]
fn batch_validation_follows_altered_topic_configs() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    for (key, value, expected_error) in [
        ("max.message.bytes", "1000", ErrorCode::MessageTooLarge),
        ("message.timestamp.before.max.ms", "1000", ErrorCode::InvalidTimestamp),
    ] {
        assert_eq!(produced(&node, 5_000), ErrorCode::None, "{key}");
        alter_topic(&node, "t", key, Some(value));
        assert_eq!(produced(&node, 5_000), expected_error, "{key}");
        alter_topic(&node, "t", key, None);
        assert_eq!(produced(&node, 5_000), ErrorCode::None, "{key}");
    }
    // A compacted topic rejects records without a key.
    alter_topic(&node, "t", "cleanup.policy", Some("compact"));
    assert_eq!(produced(&node, 10), ErrorCode::InvalidRecord);
}

#[test]
fn a_record_that_decompresses_beyond_the_limit_of_its_topic_or_broker_is_rejected() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["max.decompressed.message.bytes=1000"]);
    create(&node, "t", 1, &[]);
    let compressed = |value_bytes| {
        let mut batch = BatchBuilder::new().codec(Codec::Zstd);
        batch.push(1_000, None, Some(&vec![0; value_bytes]), &[]).unwrap();
        known(produce(&mut node.connect(), "t", [0], batch.finish().unwrap())[0])
    };
    // The largest record is validated off the shard.
    let (sizes, ok, invalid) = ([900, 5_000, 3 << 20], ErrorCode::None, ErrorCode::InvalidRecord);
    assert_eq!(sizes.map(compressed), [ok, invalid, invalid]);
    alter_topic(&node, "t", "max.decompressed.message.bytes", Some("6000"));
    assert_eq!(sizes.map(compressed), [ok, ok, invalid]);
}

#[test]
fn compression_and_timestamp_type_follow_altered_topic_configs() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    assert_eq!(produced(&node, 5_000), ErrorCode::None);
    let as_sent = last_batch(&node);
    assert_eq!(
        (as_sent.attributes.codec().ok(), as_sent.max_timestamp),
        (Some(Codec::None), 1_000)
    );
    for (name, codec) in [
        ("gzip", Codec::Gzip),
        ("snappy", Codec::Snappy),
        ("lz4", Codec::Lz4),
        ("zstd", Codec::Zstd),
    ] {
        alter_topic(&node, "t", "compression.type", Some(name));
        assert_eq!(produced(&node, 5_000), ErrorCode::None);
        assert_eq!(last_batch(&node).attributes.codec().ok(), Some(codec));
    }
    alter_topic(&node, "t", "compression.type", None);
    alter_topic(&node, "t", "message.timestamp.type", Some("LogAppendTime"));
    assert_eq!(produced(&node, 5_000), ErrorCode::None);
    let stamped = last_batch(&node);
    assert_eq!(stamped.attributes.codec().ok(), Some(Codec::None));
    assert!(stamped.max_timestamp > 1_000_000_000_000, "the timestamp is the append time");
    alter_topic(&node, "t", "message.timestamp.type", None);
    assert_eq!(produced(&node, 5_000), ErrorCode::None);
    assert_eq!(last_batch(&node).max_timestamp, 1_000);
}

#[test]
fn retention_follows_altered_topic_configs() {
    let data = tempfile::tempdir().unwrap();
    let settings: Vec<&str> = BUSY.into_iter().chain(["log.retention.ms=-1"]).collect();
    let node = Node::start(data.path(), 1, &settings);
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 3_000, 1_000);
    eventually("one segment exists", || (segments(data.path(), "t") == 1).then_some(()));
    alter_topic(&node, "t", "segment.bytes", Some("1048576"));
    write(&node, "t", 3_000, 6_000, 1_000);
    eventually("there are more segments", || (segments(data.path(), "t") > 2).then_some(()));
    assert_eq!(start_offset(&node, "t"), 0);
    alter_topic(&node, "t", "retention.bytes", Some("2097152"));
    eventually("size retention deletes", || (start_offset(&node, "t") > 2_000).then_some(()));
    assert!(start_offset(&node, "t") < 6_000);
    // The records have timestamps in 1970.
    alter_topic(&node, "t", "retention.ms", Some("3600000"));
    eventually("time retention deletes", || (start_offset(&node, "t") == 6_000).then_some(()));
}

#[test]
fn inherited_topic_configs_follow_altered_broker_configs() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &BUSY);
    create(&node, "kept", 1, &[("retention.ms", "-1")]);
    create(&node, "t", 1, &[("segment.bytes", "1048576")]);
    assert_eq!(alter_broker(&node, "", "log.retention.ms", "-1"), ErrorCode::None);
    for topic in ["kept", "t"] {
        write(&node, topic, 0, 2_000, 1_000);
    }
    assert_eq!(start_offset(&node, "t"), 0);
    assert_eq!(alter_broker(&node, "1", "log.retention.ms", "3600000"), ErrorCode::None);
    eventually("time retention deletes", || (start_offset(&node, "t") == 2_000).then_some(()));
    assert_eq!(start_offset(&node, "kept"), 0);
}

#[test]
fn a_topic_that_is_compacted_from_now_on_keeps_the_last_record_of_each_key() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &BUSY);
    create(&node, "t", 1, &[("segment.bytes", "1048576"), ("retention.ms", "-1")]);
    for _ in 0..3 {
        write(&node, "t", 0, 1_500, 1_000);
    }
    eventually("segments are flushed", || {
        (stored_bytes(data.path(), "t") > 4_500_000).then_some(())
    });
    alter_topic(&node, "t", "min.cleanable.dirty.ratio", Some("0.01"));
    alter_topic(&node, "t", "cleanup.policy", Some("compact"));
    // The active segment is never compacted.
    eventually("compaction runs", || (stored_bytes(data.path(), "t") < 3_000_000).then_some(()));
    let mut keys = eventually("old values cannot be read any more", || {
        let mut client = node.client();
        let mut reader = client.reader("t", None, Start::Beginning).expect("the topic exists");
        let mut keys = Vec::new();
        while reader.lag().expect("end offsets are known") > 0 {
            keys.extend(reader.read().expect("records").into_iter().map(|record| record.key));
        }
        (keys.len() < 3_000).then_some(keys)
    });
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len(), 1_500);
}
