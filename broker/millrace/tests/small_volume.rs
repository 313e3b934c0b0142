//! A node with default settings on a small volume that its own data fills.

use std::path::Path;

use protocol::ErrorCode;

use crate::node::records::create;
use crate::node::requests::{batch, delete_records, known, produce};
use crate::node::small_disk::{self, Foreign};
use crate::node::{Node, eventually};

const BATCH_BYTES: usize = 1_000_000;
/// Below `millrace.extent.min.bytes`, so batches that are sent one at a time go through the WAL.
const INLINE_BATCH_BYTES: usize = 100_000;
/// More than the WAL takes with the files that a node plans for a volume of 128 MiB.
const LARGE_WAL_BYTES: u64 = 24 << 20;
const KEEP_ALL: [(&str, &str); 1] = [("retention.ms", "-1")];

/// Produces to all partitions until the node rejects a batch. Returns the batches it accepted.
fn fill(node: &Node, topic: &str, partitions: i32) -> i64 {
    fill_with(node, topic, partitions, BATCH_BYTES)
}

fn fill_with(node: &Node, topic: &str, partitions: i32, batch_bytes: usize) -> i64 {
    let (mut connection, records) = (node.connect(), batch(batch_bytes, None));
    let mut accepted = 0;
    loop {
        let errors = produce(&mut connection, topic, 0..partitions, &records);
        accepted += errors.iter().filter(|error| **error == 0).count() as i64;
        if let Some(error) = errors.into_iter().find(|error| *error != 0) {
            assert_eq!(known(error), ErrorCode::KafkaStorageError);
            return accepted;
        }
    }
}

/// Waits until the node has accepted `count` more batches. `file.delete.delay.ms` is twice the
/// bound.
fn produce_resumes(node: &Node, topic: &str, count: usize) {
    let (mut connection, records) = (node.connect(), batch(BATCH_BYTES, None));
    for _ in 0..count {
        eventually("produce resumes", || {
            (produce(&mut connection, topic, [0], &records) == [0]).then_some(())
        });
    }
}

fn stored(node: &Node, topic: &str) -> i64 {
    let partitions = node.client().describe_topic(topic).expect("it exists").partitions;
    partitions.iter().map(|partition| partition.end_offset - partition.start_offset).sum()
}

fn wal_bytes(data: &Path) -> u64 {
    let list = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let files = list(&data.join(".millrace")).flat_map(|stream| list(&stream.path()));
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

#[test]
fn eight_shards_fill_512_mb_and_resume_after_the_topic_is_deleted() {
    small_disk::with(488, |disk| {
        let node = Node::start(&disk.join("data"), 8, &[]);
        create(&node, "t", 8, &KEEP_ALL);
        let accepted = fill(&node, "t", 8);
        assert!(accepted >= 200, "only {accepted} MB fit");
        assert_eq!(stored(&node, "t"), accepted);
        node.client().delete_topic("t").expect("the topic is deleted");
        create(&node, "u", 1, &[("max.message.bytes", "9000000")]);
        produce_resumes(&node, "u", 60);
        let larger_than_a_wal_file = batch(8_000_000, None);
        assert_eq!(produce(&mut node.connect(), "u", [0], &larger_than_a_wal_file), [0]);
    });
}

#[test]
fn delete_records_frees_the_active_segment_of_a_full_volume() {
    small_disk::with(96, |disk| {
        let node = Node::start(&disk.join("data"), 1, &[]);
        create(&node, "t", 1, &KEEP_ALL);
        let accepted = fill(&node, "t", 1);
        let deleted = delete_records(&mut node.connect(), "t", [0], -1, 30_000);
        assert_eq!(deleted, [(ErrorCode::None, accepted)]);
        produce_resumes(&node, "t", 40);
    });
}

/// Fills the volume through a node with large WAL files and no reserve, kills it, and takes the
/// remaining space. A node with default settings must recover everything and resume. Returns the
/// size of the WAL that it found.
fn fill_kill_and_recover(disk: &Path, batch_bytes: usize) -> u64 {
    let data = disk.join("data");
    let large = ["millrace.wal.file.bytes=134217728", "millrace.disk.reserve.bytes=0"];
    let node = Node::start(&data, 1, &large);
    create(&node, "t", 1, &KEEP_ALL);
    let accepted = fill_with(&node, "t", 1, batch_bytes);
    node.kill();
    let found_bytes = wal_bytes(&data);
    let _rest = Foreign::fill(disk, "rest");

    let node = Node::start(&data, 1, &[]);
    assert_eq!(stored(&node, "t"), accepted);
    node.kill();
    let node = Node::start(&data, 1, &[]);
    assert_eq!(stored(&node, "t"), accepted);
    node.client().delete_topic("t").expect("the topic is deleted");
    create(&node, "u", 1, &KEEP_ALL);
    produce_resumes(&node, "u", 20);
    eventually("the WAL is small", || (wal_bytes(&data) < LARGE_WAL_BYTES).then_some(()));
    found_bytes
}

#[test]
fn a_volume_filled_by_large_wal_files_opens_and_recovers() {
    small_disk::with(128, |disk| {
        let found_bytes = fill_kill_and_recover(disk, INLINE_BATCH_BYTES);
        assert!(found_bytes > LARGE_WAL_BYTES, "{found_bytes} bytes of WAL");
    });
}

#[test]
fn a_volume_filled_by_extents_opens_and_recovers() {
    small_disk::with(128, |disk| {
        let found_bytes = fill_kill_and_recover(disk, BATCH_BYTES);
        assert!(found_bytes < LARGE_WAL_BYTES, "{found_bytes} bytes of WAL");
    });
}
