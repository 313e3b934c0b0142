//! Partitions that have lost most of their replicas: `millrace cluster recover`, and Kafka's
//! unclean election.

use std::collections::BTreeSet;
use std::process::{Command, Output};

use client::{Assigned, Client, Recovery};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{ElectLeadersRequest, TopicName};
use protocol::{ErrorCode, StrBytes};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::place::{
    Place, brokers, command_json, connect, create, members, places, read, sentence, servers,
    start_all, unregister, voters, wait_fenced, wait_for_problems, wait_in_sync, write,
};
use crate::node::{Node, eventually};

/// Five nodes, of which the first `voter_count` are metadata voters.
struct Site {
    nodes: Vec<Node>,
    all: Vec<Place>,
    quorum: String,
    _dir: TempDir,
}

impl Site {
    fn start(voter_count: usize) -> Site {
        let dir = TempDir::new().expect("a directory");
        let all = places(dir.path(), &[1, 2, 3, 4, 5]);
        let quorum = voters(&all[..voter_count]);
        let nodes = start_all(&all, &quorum);
        eventually("five live nodes", || {
            (brokers(&all[0]).iter().filter(|(_, fenced)| !fenced).count() == 5).then_some(())
        });
        Site { nodes, all, quorum, _dir: dir }
    }

    /// Creates a topic with one partition on these nodes, and writes the numbers 0 to 9 to it.
    fn create_on(&self, topic: &str, replicas: &[i32]) {
        create(&self.all[0], topic, 1, replicas.len() as i16);
        let wanted = Assigned { topic: topic.into(), partition: 0, replicas: replicas.to_vec() };
        self.client().reassign(&[wanted]).expect("the reassignment is accepted");
        eventually("the partition is in place", || {
            (self.replicas(topic) == replicas).then_some(())
        });
        write(&self.all[0], topic, 0..10);
        wait_in_sync(&self.all[0], topic, replicas.len());
    }

    fn client(&self) -> Client {
        Client::connect(&self.all[0].address()).expect("the node accepts")
    }

    fn replicas(&self, topic: &str) -> Vec<i32> {
        self.client().describe_topic(topic).expect("it exists").partitions.remove(0).replicas
    }

    fn kill_4_and_5(&mut self) {
        self.nodes.drain(3..).for_each(Node::kill);
        [4, 5].into_iter().for_each(|id| wait_fenced(&self.all[0], id));
    }

    fn pause_4_and_5(&mut self) -> Vec<Node> {
        let paused = self.nodes.split_off(3);
        paused.iter().for_each(Node::pause);
        [4, 5].into_iter().for_each(|id| wait_fenced(&self.all[0], id));
        paused
    }

    fn recover(&self, nodes: &str, more: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.args(["cluster", "recover", "--lost-nodes", nodes, "-b", &self.all[0].address()]);
        command.args(more).output().expect("the binary runs")
    }

    fn plan(&self) -> Value {
        command_json(&self.all[1], &["cluster", "recover", "--lost-nodes", "4,5", "--dry-run"])
    }

    fn elect_uncleanly(&self, topic: &'static str) -> ErrorCode {
        let topic = TopicPartitions::default()
            .with_topic(TopicName(StrBytes::from_static_str(topic)))
            .with_partitions(vec![0]);
        let request = ElectLeadersRequest::default()
            .with_election_type(1)
            .with_timeout_ms(30_000)
            .with_topic_partitions(Some(vec![topic]));
        let response = connect(&self.all[1]).call(&request).expect("a response");
        let code = response.replica_election_results[0].partition_result[0].error_code;
        ErrorCode::from_code(code).expect("a known code")
    }
}

fn succeeds(output: &Output) {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn partitions_continue_from_their_survivors_and_the_lost_voters_never_return() {
    let mut site = Site::start(5);
    site.create_on("stranded", &[4, 5, 1]);
    site.create_on("degraded", &[4, 2, 3]);
    let message = sentence(site.recover("4,5", &["--allow-data-loss"]));
    assert!(message.contains("node 4 is alive"), "{message}");
    assert_eq!(members(&site.all[0]).0.len(), 5);
    site.kill_4_and_5();
    let message = sentence(site.recover("4,7", &["--allow-data-loss"]));
    assert!(message.contains("node 7 has never been part"), "{message}");

    let expected = json!([{
        "topic": "stranded", "partition": 0, "replicas": [4, 5, 1], "outcome": "continues",
        "node": 1, "end_offset": 10, "high_watermark": 10, "was_in_sync": true,
        "has_corruption": false,
    }]);
    assert_eq!(site.plan()["partitions"], expected);
    let unconfirmed = site.recover("4,5", &["--yes"]);
    let shown = String::from_utf8_lossy(&unconfirmed.stdout).into_owned();
    assert!(shown.contains("any records from offset 10 on"), "{shown}");
    assert!(sentence(unconfirmed).contains("--allow-data-loss"));
    assert_eq!(site.plan()["partitions"], expected, "nothing has changed");

    succeeds(&site.recover("4,5", &["--allow-data-loss"]));
    assert_eq!(members(&site.all[0]).0, BTreeSet::from([1, 2, 3]));
    for topic in ["stranded", "degraded"] {
        assert_eq!(BTreeSet::from_iter(site.replicas(topic)), BTreeSet::from([1, 2, 3]));
        write(&site.all[2], topic, 10..12);
        assert_eq!(read(&site.all[2], topic), (0..12).collect());
    }
    succeeds(&site.recover("4,5", &["--allow-data-loss"]));
    let message = site.all[3].rejected(&site.quorum);
    assert!(message.contains("expelled"), "{message}");
    wait_for_problems(&site.all[0], &["too-few-voters"]);
    command_json(&site.all[0], &["cluster", "remove", "4"]);
    wait_for_problems(&site.all[0], &[]);
}

#[test]
fn a_lost_metadata_majority_is_rebuilt_only_through_a_data_directory_and_keeps_every_survivor() {
    let mut site = Site::start(3);
    site.create_on("stranded", &[2, 3, 4]);
    site.create_on("serving", &[4, 5, 2]);
    let message = sentence(site.recover("2,3", &["--allow-data-loss"]));
    assert!(message.contains("node 2 is alive"), "{message}");
    let paused = Vec::from_iter(site.nodes.drain(1..3));
    paused.iter().for_each(Node::pause);

    let request = Recovery { lost_nodes: vec![2, 3], executes: true, recreates_empty: false };
    let (code, _) = site.client().recover(&request).expect("a response").expect("a report");
    assert_eq!(code, ErrorCode::NotController.code());
    let of_lost_node = site.all[1].home.join("data").display().to_string();
    let rejected = site.recover("2,3", &["--allow-data-loss", "--data-dir", &of_lost_node]);
    assert!(sentence(rejected).contains("needs write access"));
    assert!(sentence(site.recover("2,3", &[])).contains("--allow-data-loss"));

    succeeds(&site.recover("2,3", &["--allow-data-loss"]));
    assert_exit_when_resumed(paused);
    for topic in ["stranded", "serving"] {
        assert_eq!(BTreeSet::from_iter(site.replicas(topic)), BTreeSet::from([1, 4, 5]));
        assert_eq!(read(&site.all[4], topic), (0..10).collect());
    }
}

#[test]
fn survivors_that_have_restarted_without_any_voter_are_recovered_once_all_of_them_run() {
    let mut site = Site::start(3);
    site.create_on("t", &[1, 2, 5]);
    site.nodes.drain(..).for_each(Node::kill);
    // The command uses the first place.
    site.all.rotate_left(3);
    let dir = site.all[0].home.join("data").display().to_string();
    let recover = || site.recover("1,2,3", &["--allow-data-loss", "--data-dir", &dir]);
    let (first, log) = Node::spawn_listening(site.all[0].command(&site.quorum, &[]));
    log.wait_for("waiting for a majority");
    let message = String::from_utf8_lossy(&recover().stderr).into_owned();
    assert!(message.contains("node 5 does not respond"), "{message}");
    let second = site.all[1].spawn(&site.quorum);
    eventually("the recovery", || recover().status.success().then_some(()));
    let _nodes = [first.ready(), second.ready()];
    assert_eq!(read(&site.all[0], "t"), (0..10).collect());
}

#[test]
fn a_survivor_in_maintenance_becomes_the_last_voter_of_a_rebuilt_quorum() {
    let mut site = Site::start(3);
    command_json(&site.all[0], &["cluster", "maintenance", "enable", "4"]);
    site.nodes.drain(1..3).for_each(Node::kill);
    succeeds(&site.recover("2,3", &["--allow-data-loss"]));
    assert_eq!(members(&site.all[0]).0, BTreeSet::from([1, 4, 5]));
}

#[test]
fn no_node_is_given_up_with_the_data_directory_of_another_cluster() {
    let (mut site, other) = (Site::start(3), TempDir::new().expect("a directory"));
    let _node = Node::start(other.path(), 1, &[]);
    site.kill_4_and_5();
    let dir = other.path().display().to_string();
    let message = sentence(site.recover("4,5", &["--allow-data-loss", "--data-dir", &dir]));
    assert!(message.contains("another cluster"), "{message}");
    assert_eq!(brokers(&site.all[0]).len(), 5);
}

#[test]
fn without_a_terminal_even_a_plan_that_loses_nothing_is_only_printed() {
    let mut site = Site::start(3);
    site.create_on("degraded", &[4, 2, 3]);
    site.kill_4_and_5();
    let unconfirmed = site.recover("4,5", &[]);
    assert!(String::from_utf8_lossy(&unconfirmed.stdout).contains("this plan loses no records"));
    assert!(sentence(unconfirmed).ends_with("to accept this plan, repeat with --yes"));
    assert_eq!(site.recover("4,5", &["-o", "json"]).status.code(), Some(1));
    assert_eq!(brokers(&site.all[0]).len(), 5);
    succeeds(&site.recover("4,5", &["--yes"]));
    assert_eq!(BTreeSet::from_iter(site.replicas("degraded")), BTreeSet::from([1, 2, 3]));
}

#[test]
fn a_partition_without_a_survivor_begins_again_only_on_request() {
    let mut site = Site::start(3);
    site.create_on("gone", &[4, 5]);
    site.kill_4_and_5();
    assert_eq!(site.elect_uncleanly("gone"), ErrorCode::EligibleLeadersNotAvailable);
    let message = sentence(site.recover("4,5", &["--allow-data-loss"]));
    assert!(message.contains("1 partition(s) stay offline"), "{message}");
    assert_eq!(site.plan()["partitions"][0]["outcome"], "lost");

    succeeds(&site.recover("4,5", &["--allow-data-loss", "--recreate-empty"]));
    assert_eq!(site.replicas("gone").len(), 2);
    write(&site.all[0], "gone", 20..22);
    assert_eq!(read(&site.all[0], "gone"), (20..22).collect());
    wait_for_problems(&site.all[0], &[]);
}

#[test]
fn an_unclean_election_takes_one_partition_and_its_neighbour_waits_for_the_nodes() {
    let mut site = Site::start(3);
    site.create_on("elected", &[4, 5, 1]);
    site.create_on("neighbour", &[4, 5, 1]);
    assert_eq!(site.elect_uncleanly("elected"), ErrorCode::ElectionNotNeeded);
    site.kill_4_and_5();
    assert_eq!(site.elect_uncleanly("elected"), ErrorCode::None);
    write(&site.all[0], "elected", 10..20);
    assert_eq!(site.replicas("neighbour"), [4, 5, 1]);

    let returned = [3, 4].map(|index| site.all[index].start(&site.quorum));
    write(&site.all[3], "neighbour", 10..12);
    assert_eq!(read(&site.all[3], "neighbour"), (0..12).collect());
    wait_in_sync(&site.all[0], "elected", 3);
    assert_eq!(read(&site.all[4], "elected"), (0..20).collect());
    drop(returned);
}

#[test]
fn a_returning_node_keeps_the_records_in_its_wal_that_an_election_went_on_without() {
    let mut site = Site::start(3);
    site.create_on("elected", &[4, 5, 3]);
    let no_flush = ["--set", "millrace.checkpoint.interval.ms=3600000"];
    assert!(site.nodes.remove(3).stop().success());
    site.nodes.insert(3, Node::run(site.all[3].command(&site.quorum, &no_flush)));
    wait_in_sync(&site.all[0], "elected", 3);
    site.nodes.remove(2).kill();
    write(&site.all[0], "elected", 10..20);
    site.nodes.drain(2..).for_each(Node::kill);
    site.nodes.push(site.all[2].start(&site.quorum));
    [4, 5].into_iter().for_each(|id| wait_fenced(&site.all[1], id));
    eventually("the election", || {
        (site.elect_uncleanly("elected") == ErrorCode::None).then_some(())
    });
    assert_eq!(read(&site.all[0], "elected"), (0..10).collect());

    site.nodes.push(site.all[3].start(&site.quorum));
    let strays = std::fs::read_dir(site.all[3].home.join("data")).expect("its directory");
    let holds_the_rest = |stray: std::fs::DirEntry| {
        stray.file_name().to_string_lossy().ends_with("-stray")
            && stray.path().join("00000000000000000010.log").exists()
    };
    assert!(strays.flatten().any(holds_the_rest));
}

fn assert_exit_when_resumed(paused: Vec<Node>) {
    paused.iter().for_each(Node::resume);
    for node in paused {
        assert_eq!(node.wait().code(), Some(1));
    }
}

#[test]
fn hung_nodes_that_were_expelled_exit_when_they_resume_even_if_their_id_is_used_again() {
    let mut site = Site::start(3);
    site.create_on("stranded", &[4, 5, 1]);
    let paused = site.pause_4_and_5();
    succeeds(&site.recover("4,5", &["--allow-data-loss"]));
    let dir = TempDir::new().expect("a directory");
    let mut successor = places(dir.path(), &[5])[0].start(&site.quorum);
    assert_exit_when_resumed(paused);
    assert!(successor.is_alive());
    assert_eq!(read(&site.all[0], "stranded"), (0..10).collect());
}

#[test]
fn hung_nodes_that_were_removed_exit_when_they_resume_and_keep_their_records() {
    let mut site = Site::start(3);
    site.create_on("kept", &[4]);
    let paused = site.pause_4_and_5();
    assert_eq!([4, 5].map(|id| unregister(&site.all[0], id).0), [0, 0]);
    let dir = TempDir::new().expect("a directory");
    let mut successor = places(dir.path(), &[5])[0].start(&site.quorum);
    assert_exit_when_resumed(paused);
    let mut returned = site.all[3].start(&site.quorum);
    assert_eq!(read(&site.all[3], "kept"), (0..10).collect());
    assert!(returned.is_alive() && successor.is_alive());
}

#[test]
fn a_hung_majority_exits_when_it_resumes_after_one_node_has_continued_alone() {
    let dir = TempDir::new().expect("a directory");
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = voters(&all);
    let mut nodes = start_all(&all, &quorum);
    create(&all[0], "t", 1, 3);
    wait_in_sync(&all[0], "t", 3);
    assert!(nodes.remove(0).stop().success());
    nodes.iter().for_each(Node::pause);
    // At a new address, the survivor has to seek the contact.
    let moved = places(dir.path(), &[1]);
    std::fs::rename(&all[0].home, &moved[0].home).expect("the directory is moved");
    succeeds(&moved[0].recover(&voters(&moved), &["--yes-lose-data"]));
    let mut survivor = moved[0].start(&voters(&moved));
    assert_exit_when_resumed(nodes);
    assert!(survivor.is_alive());
}

#[test]
fn a_removed_node_that_is_recovered_alone_stops_no_member() {
    let mut site = Site::start(3);
    site.create_on("t", &[1, 2, 3]);
    site.kill_4_and_5();
    assert_eq!(unregister(&site.all[0], 4).0, 0);
    for member in &site.all[..3] {
        eventually("the removal is known", || (brokers(member).len() == 4).then_some(()));
    }
    let alone = voters(&site.all[3..4]);
    succeeds(&site.all[3].recover(&alone, &["--yes-lose-data"]));
    let mut recovered = site.all[3].start(&alone);
    create(&site.all[3], "own", 1, 1);
    write(&site.all[0], "t", 10..12);
    assert!(recovered.is_alive() && site.nodes.iter_mut().all(Node::is_alive));

    // Nor does it fail the start of a member that still lists it as a bootstrap server.
    site.nodes.drain(..).for_each(Node::kill);
    let stale = site.all[0].command(&servers(&[&site.all[3], &site.all[1]]), &[]);
    let (first, log) = Node::spawn_listening(stale);
    log.wait_for("waiting for a majority");
    let _others = start_all(&site.all[1..3], &site.quorum);
    let _first = first.ready();
    assert_eq!(read(&site.all[0], "t"), (0..12).collect());
}

#[test]
fn a_node_starts_while_one_drive_has_a_readable_list_of_given_up_nodes() {
    let dir = TempDir::new().expect("a directory");
    let (all, drives) = (places(dir.path(), &[1]), ["a", "b"].map(|it| dir.path().join(it)));
    let dirs = format!("log.dirs={},{}", drives[0].display(), drives[1].display());
    let command = || all[0].command(&voters(&all), &["--set", &dirs]);
    assert!(Node::run(command()).stop().success());
    let files = drives.map(|drive| drive.join(".millrace/given-up"));
    std::fs::write(&files[0], [0xff]).unwrap();
    let failed = command().stderr(std::process::Stdio::piped()).output().expect("the binary runs");
    assert!(String::from_utf8_lossy(&failed.stderr).contains("given-up"));
    assert!(!failed.status.success());
    std::fs::write(&files[1], [0]).unwrap();
    assert!(Node::run(command()).stop().success());
}
