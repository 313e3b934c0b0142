//! A tiered topic `t` with one partition, and ways to see where its records are.

use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Connection, Isolation, Start};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest};
use record::BatchBuilder;

use crate::node::process::binary;
use crate::node::requests::{BY_NAME_MAX, fetch, name, produce};
use crate::node::{Node, eventually};

pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;

/// Node settings under which records reach the store within a second, and leave it with their topic.
pub const PROMPT: [&str; 7] = [
    "millrace.backup.deleted.retention.ms=0",
    "millrace.checkpoint.interval.ms=100",
    "remote.log.manager.task.interval.ms=50",
    "log.segment.delete.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];

/// Topic configs that keep nothing locally once it can be uploaded.
pub const COLD: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "4096"),
    ("retention.ms", "-1"),
    ("local.retention.bytes", "0"),
];

/// Appends one batch per number; its record has the number as value, and 1000 more as timestamp.
pub fn write(connection: &mut Connection, numbers: std::ops::Range<i64>) {
    for number in numbers {
        let mut batch = BatchBuilder::new();
        batch.push(1_000 + number, None, Some(format!("{number:<500}").as_bytes()), &[]).unwrap();
        assert_eq!(produce(connection, "t", [0], batch.finish().unwrap()), [0]);
    }
}

/// The offsets of the committed records, after checking those that [`write`] wrote.
pub fn read(address: &str) -> Vec<i64> {
    let mut client = client::Client::connect(address).unwrap();
    let reader = client.isolated_reader("t", None, Start::Beginning, Isolation::ReadCommitted);
    let (mut reader, mut offsets) = (reader.unwrap(), Vec::new());
    eventually("all records", || {
        for record in reader.read().unwrap() {
            let value = String::from_utf8(record.value.unwrap()).unwrap();
            assert!(value == "v" || value.trim() == record.offset.to_string(), "{value}");
            offsets.push(record.offset);
        }
        (reader.lag().unwrap() == 0).then_some(())
    });
    offsets
}

pub fn fetch_at(connection: &mut Connection, offset: i64) -> PartitionData {
    let mut request = fetch("t", 0..1);
    request.topics[0].partitions[0].fetch_offset = offset;
    connection.call_up_to(&request, BY_NAME_MAX).unwrap().responses.remove(0).partitions.remove(0)
}

/// The result of ListOffsets, unless it is an error.
pub fn offset(connection: &mut Connection, timestamp: i64) -> Option<i64> {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default().with_name(name("t")).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let found = connection.call(&request).unwrap().topics.remove(0).partitions.remove(0);
    (found.error_code == 0).then_some(found.offset)
}

/// Waits until the records before `end` are only in the store.
pub fn wait_until_cold(connection: &mut Connection, end: i64) {
    eventually("local retention", || (offset(connection, EARLIEST_LOCAL)? >= end).then_some(()));
}

/// The files of record batches below a directory, in order.
pub fn logs(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let below = paths.flat_map(|path| if path.is_dir() { logs(&path) } else { vec![path] });
    let mut logs: Vec<_> =
        below.filter(|it| it.extension().is_some_and(|it| it == "log")).collect();
    logs.sort();
    logs
}

/// Runs a command against a node; returns whether it succeeded, and all that it printed.
pub fn millrace(node: &Node, words: &[&str]) -> (bool, String) {
    let output = Command::new(binary()).args(words).args(["-b", &node.address]).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}
