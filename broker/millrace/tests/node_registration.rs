//! Which data directory may use a node id, on real processes: unregistered nodes, superseded
//! directories, and nodes of another cluster.

use std::collections::BTreeSet;

use client::{Assigned, Client};
use protocol::ErrorCode;
use tempfile::TempDir;

use crate::node::place::{
    brokers, create, members, places, read, remove_voter, servers, start_all, unregister, voters,
    wait_fenced, write,
};
use crate::node::{Node, eventually};

#[test]
fn a_dead_node_can_be_unregistered_and_its_id_is_free_once_no_partition_uses_it() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "spread", 1, 3);
    write(&all[0], "spread", 0..10);
    assert_eq!(unregister(&all[0], 9).0, ErrorCode::BrokerIdNotRegistered.code());
    let (rejected, why) = unregister(&all[0], 3);
    assert_eq!(rejected, ErrorCode::InvalidRequest.code());
    assert!(why.contains("alive"), "{why}");
    nodes.remove(2).kill();
    wait_fenced(&all[0], 3);
    let (rejected, why) = unregister(&all[0], 3);
    assert_eq!(rejected, ErrorCode::InvalidRequest.code());
    assert!(why.contains("controllers"), "{why}");
    // Removing a dead voter does not need its consent.
    assert_eq!(remove_voter(&all[1], &all[2]), 0);
    assert_eq!(unregister(&all[1], 3), (0, String::new()));
    assert_eq!(brokers(&all[0]), [(1, false), (2, false)]);
    let left = (BTreeSet::from([1, 2]), BTreeSet::new());
    eventually("node 3 is no longer an observer", || (members(&all[0]) == left).then_some(()));
    // A new directory must not take over an id whose replicas it does not have.
    let again = places(dir.path(), &[3]);
    let three = again[0].waiting(&servers(&[&all[0], &all[1]]), "replicas of 1 partitions");
    assert_eq!(members(&all[0]), left);
    let mut client = Client::connect(&all[0].address()).expect("the node accepts");
    client.delete_topic("spread").expect("the topic is deleted");
    let three = three.ready();
    let whole = (BTreeSet::from([1, 2, 3]), BTreeSet::new());
    eventually("it takes the vacant vote", || (members(&all[0]) == whole).then_some(()));
    create(&all[1], "again", 2, 3);
    write(&all[1], "again", 0..10);
    // The id now belongs to the new directory, so the old one is rejected.
    let sentence = all[2].rejected(&quorum);
    assert!(sentence.contains("node.id=3"), "{sentence}");
    drop((nodes, three));
}

#[test]
fn a_superseded_directory_is_rejected_although_only_its_wal_has_its_registration() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let (founders, bootstrap) = (voters(&all[..2]), servers(&[&all[0], &all[1]]));
    let nodes = start_all(&all[..2], &founders);
    let no_checkpoint = ["--set", "millrace.checkpoint.interval.ms=3600000"];
    let settings = |quorum: &str| format!("{quorum}\nprocess.roles=broker");
    Node::run(all[2].command(&settings(&bootstrap), &no_checkpoint)).kill();
    wait_fenced(&all[0], 3);
    assert_eq!(unregister(&all[0], 3), (0, String::new()));
    let successor = places(dir.path(), &[3])[0].start(&settings(&bootstrap));
    for quorum in [bootstrap, founders] {
        let sentence = all[2].rejected(&settings(&quorum));
        assert!(sentence.contains("node.id=3 is used"), "{sentence}");
    }
    drop((nodes, successor));
}

#[test]
fn unregistering_a_reassignment_target_leaves_the_partition_with_its_records() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let mut nodes = start_all(&all, &voters(&all));
    create(&all[0], "t", 2, 1);
    let home = |client: &mut Client| {
        let described = client.describe_topic("t").expect("the topic is described");
        described.partitions[0].replicas.clone()
    };
    let mut client = Client::connect(&all[0].address()).expect("the node accepts");
    let before = home(&mut client);
    assert_ne!(before, [3], "the first node leads the first groups");
    write(&all[0], "t", 0..20);
    nodes.remove(2).kill();
    wait_fenced(&all[0], 3);
    assert_eq!(remove_voter(&all[1], &all[2]), 0);
    let to_the_dead = Assigned { topic: "t".to_owned(), partition: 0, replicas: vec![3] };
    client.reassign(&[to_the_dead]).expect("node 3 is still registered");
    assert_eq!(unregister(&all[0], 3), (0, String::new()));
    assert_eq!(client.reassignments().expect("reassignments are listed"), []);
    assert_eq!(home(&mut client), before);
    write(&all[0], "t", 20..30);
    assert_eq!(read(&all[0], "t"), (0..30).collect());
    drop(nodes);
}

#[test]
fn a_node_of_another_cluster_is_rejected_in_one_sentence_and_changes_nothing() {
    let dir = TempDir::new().expect("a directory");
    let here = places(dir.path(), &[1, 2, 3]);
    let there = places(dir.path(), &[7]);
    let _here = start_all(&here, &voters(&here));
    let foreign = there[0].start(&servers(&[&there[0]]));
    create(&there[0], "theirs", 1, 1);
    assert!(foreign.stop().success());
    let sentence = there[0].rejected(&voters(&here));
    assert!(sentence.contains("another cluster"), "{sentence}");
    let sentence = there[0].rejected(&servers(&[&here[0], &here[1]]));
    assert!(sentence.contains("another cluster"), "{sentence}");
    assert_eq!(brokers(&here[0]).len(), 3);
    let foreign = there[0].start(&servers(&[&there[0]]));
    let mut client = Client::connect(&there[0].address()).expect("the node accepts");
    let topics = client.topics().expect("topics are listed");
    assert!(topics.iter().any(|topic| topic.name == "theirs"));
    assert!(foreign.stop().success());
}
