//! `millrace restore --until`, and a restore that is killed.

use std::process::{Command, Stdio};

use client::{Isolation, Start};
use record::BatchBuilder;

use super::backup::{RARELY, restored};
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::process::binary;
use crate::node::records::{self, create};
use crate::node::requests::{delete_records, produce};
use crate::node::segments::now_ms;
use crate::node::{Node, eventually};
use crate::share_groups::transactions::Producer;

pub fn committed(node: &Node, topic: &str) -> Vec<i64> {
    let mut client = node.client();
    let reader = client.isolated_reader(topic, None, Start::Beginning, Isolation::ReadCommitted);
    let (mut reader, mut offsets) = (reader.unwrap(), Vec::new());
    while reader.lag().unwrap() > 0 {
        offsets.extend(reader.read().unwrap().iter().map(|record| record.offset));
    }
    offsets
}

#[test]
fn a_restore_ends_at_a_time_with_whole_transactions_and_rewound_groups() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    create(&node, "u", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, "true")]);
    let until_ms = now_ms() + 600_000;
    let transact = |id| {
        let mut producer = Producer::new(&node, id);
        let offsets = [producer.send_to("t"), producer.send_to("u")];
        producer.end(true);
        succeeds(&node, &["backup", "now"]);
        offsets
    };
    assert_eq!(transact("whole"), [0, 0]);
    succeeds(&node, &["group", "seek", "g", "--topic", "u", "--to", "2"]);
    succeeds(&node, &["backup", "now"]);
    let mut late = BatchBuilder::new();
    late.push(until_ms + 1, None, Some(b"v"), &[]).unwrap();
    assert_eq!(produce(&mut node.connect(), "u", [0], late.finish().unwrap()), [0]);
    assert_eq!(transact("torn"), [3, 4]);
    write(&mut node.connect(), 6..8);
    succeeds(&node, &["group", "seek", "g", "--topic", "u", "--to", "end"]);
    succeeds(&node, &["backup", "now"]);
    node.kill();

    let until = format!("@{until_ms}");
    let (new, output) = restored(&site, "new", &["--until", &until]);
    assert!(output.contains("the last transactions of 1 producer(s)"), "{output}");
    assert_eq!([committed(&new, "t"), committed(&new, "u")], [vec![0, 1, 6, 7], vec![0, 1]]);
    assert_eq!(new.client().describe_group("g").unwrap().offsets[0].committed, Some(2));
    assert!(
        succeeds(&new, &["restore", &site.url(), "--until", &until]).contains("already imported")
    );
    for (time, reason) in [("@5", "of other contents"), ("2h ago", "write a time")] {
        let (is_ok, output) = millrace(&new, &["restore", &site.url(), "--until", time]);
        assert!(!is_ok && output.contains(reason), "{output}");
    }
    let (all, _) = restored(&site, "all", &[]);
    assert_eq!(committed(&all, "u"), [0, 1, 3, 4, 5]);
}

#[test]
fn a_restore_that_is_killed_gives_the_same_result_when_it_is_run_again() {
    const RECORDS: u32 = 1_000;
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    records::write(&node, "t", 0, RECORDS, 20_000);
    succeeds(&node, &["quota", "set", "--user", "alice", "producer_byte_rate=5"]);
    succeeds(&node, &["backup", "now"]);
    node.kill();

    // A part that is a pipe without a writer holds the first run in the middle of the records.
    let (parts, new) = (logs(&site.path("bucket")), Node::start(&site.path("new"), 1, &PROMPT));
    let last = parts.last().unwrap();
    std::fs::rename(last, site.path("part")).unwrap();
    assert!(Command::new("mkfifo").arg(last).status().unwrap().success());
    let mut command = Command::new(binary());
    command.args(["restore", &site.url(), "-b", &new.address]).stderr(Stdio::null());
    let mut first = testkit::Process::spawn(&mut command).unwrap();
    let end = || Some(new.client().describe_topic("t").ok()?.partitions[0].end_offset);
    eventually("some records", || end().filter(|end| *end > 0));
    first.crash().unwrap();
    assert!(end() < Some(RECORDS.into()));
    std::fs::rename(site.path("part"), last).unwrap();

    assert!(succeeds(&new, &["restore", &site.url()]).contains("resumed"));
    records::assert_once_each(&records::read_all(&new, "t"), RECORDS);
    assert_eq!(new.client().access().quotas().unwrap().len(), 1);
}

#[test]
fn a_restore_to_a_time_before_the_log_start_warns() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..4);
    delete_records(&mut node.connect(), "t", [0], 2, 30_000);
    succeeds(&node, &["backup", "now"]);
    node.kill();
    let (_new, output) = restored(&site, "new", &["--until", "@1"]);
    assert!(output.contains("t: 1 partition(s) are restored empty"), "{output}");
}
