//! A quorum or topic that tolerates fewer failures than intended is reported, and restored.

use std::collections::BTreeSet;

use serde_json::json;

use crate::node::Node;
use crate::node::place::{
    Place, add_voter, command_json, create, members, places, read, remove_voter, servers,
    start_all, voters, wait_fenced, wait_for_problems, wait_in_sync, write,
};

fn remove(asked: &Place, node: &str) {
    assert!(command_json(asked, &["cluster", "remove", node])["removed"].is_number());
}

#[test]
fn replacing_a_dead_voter_as_the_manual_says_ends_with_three_voters() {
    replace_a_dead_voter("");
}

#[test]
fn a_dead_voter_is_replaced_while_the_format_version_is_held_back() {
    replace_a_dead_voter("\nmillrace.format.auto.finalize=false");
}

fn replace_a_dead_voter(settings: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let quorum = voters(&all[..3]) + settings;
    let mut nodes = start_all(&all[..3], &quorum);
    create(&all[0], "t", 2, 3);
    nodes.remove(2).kill();
    nodes.push(all[3].start(&quorum));
    wait_fenced(&all[0], 3);
    remove(&all[0], "3");
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 4]));
    wait_for_problems(&all[3], &[]);
    nodes.remove(1).kill();
    wait_fenced(&all[0], 2);
}

#[test]
fn a_dynamic_quorum_that_lost_a_voter_is_unhealthy_until_another_takes_its_place() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3, 4]);
    let join = servers(&[&all[0]]);
    let mut nodes: Vec<Node> = all[..3].iter().map(|place| place.start(&join)).collect();
    wait_for_problems(&all[0], &[]);
    assert_eq!([1, 2].map(|index| add_voter(&all[0], &all[index])), [0, 0]);
    assert_eq!(remove_voter(&all[0], &all[2]), 0);
    for asked in &all[..3] {
        let problems = wait_for_problems(asked, &["too-few-voters"]);
        assert!(problems[0]["message"].as_str().is_some_and(|it| it.contains("2 of 3 voters")));
    }
    nodes.remove(2).kill();
    wait_fenced(&all[0], 3);
    remove(&all[0], "3");
    wait_for_problems(&all[0], &["too-few-voters"]);
    nodes.push(all[3].start(&join));
    wait_for_problems(&all[0], &[]);
    assert_eq!(members(&all[0]).0, BTreeSet::from([1, 2, 4]));
}

#[test]
fn topics_regain_their_replication_factor_after_a_recovery_unless_the_operator_lowers_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let old = places(dir.path(), &[1, 2, 3]);
    let nodes = start_all(&old, &voters(&old));
    let left = &old[0];
    create(left, "t", 2, 3);
    create(left, "lowered", 1, 3);
    write(left, "t", 0..20);
    wait_in_sync(left, "t", 3);
    assert_eq!(read(left, "t"), (0..20).collect());
    nodes.into_iter().rev().for_each(|node| assert!(node.stop().success()));
    let join = servers(&[left]);
    let report = left.recover(&join, &["--yes-lose-data"]).stdout;
    assert!(String::from_utf8_lossy(&report).contains("regain their replication factors"));

    let survivor = left.start(&join);
    let problems = wait_for_problems(left, &["too-few-replicas"]);
    assert_eq!(problems[0]["affected"], json!(["lowered-0", "t-0", "t-1"]));
    command_json(left, &["topic", "alter", "lowered", "--replication", "1"]);
    // The intent is stored, so it outlasts a restart.
    survivor.kill();
    let _survivor = left.start(&join);
    let problems = wait_for_problems(left, &["too-few-replicas"]);
    assert_eq!(problems[0]["affected"], json!(["t-0", "t-1"]));

    let new = places(dir.path(), &[4, 5]);
    let _joined = start_all(&new, &join);
    wait_for_problems(&new[0], &[]);
    wait_in_sync(left, "t", 3);
    wait_in_sync(left, "lowered", 1);
    assert_eq!(read(&new[1], "t"), (0..20).collect());
}
