//! Health probes and the node's own output can neither crash nor hang it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use client::{Client, NewTopic};
use rustix::process::{Signal, kill_process};

use crate::node::address::own_host;
use crate::node::{Node, eventually};

fn signal(node: &Node, signal: Signal) {
    kill_process(node.pid(), signal).unwrap();
}

fn is_ready(address: &str) -> bool {
    let mut response = String::new();
    let probe = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response)
    });
    probe.is_ok() && response.contains(" 200 ")
}

#[test]
fn probes_that_give_up_on_a_paused_node_do_not_end_it() {
    let (data, http) = (tempfile::tempdir().unwrap(), format!("{}:9644", own_host()));
    let node = Node::start(data.path(), 1, &[&format!("millrace.metrics.listen={http}")]);
    signal(&node, Signal::STOP);
    for _ in 0..20 {
        // As HAProxy's checks do when they time out: send, then close with RST.
        let mut probe = TcpStream::connect(&http).unwrap();
        probe.write_all(b"GET /ready HTTP/1.0\r\n\r\n").unwrap();
        rustix::net::sockopt::set_socket_linger(&probe, Some(Duration::ZERO)).unwrap();
    }
    signal(&node, Signal::CONT);
    eventually("the node responds to a probe", || is_ready(&http).then_some(()));
    assert!(node.stop().success());
}

/// Starts a node that logs everything to `output`, uses it, and stops it.
fn serves_and_stops_with_output(output: impl Fn() -> Stdio) {
    let (data, host) = (tempfile::tempdir().unwrap(), own_host());
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(["dev", "--shards", "1", "--data"]).arg(data.path());
    for key in ["listeners", "advertised.listeners"] {
        command.args(["--set", &format!("{key}=PLAINTEXT://{host}:9092")]);
    }
    command.args(["--set", &format!("millrace.metrics.listen={host}:9644")]);
    command.args(["--set", "millrace.log.level=trace"]).stdout(output()).stderr(output());
    let node = Node::unobserved(command, format!("{host}:9092"));
    eventually("the node is ready", || is_ready(&format!("{host}:9644")).then_some(()));
    let mut client = Client::connect(&node.address).unwrap();
    client.create_topic(&NewTopic { name: "t".to_owned(), ..NewTopic::default() }).unwrap();
    assert!(node.stop().success());
}

#[test]
fn a_node_whose_output_is_a_closed_pipe_serves() {
    serves_and_stops_with_output(|| std::io::pipe().unwrap().1.into());
}

#[test]
fn a_node_whose_output_is_on_a_full_disk_serves() {
    serves_and_stops_with_output(|| std::fs::File::create("/dev/full").unwrap().into());
}

#[test]
fn a_node_whose_output_is_never_read_serves() {
    let (_reader, writer) = std::io::pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    let capacity = rustix::pipe::fcntl_getpipe_size(&filler).unwrap();
    filler.write_all(&vec![b'\n'; capacity]).unwrap();
    serves_and_stops_with_output(|| writer.try_clone().unwrap().into());
}
