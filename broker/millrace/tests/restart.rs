//! Startup does not touch stored data: it opens no segment, however many there are, and a missing
//! one is not noticed until a consumer reads it.

use std::path::Path;

use crate::node::Node;
use crate::node::records::{assert_once_each, create, read_all, write};

const SETTINGS: [&str; 2] = ["log.segment.bytes=1048576", "millrace.tail.cache.bytes=4194304"];
const RECORDS: u32 = 12_000;

/// Files of partitions that the node has open.
fn open_segments(node: &Node, data: &Path) -> Vec<String> {
    let entries =
        std::fs::read_dir(format!("/proc/{}/fd", node.id())).expect("the node is running");
    let targets = entries.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    let partitions = targets.filter(|path| path.starts_with(data.join("t-0")));
    partitions.map(|path| path.display().to_string()).collect()
}

fn segments(data: &Path) -> usize {
    let entries = std::fs::read_dir(data.join("t-0")).expect("it has a directory");
    let names = entries.map(|entry| entry.expect("a directory entry").file_name());
    names.filter(|name| name.to_string_lossy().ends_with(".log")).count()
}

#[test]
fn a_start_opens_no_segment_and_needs_none() {
    let home = tempfile::tempdir().unwrap();
    let (data, away) = (home.path().join("data"), home.path().join("away"));
    let node = Node::start(&data, 2, &SETTINGS);
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, RECORDS, 1_000);
    assert!(node.stop().success());
    assert!(segments(&data) > 10, "{} segments", segments(&data));
    for shards in [2, 1] {
        // Move the partition away, so that startup cannot read it.
        std::fs::rename(data.join("t-0"), &away).unwrap();
        let node = Node::start(&data, shards, &SETTINGS);
        let described = node.client().describe_topic("t").expect("the topic exists");
        assert_eq!(described.partitions[0].end_offset, i64::from(RECORDS));
        assert_eq!(open_segments(&node, &data), [""; 0]);
        std::fs::rename(&away, data.join("t-0")).unwrap();
        assert_once_each(&read_all(&node, "t"), RECORDS);
        assert_ne!(open_segments(&node, &data), [""; 0]);
        node.kill();
    }
}
