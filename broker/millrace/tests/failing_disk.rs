//! Real write and sync failures from the kernel: the process exits immediately with the reason,
//! acknowledges nothing after the failure, and has all acknowledged records once the disk works
//! again.

use rustix::process::{Resource, Rlimit, prlimit};

use crate::node::load::Load;
use crate::node::process::CapturedLog;
use crate::node::records::{assert_all_there, create};
use crate::node::{Node, thin_disk};

/// The exit code: EX_IOERR from sysexits.h.
const FAIL_STOP: i32 = 74;
/// The node's message depends on whether the WAL or a segment write hit the error first.
const WAL_FAILED: &str = "nothing after it was acknowledged";
const SEGMENTS_FAILED: &str = "acknowledged records are safe in the WAL";
/// The WAL and the segments are written all the time, whatever the free space.
const BUSY: [&str; 4] = [
    "millrace.wal.file.bytes=4194304",
    "millrace.checkpoint.interval.ms=100",
    "millrace.disk.reserve.bytes=0",
    "log.segment.bytes=1048576",
];
const BACKENDS: [&str; 2] = ["millrace.wal.backend=commit_thread", "millrace.wal.backend=io_uring"];

fn settings(backend: &'static str) -> Vec<&'static str> {
    BUSY.into_iter().chain([backend]).collect()
}

fn with_topic(node: (Node, CapturedLog)) -> (Node, CapturedLog) {
    create(&node.0, "t", 2, &[]);
    node
}

/// Checks that the node exits by itself and logs one of these messages.
fn assert_fail_stop(node: Node, log: &CapturedLog, words: &[&str]) {
    assert_eq!(node.wait().code(), Some(FAIL_STOP));
    let log = log.after_exit();
    assert!(words.iter().any(|words| log.contains(words)), "{log}");
}

#[test]
fn a_failed_write_stops_the_node_and_nothing_after_it_is_acknowledged() {
    for backend in BACKENDS {
        let data = tempfile::tempdir().unwrap();
        let (node, log) = with_topic(Node::start_listening(data.path(), 2, &settings(backend)));
        let load = Load::start(&node.address, 0);
        load.progress(500);
        let nothing = Rlimit { current: Some(0), maximum: Some(0) };
        prlimit(Some(node.pid()), Resource::Fsize, nothing).unwrap();
        assert_fail_stop(node, &log, &[WAL_FAILED, SEGMENTS_FAILED]);
        let acknowledged = load.cut_off();
        assert_all_there(&Node::start(data.path(), 1, &BUSY), &acknowledged);
    }
}

#[test]
fn a_node_whose_only_directory_vanishes_stops() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &[]);
    // Removing all files could instead fail a write that opens one.
    std::fs::remove_file(data.path().join("meta.properties")).unwrap();
    assert_fail_stop(node, &log, &["the log directory was removed or unmounted"]);
}

#[test]
fn a_node_whose_wal_directory_is_replaced_under_it_stops() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &[]);
    let (wal, other) = (data.path().join(".millrace/wal-0"), data.path().join("other"));
    std::fs::create_dir(&other).unwrap();
    let (cwd, exchange) = (rustix::fs::CWD, rustix::fs::RenameFlags::EXCHANGE);
    rustix::fs::renameat_with(cwd, &other, cwd, &wal, exchange).unwrap();
    assert_fail_stop(node, &log, &["wal-0"]);
}

#[test]
fn a_failed_sync_stops_the_node_and_the_wal_has_all_acknowledged_records() {
    thin_disk::with(|disk| {
        let data = disk.path().join("data");
        let (node, log) = with_topic(Node::start_listening(&data, 1, &BUSY));
        let load = Load::start(&node.address, 0);
        load.progress(500);
        let foreign = disk.run_out();
        assert_fail_stop(node, &log, &[WAL_FAILED, SEGMENTS_FAILED]);
        let acknowledged = load.cut_off();
        drop(foreign);
        disk.mount_again();
        assert_all_there(&Node::start(&data, 1, &BUSY), &acknowledged);
    });
}

#[test]
fn a_file_system_that_turns_read_only_stops_the_node() {
    thin_disk::with(|disk| {
        let data = disk.path().join("data");
        let (node, log) = with_topic(Node::start_listening(&data, 1, &BUSY));
        let load = Load::start(&node.address, 0);
        load.progress(500);
        disk.turn_read_only();
        assert_fail_stop(node, &log, &[WAL_FAILED, SEGMENTS_FAILED]);
        let acknowledged = load.cut_off();
        disk.mount_again();
        assert_all_there(&Node::start(&data, 1, &BUSY), &acknowledged);
    });
}
