//! Restores into a cluster whose clients are running, and the commands that they advise.

use std::process::Command;

use client::{Copies, Member, NewTopic};

use super::backup::{RARELY, write_and_back_up};
use super::site::{Site, succeeds};
use super::tiers::*;
use crate::node::process::binary;
use crate::node::records::{self, create};
use crate::node::{Node, eventually};

/// A node with ten backed-up records of `t`, of which the group `job` has read four.
fn backed_up() -> (Site, Node) {
    let mut site = Site::new();
    site.settings.retain(|it| !it.starts_with("millrace.backup.deleted.retention.ms"));
    site.settings.push("group.initial.rebalance.delay.ms=0".to_owned());
    let node = Node::start(
        &site.path("node"),
        1,
        &Vec::from_iter(site.settings.iter().map(String::as_str)),
    );
    create(&node, "t", 1, &RARELY);
    write(&mut node.connect(), 0..10);
    succeeds(&node, &["group", "seek", "job", "--topic", "t", "--to", "4"]);
    succeeds(&node, &["backup", "now"]);
    (site, node)
}

fn join(node: &Node) -> Member {
    let (mut member, mut client) = (Member::new("job", &["t".to_owned()]), node.client());
    eventually("the member's assignment", || member.join(&mut client).unwrap());
    member
}

fn committed(node: &Node, topic: &str) -> Option<i64> {
    let offsets = node.client().describe_group("job").unwrap().offsets;
    offsets.into_iter().find(|it| it.topic == topic)?.committed
}

/// The commands in a report, each of which ends its line.
pub fn advice(output: &str) -> Vec<&str> {
    output.lines().filter_map(|line| Some(line.split_once(" millrace ")?.1)).collect()
}

/// Runs a command exactly as it was printed, and returns whether it succeeded.
pub fn follow(command: &str) -> bool {
    Command::new(binary()).args(command.split(' ')).status().unwrap().success()
}

fn fails(node: &Node, words: &[&str]) -> String {
    let (is_ok, output) = millrace(node, words);
    assert!(!is_ok, "{output}");
    output
}

#[test]
fn a_copy_beside_a_live_topic_leaves_its_running_group_alone() {
    let (site, node) = backed_up();
    let (_member, url) = (join(&node), site.url());
    let restore = ["restore", &url, "--topic", "t", "--suffix", ".restored"];
    for flags in [&["--dry-run"][..], &[]] {
        let output = succeeds(&node, &[&restore[..], flags].concat());
        assert!(output.contains("group job is running") && !output.contains("warning"), "{output}");
    }
    assert_eq!(node.client().describe_topic("t.restored").unwrap().partitions[0].end_offset, 10);
    assert_eq!([committed(&node, "t"), committed(&node, "t.restored")], [Some(4), None]);

    write_and_back_up(&node, 10..12);
    let output = fails(&node, &restore);
    assert!(output.contains("an earlier copy") && follow(advice(&output)[0]), "{output}");
    assert_eq!(node.client().describe_topic("t.restored2").unwrap().partitions[0].end_offset, 12);
}

#[test]
fn a_group_that_ran_during_an_undo_gets_its_offsets_once_it_has_stopped() {
    let (site, node) = backed_up();
    let mut member = join(&node);
    node.client().delete_topic("t").unwrap();
    let output = succeeds(&node, &["restore", &site.url(), "--topic", "t"]);
    assert_eq!((read(&node.address), committed(&node, "t")), (Vec::from_iter(0..10), None));
    let command = advice(&output)[0];
    assert!(!follow(command), "the group is still running");
    member.leave(&mut node.client()).unwrap();
    assert!(follow(command));
    assert_eq!(committed(&node, "t"), Some(4));
}

#[test]
fn the_advice_restores_the_deleted_topic_and_its_name_after_a_producer_has_taken_it() {
    let (site, node) = backed_up();
    node.client().delete_topic("t").unwrap();
    create(&node, "t", 1, &[]);
    records::write(&node, "t", 0, 3, 10);
    let url = site.url();
    let output = fails(&node, &["restore", &url, "--topic", "t"]);
    for command in advice(&output) {
        assert!(follow(command), "{command}");
    }
    assert_eq!(node.client().describe_topic("t.old").unwrap().partitions[0].end_offset, 10);
    records::assert_once_each(&records::read_all(&node, "t.new"), 3);
    assert_eq!((read(&node.address), committed(&node, "t")), (Vec::from_iter(0..10), Some(4)));
}

#[test]
fn a_name_that_a_live_and_a_deleted_topic_share_is_not_guessed() {
    let (site, node) = backed_up();
    node.client().delete_topic("t").unwrap();
    create(&node, "t", 1, &RARELY);
    write_and_back_up(&node, 0..2);
    let output = fails(&node, &["restore", &site.url(), "--topic", "t", "--suffix", ".copy"]);
    let ends = advice(&output).into_iter().map(|command| {
        assert!(follow(command), "{command}");
        let end = node.client().describe_topic("t.copy").unwrap().partitions[0].end_offset;
        node.client().delete_topic("t.copy").unwrap();
        end
    });
    assert_eq!(Vec::from_iter(ends), [10, 2]);
}

#[test]
fn health_warns_of_a_topic_until_its_restore_finishes() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1, &[]);
    let mut copies = Copies::new(node.client());
    let topic = NewTopic {
        name: "t".to_owned(),
        partitions: Some(1),
        replication: Some(1),
        configs: Vec::new(),
    };
    eventually("the read-only topic", || copies.create(&[(topic.clone(), "source")], false).ok());
    let warns =
        || millrace(&node, &["cluster", "health", "-o", "json"]).1.contains("unfinished-restore");
    eventually("the warning", || warns().then_some(()));
    copies.promote(&["t"], 0).unwrap();
    eventually("the end of the warning", || (!warns()).then_some(()));
}
