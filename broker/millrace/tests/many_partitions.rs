//! Partitions without traffic cost next to nothing: about 8 KiB of memory, no descriptor, no
//! thread; and a node with ten thousand of them starts and stops.

use crate::node::Node;
use crate::node::records::{create, read_all, write};

const TOPICS: usize = 10;
const PARTITIONS_EACH: i32 = 1_000;
/// The target is 8 KiB; page rounding and metadata copies that are not yet freed add to it.
const BYTES_EACH_MAX: u64 = 12 << 10;
/// The threads that a node with two shards starts at their first job, or after it is ready: five
/// helpers of each shard, the drive's probe and the watchdog.
const LATE_THREADS_MAX: usize = 2 * 5 + 2;

fn status(node: &Node, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id()))
        .expect("the node is running");
    let line =
        status.lines().find_map(|line| line.strip_prefix(field)).expect("/proc has the field");
    line.trim().trim_end_matches(" kB").trim().parse().expect("a number")
}

fn descriptors(node: &Node) -> usize {
    std::fs::read_dir(format!("/proc/{}/fd", node.id())).expect("the node is running").count()
}

/// The node's own threads. The kernel starts and ends the workers of io_uring as its load changes.
fn threads(node: &Node) -> usize {
    let tasks =
        std::fs::read_dir(format!("/proc/{}/task", node.id())).expect("the node is running");
    let names =
        tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names.filter(|name| !name.starts_with("iou-wrk")).count()
}

#[test]
fn the_table_of_descriptors_does_not_grow_while_a_node_serves() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let slots = status(&node, "FDSize:");

    let _connections = Vec::from_iter((0..300).map(|_| {
        let mut client = node.client();
        client.cluster_id().expect("the node responds");
        client
    }));

    assert!(descriptors(&node) > 300);
    assert_eq!(status(&node, "FDSize:"), slots);
}

#[test]
fn ten_thousand_idle_partitions_take_little_memory_and_no_descriptor() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "first", 1, &[]);
    write(&node, "first", 0, 10, 100);
    let (memory, open) = (status(&node, "VmRSS:"), descriptors(&node));
    let threads_max = threads(&node) + LATE_THREADS_MAX;
    for topic in 0..TOPICS {
        create(&node, &format!("idle-{topic}"), PARTITIONS_EACH, &[]);
    }
    let each = (status(&node, "VmRSS:").saturating_sub(memory) << 10) / (TOPICS as u64 * 1_000);
    println!("{each} bytes of memory per idle partition");
    assert!(each < BYTES_EACH_MAX, "{each} bytes per partition");
    // A few of the connections that created the topics, and some WAL files, may still be open.
    assert!(descriptors(&node) < open + 10, "{} descriptors, up from {open}", descriptors(&node));
    assert!(threads(&node) <= threads_max, "{} threads", threads(&node));
    write(&node, "idle-7", 0, 100, 100);
    node.kill();
    let node = Node::start(data.path(), 1, &[]);
    assert_eq!(read_all(&node, "idle-7").len(), 100);
    assert_eq!(read_all(&node, "first").len(), 10);
    let described = node.client().describe_topic("idle-9").expect("the topic exists");
    assert_eq!(described.partitions.len(), PARTITIONS_EACH as usize);
    assert!(node.stop().success());
}
