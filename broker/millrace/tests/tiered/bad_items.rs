//! One bad batch, segment, timestamp or object does not hold up the rest of a tiered partition.

use std::fs;
use std::ops::Range;

use client::Connection;
use record::BatchBuilder;

use super::tiers::*;
use crate::node::records::create;
use crate::node::requests::{alter_topic, produce};
use crate::node::segments::{
    fetch_batches, flip_bit, headers, now_ms, remove_segment, segment_files,
};
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

/// The offsets at which a fetch fails.
fn unreadable(connection: &mut Connection, offsets: Range<i64>) -> Vec<i64> {
    let fails = |offset: &i64| {
        eventually("records or an error", || match fetch_batches(connection, *offset) {
            Ok(batches) => {
                headers(&batches).first().map(|it| assert_eq!(it.base_offset, *offset))?;
                Some(false)
            }
            Err(_) => Some(true),
        })
    };
    offsets.filter(fails).collect()
}

#[test]
fn records_that_the_only_replica_has_lost_do_not_stop_uploads() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("node");
    let node = Node::start(&data, 1, &PROMPT);
    create(&node, "t", 1, &COLD[1..]);
    write(&mut node.connect(), 0..35);
    assert!(node.stop().success());
    let files = segment_files(&data.join("t-0"));
    let offsets_in = |nth: usize| {
        headers(&fs::read(&files[nth]).unwrap()).into_iter().map(|header| header.base_offset)
    };
    let mut lost = vec![flip_bit(&files[0], 0), flip_bit(&files[0], 3)];
    lost.extend(offsets_in(2));
    remove_segment(&files[2], true);
    lost.push(flip_bit(files.last().unwrap(), 1));
    let corrupt = fs::read(&files[0]).unwrap();

    let (node, log) = Node::start_listening(&data, 1, &PROMPT);
    alter_topic(&node, "t", "remote.storage.enable", Some("true"));
    let connection = &mut node.connect();
    write(connection, 35..45);
    // Each upload with a loss waits a while, so each gets a deadline of its own.
    for end in [1, lost[2] + 1, 45] {
        wait_until_cold(connection, end);
    }
    log.wait_for("without records that no replica can read");
    assert_eq!(unreadable(connection, 0..45), lost);
    assert_eq!(offset(connection, 1_000 + 4), Some(4));
    assert!(node.stop().success());
    // A corrupt header may hide intact batches, so the segment is kept.
    let dirs = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
    let strays = dirs.filter(|dir| dir.to_string_lossy().ends_with("-stray"));
    let kept = strays.filter_map(|dir| fs::read(dir.join(files[0].file_name()?)).ok());
    assert!(kept.eq([corrupt]));

    let new = Node::start(&dir.path().join("new"), 1, &PROMPT);
    let url = format!("file://{}/.remote", data.display());
    let (is_ok, output) = millrace(&new, &["restore", &url]);
    assert!(!is_ok && output.contains("cannot restore offsets 0 to 0 of t-0"), "{output}");
    let (is_ok, output) = millrace(&new, &["restore", &url, "--allow-data-loss"]);
    assert!(is_ok, "{output}");
    assert_eq!(read(&new.address), Vec::from_iter((0..45).filter(|it| !lost.contains(it))));
}

#[test]
fn a_timestamp_in_the_future_keeps_its_record_in_the_store_and_nothing_on_the_drive() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &PROMPT);
    let limits = [("retention.ms", "1000"), ("local.retention.ms", "1")];
    create(&node, "t", 1, &[&COLD[..2], &limits].concat());
    let connection = &mut node.connect();
    // In a closed segment, and in the active one.
    for first in [0, 21] {
        let mut batch = BatchBuilder::new();
        batch.push(now_ms() + 3_000_000, None, Some(b"v"), &[]).unwrap();
        assert_eq!(produce(connection, "t", [0], batch.finish().unwrap()), [0]);
        write(connection, first + 1..21);
    }
    wait_until_cold(connection, 22);
    assert_eq!(read(&node.address), Vec::from_iter(0..22));
}

#[test]
fn remote_segments_are_served_without_their_index_objects() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &PROMPT);
    create(&node, "t", 1, &COLD);
    let (mut aborted, mut committed) = (Producer::new(&node, "a"), Producer::new(&node, "c"));
    assert_eq!((aborted.send(), committed.send()), (0, 2));
    write(&mut node.connect(), 4..24);
    aborted.end(false);
    committed.end(true);
    wait_until_cold(&mut node.connect(), 26);
    assert!(node.stop().success());
    let parts = logs(&data.path().join(".remote"));
    fs::remove_file(parts[0].with_file_name("index")).unwrap();
    fs::write(parts[1].with_file_name("index"), "corrupt").unwrap();

    let node = Node::start(data.path(), 1, &PROMPT);
    assert_eq!(read(&node.address), Vec::from_iter(2..24));
    assert_eq!(offset(&mut node.connect(), 1_000 + 10), Some(10));
}
