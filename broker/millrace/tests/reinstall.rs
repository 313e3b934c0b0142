//! The one procedure for lost nodes: `millrace cluster recover`, and a start with the same
//! configuration and an empty directory.

use std::collections::BTreeSet;
use std::process::Command;

use tempfile::TempDir;

use crate::node::place::{
    Place, command_json, create, members, places, read, servers, start_all, voters, wait_fenced,
    wait_for_problems, wait_in_sync, write,
};
use crate::node::process::binary;
use crate::node::{Node, eventually};

/// Voters that have the numbers 0 to 9 in topic `t`.
fn start(dir: &TempDir, ids: &[i32]) -> (Vec<Place>, String, Vec<Node>) {
    let all = places(dir.path(), ids);
    let quorum = voters(&all);
    let nodes = start_all(&all, &quorum);
    create(&all[0], "t", 1, ids.len() as i16);
    write(&all[0], "t", 0..10);
    wait_in_sync(&all[0], "t", ids.len());
    (all, quorum, nodes)
}

fn wipe(place: &Place) {
    std::fs::remove_dir_all(place.home.join("data")).expect("it was there");
}

/// Runs the command once, with an address at which no node listens. Returns its advice.
fn recover_without_a_client(survivor: &Place, lost: &Place, nodes: &str) -> String {
    let mut command = Command::new(binary());
    command.args(["cluster", "recover", "--lost-nodes", nodes, "--allow-data-loss"]);
    command.args(["-b", &lost.address(), "--data-dir"]).arg(survivor.home.join("data"));
    let output = command.output().expect("the binary runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).expect("text")
}

fn assert_whole(all: &[Place]) {
    let ids = BTreeSet::from_iter(all.iter().map(|place| place.id));
    eventually("all nodes vote", || (members(&all[0]).0 == ids).then_some(()));
    wait_in_sync(&all[0], "t", all.len());
    wait_for_problems(&all[0], &[]);
    assert_eq!(read(&all[all.len() - 1], "t"), (0..10).collect());
}

#[test]
fn a_node_that_is_installed_before_the_command_waits_and_then_regains_its_vote_and_replicas() {
    let dir = TempDir::new().expect("a directory");
    let (all, quorum, mut nodes) = start(&dir, &[1, 2, 3]);
    nodes.remove(2).kill();
    wipe(&all[2]);
    let waiting = all[2].waiting(&quorum, "cluster recover --lost-nodes 3");
    wait_fenced(&all[0], 3);
    let report = command_json(&all[0], &["cluster", "recover", "--lost-nodes", "3", "--yes"]);
    assert_eq!(report["electing"], 0);
    nodes.push(waiting.ready());
    assert_whole(&all);
    let alive = command_json(&all[2], &["cluster", "wait"]);
    assert_eq!(alive["alive"], 3);
}

#[test]
fn a_lost_majority_needs_no_client_and_the_voter_of_its_rebuild_can_be_lost_in_turn() {
    let dir = TempDir::new().expect("a directory");
    let (all, quorum, mut nodes) = start(&dir, &[1, 2, 3]);
    nodes.drain(1..).for_each(Node::kill);
    all[1..].iter().for_each(wipe);
    let waiting = Vec::from_iter(all[1..].iter().map(|it| it.waiting(&quorum, "another data")));
    recover_without_a_client(&all[0], &all[1], "2,3");
    nodes.extend(waiting.into_iter().map(|it| it.ready()));
    assert_whole(&all);

    nodes.remove(0).kill();
    wipe(&all[0]);
    wait_fenced(&all[1], 1);
    recover_without_a_client(&all[1], &all[0], "1");
    let problems = wait_for_problems(&all[1], &["too-few-voters", "too-few-replicas"]);
    assert!(problems[0]["next_step"].as_str().is_some_and(|it| it.contains("install node 1")));
    nodes.push(all[0].start(&quorum));
    assert_whole(&all);
}

#[test]
fn a_survivor_that_was_killed_before_its_first_checkpoint_rebuilds_the_quorum() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = format!("{}\nmillrace.checkpoint.interval.ms=3600000", voters(&all));
    let nodes = start_all(&all, &quorum);
    create(&all[0], "t", 1, 3);
    wait_in_sync(&all[0], "t", 3);
    nodes.into_iter().for_each(Node::kill);
    let (survivor, log) = Node::spawn_listening(all[0].command(&quorum, &[]));
    log.wait_for("waiting for a majority of the metadata voters");
    recover_without_a_client(&all[0], &all[1], "2,3");
    let _survivor = survivor.ready();
    wait_in_sync(&all[0], "t", 1);
}

#[test]
fn a_survivor_regains_the_vote_that_a_rebuild_has_taken() {
    let dir = TempDir::new().expect("a directory");
    let (all, quorum, mut nodes) = start(&dir, &[1, 2, 3, 4, 5]);
    nodes.drain(2..).for_each(Node::kill);
    all[2..].iter().for_each(wipe);
    recover_without_a_client(&all[1], &all[2], "3,4,5");
    nodes.extend(start_all(&all[2..], &quorum));
    assert_whole(&all);
}

#[test]
fn new_nodes_whose_lists_still_name_the_lost_voters_make_the_cluster_healthy() {
    let dir = TempDir::new().expect("a directory");
    let (mut all, _, mut nodes) = start(&dir, &[1, 2, 3]);
    nodes.drain(1..).for_each(Node::kill);
    recover_without_a_client(&all[0], &all[1], "2,3");
    all.extend(places(dir.path(), &[4, 5]));
    nodes.extend(start_all(&all[3..], &voters(&all)));
    all.drain(1..3);
    assert_whole(&all);
}

#[test]
fn the_command_names_the_address_that_finds_a_cluster_whose_listed_voters_are_all_lost() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let quorum = voters(&all[..3]);
    let mut nodes = start_all(&all, &quorum);
    create(&all[3], "t", 1, 4);
    write(&all[3], "t", 0..10);
    wait_in_sync(&all[3], "t", 4);
    nodes.drain(..3).for_each(Node::kill);
    all[..3].iter().for_each(wipe);
    let advice = recover_without_a_client(&all[3], &all[0], "1,2,3");
    let line = servers(&[&all[3]]);
    assert!(advice.contains(&line), "{advice}");
    let problems = wait_for_problems(&all[3], &["too-few-voters", "too-few-replicas"]);
    assert!(problems[0]["next_step"].as_str().is_some_and(|it| it.contains(&line)));
    nodes.extend(start_all(&all[..3], &format!("{quorum}\n{line}")));
    wait_in_sync(&all[0], "t", 4);
    wait_for_problems(&all[0], &[]);
    assert_eq!(read(&all[0], "t"), (0..10).collect());
}
