//! `millrace restore --until`, and a restore that is killed.

use std::process::{Command, Stdio};

use client::{Isolation, Start};
use record::BatchBuilder;

use super::backup::{RARELY, restored, write_and_back_up};
use super::manifests::report;
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::process::binary;
use crate::node::records::{self, create};
use crate::node::requests::{alter_topic, delete_records, produce};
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

/// A site whose store keeps deleted records.
pub fn site_with_grace_period() -> Site {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    site
}

/// Makes a restore point, and returns its time.
fn make_point(node: &Node) -> String {
    report(node, &["backup", "now"])["time"].as_str().unwrap().to_owned()
}

#[test]
fn a_restore_point_ignores_timestamps_and_any_other_time_reports_what_it_leaves_out() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..2);
    let mut fast = BatchBuilder::new();
    for timestamp in [now_ms() + 600_000, 5] {
        fast.push(timestamp, None, Some(b"v"), &[]).unwrap();
    }
    assert_eq!(produce(&mut node.connect(), "t", [0], fast.finish().unwrap()), [0]);
    write(&mut node.connect(), 4..7);
    let point = make_point(&node);
    write_and_back_up(&node, 7..9);
    node.kill();

    let (new, output) = restored(&site, "point", &["--until", &point]);
    assert_eq!(read(&new.address), Vec::from_iter(0..7));
    assert!(!output.contains("left out"), "{output}");
    let (new, output) = restored(&site, "time", &["--until", &format!("@{}", now_ms() + 60_000)]);
    assert_eq!(read(&new.address), [0, 1]);
    for line in
        ["t-0: offsets 2 to 8 are left out: 7 record(s), of which 6", "exactly, pass --until"]
    {
        assert!(output.contains(line), "{output}");
    }
}

#[test]
fn a_restore_point_has_its_own_topics_configs_and_start_offsets() {
    for tiering in ["false", "true"] {
        let site = site_with_grace_period();
        let (node, _log) = site.start("lost");
        create(&node, "t", 1, &[RARELY[0], RARELY[1], (config::TIERING_KEY, tiering)]);
        create(&node, "gone", 2, &RARELY);
        write(&mut node.connect(), 0..4);
        let point = make_point(&node);
        write_and_back_up(&node, 4..6);
        let before_trim = format!("@{}", now_ms());
        // It dates the next point after that time.
        succeeds(&node, &["backup", "now"]);
        delete_records(&mut node.connect(), "t", [0], 5, 30_000);
        alter_topic(&node, "t", "max.message.bytes", Some("54321"));
        node.client().delete_topic("gone").unwrap();
        create(&node, "young", 1, &RARELY);
        succeeds(&node, &["backup", "now"]);
        node.kill();

        let (then, _) = restored(&site, "point", &["--until", &point]);
        assert_eq!(read(&then.address), Vec::from_iter(0..4));
        assert_eq!(then.client().describe_topic("gone").unwrap().partitions.len(), 2);
        assert!(then.client().describe_topic("young").is_err());
        assert!(!succeeds(&then, &["topic", "describe", "t"]).contains("54321"));
        let (time, _) = restored(&site, "time", &["--until", &before_trim]);
        assert_eq!(read(&time.address), Vec::from_iter(0..6));
        let (latest, _) = restored(&site, "latest", &[]);
        assert_eq!(read(&latest.address), [5]);
        assert!(succeeds(&latest, &["topic", "describe", "t"]).contains("54321"));
    }
}

#[test]
fn a_restore_point_that_is_not_whole_stops_before_it_creates_a_topic() {
    let site = Site::new();
    let (node, _log) = site.start("lost");
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    let first = logs(&site.path("bucket"));
    write(&mut node.connect(), 2..4);
    let point = make_point(&node);
    node.kill();
    first.iter().for_each(|part| std::fs::remove_file(part).unwrap());

    let (new, url) = (Node::start(&site.path("new"), 1, &PROMPT), site.url());
    let (is_ok, output) = millrace(&new, &["restore", &url, "--until", &point]);
    assert!(!is_ok && output.contains("cannot restore offsets 0 to 1 of t-0"), "{output}");
    assert!(new.client().describe_topic("t").is_err());
    let output = succeeds(&new, &["restore", &url, "--until", &point, "--allow-data-loss"]);
    assert!(output.contains("skipped offsets 0 to 1 of t-0"), "{output}");
    assert_eq!(read(&new.address), [2, 3]);
}
