//! Idle connections cost almost nothing, however many there are. A process with a low open file
//! limit divides it between connections and files, and logs that.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::skip;

use crate::node::records::{create, read_all, write};
use crate::node::{Node, eventually};
use client::Connection;

const CONNECTIONS: usize = 10_000;
/// The node's own memory; kernel socket memory is not counted.
const BYTES_EACH_MAX: u64 = 8 << 10;
const PLENTY: [&str; 3] = [
    "max.connections=20000",
    "max.connections.per.ip=20000",
    "max.connection.creation.rate=100000",
];

fn status(node: &Node, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.id()))
        .expect("the node is running");
    let line =
        status.lines().find_map(|line| line.strip_prefix(field)).expect("/proc has the field");
    line.trim().trim_end_matches(" kB").trim().parse().expect("a number")
}

/// Raises this process's open file limit to the hard limit and returns it.
fn descriptors() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("it is allowed");
    maximum.map_or(usize::MAX, |limit| limit as usize)
}

/// Sends ApiVersions version 0 and returns whether a response arrives.
fn responds(stream: &mut TcpStream) -> bool {
    let request = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];
    let mut head = [0; 10];
    stream.write_all(&request).is_ok() && stream.read_exact(&mut head).is_ok() && head[7] == 7
}

#[test]
fn ten_thousand_idle_connections_take_little_memory_and_are_served() {
    if descriptors() < CONNECTIONS + 3_000 {
        return skip(&format!("the limit of open files is too low for {CONNECTIONS} connections"));
    }
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &PLENTY);
    create(&node, "t", 1, &[]);
    write(&node, "t", 0, 10, 100);
    let before = status(&node, "VmRSS:");
    let open = || TcpStream::connect(&node.address).expect("the node accepts");
    let mut idle: Vec<TcpStream> = (0..CONNECTIONS).map(|_| open()).collect();
    // the last one is served, so all are accepted
    assert!(idle.iter_mut().step_by(500).all(responds) && responds(&mut idle[CONNECTIONS - 1]));
    let each = (status(&node, "VmRSS:").saturating_sub(before) << 10) / CONNECTIONS as u64;
    println!("{each} bytes of memory per idle connection");
    assert!(each < BYTES_EACH_MAX, "{each} bytes per connection");
    write(&node, "t", 10, 20, 100);
    assert_eq!(read_all(&node, "t").len(), 20);
    assert!(node.stop().success());
}

#[test]
fn a_low_open_file_limit_is_budgeted_and_logged() {
    let data = tempfile::tempdir().unwrap();
    let mut sh = Command::new("sh");
    sh.args(["-c", "ulimit -n 1024 && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_millrace")]);
    sh.args(["dev", "--port", "0", "--shards", "1", "--data"]).arg(data.path());
    let (node, log) = Node::run_listening(sh);
    log.wait_for("leaves room for 352 of max.connections=10000 connections");
    let mut held: Vec<_> = (0..1_024).map_while(|_| Connection::open(&node.address).ok()).collect();
    let rejected = held.len();
    assert!((344..=352).contains(&rejected), "{rejected}");
    log.wait_for("the limit of open files leaves room for 352 connections");
    held.truncate(304);
    eventually("there is room again", || Connection::open(&node.address).ok());
    // Files can be created and read while these connections are open.
    create(&node, "t", 20, &[]);
    write(&node, "t", 0, 2_000, 1_000);
    assert_eq!(read_all(&node, "t").len(), 2_000);
    assert!(node.stop().success());
}
