//! What an operator sees of the configuration: warnings, providers, and advice that works.

use std::path::Path;
use std::process::Command;

use client::Connection;
use protocol::ErrorCode;

use crate::config_extremes::commit_offset;
use crate::node::address::free_port;
use crate::node::place::{self, connect, places, sentence, servers};
use crate::node::process::rejected;
use crate::node::records::{create, read_all, write};
use crate::node::requests::{BROKER, alter, alter_broker, alter_topic};
use crate::node::{Node, eventually};

fn millrace(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(arguments);
    command
}

/// Starts in `dir` with a file of a single node and these further lines.
fn start(dir: &Path, lines: &[u8]) -> Command {
    let base = b"node.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nmillrace.shards=1\nlog.dirs=data\n";
    std::fs::write(dir.join("server.properties"), [base, lines].concat()).expect("a file");
    let mut command = millrace(&["start", "--config", "server.properties"]);
    command.current_dir(dir);
    command
}

fn dev(dir: &Path, arguments: &[&str]) -> Command {
    let mut command = millrace(&["dev", "--shards", "1", "--data"]);
    command.arg(dir).args(arguments);
    command
}

#[test]
fn a_vendors_file_starts_with_warnings_unless_the_start_is_strict() {
    let dir = tempfile::tempdir().unwrap();
    let lines = b"# Gr\xf6\xdfe\r\nconfluent.balancer.enable=true\r\nnum.partition=3\r\n";
    let (node, log) = Node::run_listening(start(dir.path(), lines));
    log.wait_for(
        r#""confluent.balancer.enable", "num.partition" (did you mean "num.partitions"?)"#,
    );
    log.wait_for("is in a temporary directory");
    drop(node);
    let mut strict = start(dir.path(), lines);
    strict.arg("--strict");
    assert!(sentence(rejected(strict)).starts_with("2 lines are wrong"));
}

#[test]
fn providers_read_the_environment_and_files_and_keep_secrets_out_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("site.properties"), "partitions=3\nsecret=hunter2\n").unwrap();
    let lines = b"log.dirs=${env:DATA}\nnum.partitions=${file:site.properties:partitions}\n\
                  ssl.keystore.location=${file:site.properties:secret}\nmillrace.log.level=debug\n";
    let command = || {
        let mut command = start(dir.path(), lines);
        command.env("DATA", "resolved");
        command
    };
    // A release without providers has left its data under the placeholder's name.
    let node = Node::run(start(dir.path(), b""));
    create(&node, "old", 1, &[]);
    write(&node, "old", 0, 3, 10);
    assert!(node.stop().success());
    let literal = dir.path().join("${env:DATA}");
    std::fs::rename(dir.path().join("data"), &literal).unwrap();
    assert!(sentence(rejected(command())).contains("move it to resolved"));
    std::fs::rename(literal, dir.path().join("resolved")).unwrap();

    let (node, log) = Node::run_listening(command());
    assert_eq!(read_all(&node, "old").len(), 3);
    write(&node, "new", 0, 1, 10);
    assert_eq!(node.client().describe_topic("new").unwrap().partitions.len(), 3);
    log.wait_for("ssl.keystore.location has no effect");
    assert!(!log.so_far().contains("hunter2"));
}

#[test]
fn settings_without_effect_are_accepted_and_logged() {
    let dir = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(dir.path(), 1, &["background.threads=3"]);
    log.wait_for("background.threads has no effect");
    assert!(!log.so_far().contains("transaction.state"), "the user did not set those");
    let relogin = "sasl.kerberos.min.time.before.relogin";
    assert_eq!(alter_broker(&node, "1", relogin, "58000"), ErrorCode::None);
    log.wait_for(&format!("dynamic broker config {relogin} has no effect"));
    create(&node, "t", 1, &[("flush.messages", "1"), ("preallocate", "false")]);
    log.wait_for("flush.messages has no effect");
    alter_topic(&node, "t", "unclean.leader.election.enable", Some("true"));
    log.wait_for("unclean.leader.election.enable has no effect");
    assert!(!log.so_far().contains("preallocate has"), "its default is honored");
}

#[test]
fn a_connection_limit_applies_to_a_host_name() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1, &[]);
    let mut held = node.connect();
    let altered =
        alter(&mut held, BROKER, "", "max.connections.per.ip.overrides", Some("localhost:1"));
    assert_eq!(altered, ErrorCode::None);
    eventually("a second connection is closed", || Connection::open(&node.address).err());
}

#[test]
fn the_offsets_topic_gets_its_replicas_when_enough_nodes_have_joined() {
    const OFFSETS: &str = "__consumer_offsets";
    let dir = tempfile::tempdir().unwrap();
    let all = places(dir.path(), &[1, 2, 3]);
    let quorum = format!("{}\noffsets.topic.replication.factor=3", servers(&[&all[0]]));
    let (first, log) = Node::run_listening(all[0].command(&quorum, &[]));
    place::create(&all[0], "t", 1, 1);
    assert_eq!(commit_offset(&mut connect(&all[0]), 7), ErrorCode::None);
    log.wait_for("has fewer replicas than offsets.topic.replication.factor=3");

    let _others = place::start_all(&all[1..], &quorum);
    place::wait_in_sync(&all[0], OFFSETS, 3);
    let described =
        eventually("the group has a coordinator", || first.client().describe_group("g").ok());
    assert_eq!(described.offsets[0].committed, Some(7));
}

#[test]
fn the_advice_of_the_command_line_leads_to_a_node_that_serves() {
    let dir = tempfile::tempdir().unwrap();
    let advice = |arguments: &[&str]| sentence(rejected(dev(dir.path(), arguments)));
    let starts =
        |arguments: &[&str]| assert!(Node::run(dev(dir.path(), arguments)).stop().success());

    let message = advice(&["--port", "0", "--set", "millrace.log.level=loud"]);
    assert!(message.ends_with("try `info`"), "{message}");
    let message = advice(&["--port", "0", "--set", "millrace.metrics.listen=9644"]);
    let (_, example) = message.split_once("write it as ").expect(&message);
    let metrics = format!("millrace.metrics.listen={}", example.replace(":9644", ":0"));
    starts(&["--port", "0", "--set", "millrace.log.level=info", "--set", &metrics]);

    assert!(advice(&["-n", "2", "--port", "0"]).ends_with("choose one with --port"));
    let port = free_port().to_string();
    assert!(advice(&["-n", "2", "--port", &port]).contains("start it without --nodes"));
    starts(&["--port", "0"]);

    let running = Node::run(dev(dir.path(), &["--port", "0"]));
    assert!(advice(&["--port", "0"]).contains("stop it or choose another directory"));
    assert!(running.stop().success());
    starts(&["--port", "0"]);
}

#[test]
fn the_directory_of_a_development_cluster_names_the_option_that_resumes_it() {
    let dir = tempfile::tempdir().unwrap();
    let port = free_port().to_string();
    assert!(Node::run(dev(dir.path(), &["-n", "2", "--port", &port])).stop().success());
    let message = sentence(rejected(dev(dir.path(), &["--port", "0"])));
    let (_, rest) = message.split_once("restart it with ").expect(&message);
    let option = rest.split(',').next().expect("an option").split(' ');
    let arguments: Vec<&str> = option.chain(["--port", &port]).collect();
    assert!(Node::run(dev(dir.path(), &arguments)).stop().success());
}

#[test]
fn the_systemd_unit_neither_hides_nor_write_protects_data_directories() {
    let unit = include_str!("../../../deploy/millrace.service");
    let directive =
        |name: &str| unit.lines().rev().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    // DynamicUser implies PrivateTmp and ProtectSystem=strict.
    for name in ["PrivateTmp", "DynamicUser", "ProtectHome"] {
        assert_eq!(directive(name), None, "{name}");
    }
    assert_eq!(directive("ProtectSystem"), Some("full"));
}
