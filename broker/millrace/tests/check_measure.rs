//! `millrace check --measure` reports on a real drive, yields to brokers, and leaves no files.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::fs::{FlockOperation, fcntl_lock};
use serde_json::Value;
use tempfile::TempDir;

use crate::node::Node;
use crate::node::process::binary;

/// The system's temporary directory may be in memory.
fn on_a_drive() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn measure(dir: &Path, window_ms: &str, settings: &[&str]) -> Child {
    let mut command = Command::new(binary());
    command.args(["check", "--measure", "-o", "json", "-c", "/dev/null", "--window-ms", window_ms]);
    for setting in ["node.id=1", "millrace.shards=1", "log.dirs=."].iter().chain(settings) {
        command.args(["--set", setting]);
    }
    command.current_dir(dir).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

#[track_caller]
fn assert_ends_with(child: Child, code: i32, phrases: &[&str]) {
    let output = child.wait_with_output().unwrap();
    let findings: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let text = Vec::from_iter(findings.iter().map(|it| it["text"].as_str().unwrap())).join("\n");
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(phrases.iter().all(|phrase| text.contains(phrase)), "{text}");
}

#[test]
fn new_directories_on_one_device_are_measured_once_and_not_created() {
    let dir = on_a_drive();
    let phrases =
        ["b/c does not exist", "share one device", "commit thread: p50", "written 3 times"];
    assert_ends_with(measure(dir.path(), "1", &["log.dirs=a,b/c"]), 0, &phrases);
    let on_epoll = measure(dir.path(), "1", &["millrace.io.backend=epoll"]);
    match cfg!(feature = "glommio") {
        true => assert_ends_with(on_epoll, 1, &["glommio"]),
        false => assert_ends_with(on_epoll, 0, &["not measured without io_uring"]),
    }
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn a_directory_that_is_nearly_full_in_memory_or_locked_by_kafka_is_rejected() {
    let dir = on_a_drive();
    let rejects = |setting, why| assert_ends_with(measure(dir.path(), "1", &[setting]), 1, &[why]);
    rejects("millrace.disk.reserve.bytes=1000000000000000000", "is nearly full");
    rejects("log.dirs=/dev/shm/millrace-measure/data", "is in memory");
    let lock = File::create(dir.path().join(".lock")).unwrap();
    fcntl_lock(&lock, FlockOperation::LockExclusive).unwrap();
    rejects("log.dirs=.", "is in use");
}

#[test]
fn a_running_measurement_shows_no_files_and_ends_when_a_node_takes_the_lock() {
    let dir = on_a_drive();
    let mut child = measure(dir.path(), "10000", &[]);
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().starts_with("[1/2]")));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    let lock = File::create(dir.path().join(".lock")).unwrap();
    lock.lock().unwrap();
    assert_ends_with(child, 1, &["is in use"]);
}

#[test]
fn every_drive_of_a_running_node_is_rejected() {
    let dir = on_a_drive();
    let lines = "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nmillrace.shards=1\nlog.dirs=a,b";
    fs::write(dir.path().join("server.properties"), lines).unwrap();
    let mut start = Command::new(binary());
    start.args(["start", "--config", "server.properties"]).current_dir(&dir);
    let (node, _log) = Node::run_listening(start);
    for setting in ["log.dirs=a", "log.dirs=b", "log.dirs=a/inside"] {
        assert_ends_with(measure(dir.path(), "1", &[setting, "node.id=2"]), 1, &["is in use"]);
    }
    assert!(node.stop().success());
}
