//! Permanent removal of live or dead nodes with `millrace cluster remove`, and lost data
//! directories. No acknowledged record is lost, and a removal that would lose a majority is
//! rejected.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Output, Stdio};

use client::Client;
use tempfile::TempDir;

use crate::node::place::{
    Place, add_voter, brokers, create, members, places, read, sentence, servers, start_all, voters,
    wait_fenced, wait_in_sync, write,
};
use crate::node::{Node, eventually};

fn remove_command(asked: &Place, node: i32, more: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(["cluster", "remove", &node.to_string(), "--bootstrap", &asked.address()]);
    command.args(more);
    command
}

fn remove(asked: &Place, node: i32, more: &[&str]) -> Output {
    remove_command(asked, node, more).output().expect("the binary runs")
}

fn removed(asked: &Place, node: i32) {
    let output = remove(asked, node, &[]);
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{message}");
    let announcement = format!("about to remove node {node} on cluster {}", asked.address());
    assert!(message.contains(&announcement), "{message}");
}

/// Starts a removal and waits until it asks for the node to be stopped.
fn begin_removal(asked: &Place, node: i32) -> Child {
    let mut command = remove_command(asked, node, &[]);
    let mut child = command.stderr(Stdio::piped()).spawn().expect("the binary runs");
    let message = BufReader::new(child.stderr.take().expect("it is piped"));
    let line = message.lines().map_while(Result::ok).find(|line| line.contains("stop it now"));
    assert!(line.is_some(), "the command exited without asking for the stop");
    child
}

fn ids(asked: &Place) -> Vec<i32> {
    brokers(asked).into_iter().map(|(id, _)| id).collect()
}

/// The nodes that have replicas of a topic.
fn holders(asked: &Place, topic: &str) -> BTreeSet<i32> {
    let mut client = Client::connect(&asked.address()).expect("the node accepts");
    let described = client.describe_topic(topic).expect("the topic is described");
    described.partitions.into_iter().flat_map(|partition| partition.replicas).collect()
}

#[test]
fn a_live_node_is_drained_removed_as_voter_and_unregistered_when_it_stops() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let quorum = voters(&all[..3]);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "t", 6, 3);
    create(&all[0], "single", 4, 1);
    write(&all[0], "t", 0..20);
    write(&all[0], "single", 0..20);
    let shown = remove(&all[0], 3, &["--dry-run"]);
    assert!(shown.status.success() && !shown.stdout.is_empty());
    assert_eq!(ids(&all[0]), [1, 2, 3, 4]);
    // An attempt that times out, sent to the node being removed, leaves a consistent state.
    let message = sentence(remove(&all[2], 3, &["--timeout", "0"]));
    assert!(
        message.contains("drained and not a voter") && message.contains("stop it"),
        "{message}"
    );
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 4]), "node 4 has taken its place");
    assert_eq!(holders(&all[0], "t"), BTreeSet::from([1, 2, 4]));
    write(&all[0], "t", 20..40);
    let mut removal = begin_removal(&all[1], 3);
    assert!(nodes.remove(2).stop().success());
    assert!(removal.wait().expect("it exits").success());
    assert_eq!(ids(&all[0]), [1, 2, 4]);
    assert_eq!(read(&all[3], "t"), (0..40).collect());
    assert_eq!(read(&all[3], "single"), (0..20).collect());
    let again = remove(&all[0], 3, &[]);
    assert!(again.status.success());
    let message = String::from_utf8(again.stdout).expect("text");
    assert!(message.contains("not part of the cluster") && message.contains("1,2,4"), "{message}");

    // Its host reboots.
    let message = all[2].rejected(&quorum);
    assert!(message.contains("was removed"), "{message}");
    let mut under_systemd = all[2].command(&quorum, &[]);
    under_systemd.env("NOTIFY_SOCKET", dir.path().join("notify"));
    assert_eq!(crate::node::process::rejected(under_systemd).status.code(), Some(78));
    let unit = include_str!("../../../deploy/millrace.service");
    assert!(unit.contains("\nRestartPreventExitStatus=78\n"));
    std::fs::remove_dir_all(all[2].home.join("data")).expect("it is kept");
    nodes.push(all[2].start(&quorum));
    assert_eq!(ids(&all[0]), [1, 2, 3, 4]);
    drop(nodes);
}

#[test]
fn a_dead_node_is_replaced_by_one_with_another_id_and_then_by_one_with_its_own() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "t", 4, 3);
    write(&all[0], "t", 0..20);
    wait_in_sync(&all[0], "t", 3);
    nodes.remove(2).kill();
    write(&all[0], "t", 20..30);
    // Three replicas do not fit on two nodes, and an empty directory cannot take over the id.
    let message = sentence(remove(&all[0], 3, &[]));
    assert!(message.contains("3 replicas") && message.contains("add a node"), "{message}");
    let empty = places(dir.path(), &[3]);
    drop(empty[0].waiting(&quorum, "another data directory"));
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 3]));
    let new = places(dir.path(), &[4]);
    let join = servers(&[&all[0], &all[1]]);
    nodes.push(new[0].start(&join));
    assert_eq!(add_voter(&all[0], &new[0]), 0);
    removed(&all[0], 3);
    assert_eq!(ids(&all[0]), [1, 2, 4]);
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 4]));
    assert_eq!(holders(&all[0], "t"), BTreeSet::from([1, 2, 4]));
    wait_in_sync(&all[0], "t", 3);
    // Id 3 is free now. Its new node replaces node 1, which has no partition's only replica.
    nodes.push(empty[0].start(&join));
    assert_eq!(add_voter(&all[0], &empty[0]), 0);
    nodes.remove(0).kill();
    eventually("node 1 alone is fenced", || {
        let expected = [(1, true), (2, false), (3, false), (4, false)];
        (brokers(&all[1]) == expected).then_some(())
    });
    removed(&all[1], 1);
    assert_eq!(holders(&all[1], "t"), BTreeSet::from([2, 3, 4]));
    wait_in_sync(&all[1], "t", 3);
    assert_eq!(read(&empty[0], "t"), (0..30).collect());
    drop(nodes);
}

#[test]
fn a_removal_that_would_lose_the_last_replica_or_the_majority_is_rejected() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "single", 6, 1);
    write(&all[0], "single", 0..20);
    let three = nodes.remove(2);
    three.kill();
    wait_fenced(&all[0], 3);
    let message = sentence(remove(&all[0], 3, &[]));
    assert!(
        message.contains("0 of its 1 replicas") && message.contains("start node 3"),
        "{message}"
    );
    // One of the two remaining voters would be dead.
    let message = sentence(remove(&all[0], 2, &["--timeout", "0"]));
    assert!(message.contains("nodes 1,3") && message.contains("majority"), "{message}");
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 3]));
    assert_eq!(ids(&all[0]), [1, 2, 3]);
    nodes.push(all[2].start(&quorum));
    assert_eq!(read(&all[0], "single"), (0..20).collect());
    drop(nodes);
    let alone = places(dir.path(), &[9]);
    let one = alone[0].start("");
    let message = sentence(remove(&alone[0], 9, &[]));
    assert!(message.contains("no other node"), "{message}");
    drop(one);
}

#[test]
fn a_voter_that_lost_its_directory_does_not_make_a_majority_with_one_that_did_not() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let nodes = start_all(&all, &quorum);
    create(&all[0], "t", 4, 3);
    write(&all[0], "t", 0..20);
    wait_in_sync(&all[0], "t", 3);
    nodes.into_iter().for_each(Node::kill);
    std::fs::remove_dir_all(all[2].home.join("data")).expect("it was there");
    // Both start at the same time, while the third node is offline.
    let two = all[1].spawn(&quorum);
    let _empty = all[2].waiting(&quorum, "another data directory");
    let one = all[0].start(&quorum);
    let two = two.ready();
    assert_eq!(read(&all[0], "t"), (0..20).collect());
    write(&all[0], "t", 20..30);
    assert_eq!(read(&all[1], "t"), (0..30).collect());
    drop((one, two));
}
