//! Where a node listens, what it advertises, and what it logs about clients that it cannot serve.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use bytes::BytesMut;
use client::Connection;
use protocol::RequestHeader;
use protocol::messages::MetadataRequest;

use crate::node::address::{free_port, own_host};
use crate::node::requests::text;
use crate::node::{Node, namespace};

/// A node with client, peer and metrics listeners on `host`, and their ports.
fn start_on(host: &str, advertised: &str) -> (Node, [u16; 3], tempfile::TempDir) {
    let home = tempfile::tempdir().unwrap();
    let ports @ [clients, peers, metrics] = [free_port(), free_port(), free_port()];
    let file = home.path().join("server.properties");
    let text = format!(
        "node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://{host}:{clients},CONTROLLER://{host}:{peers}\n\
         advertised.listeners=PLAINTEXT://{advertised}:{clients}\n\
         controller.quorum.bootstrap.servers=localhost:{peers}\n\
         millrace.metrics.listen={host}:{metrics}\nmillrace.shards=2\n\
         millrace.log.level=error\nlog.dirs={}\n",
        home.path().join("data").display()
    );
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(["start", "--standalone", "--config"]).arg(file);
    (Node::run(command), ports, home)
}

/// Whether all three listeners of a node on `host` accept IPv4, and whether they accept IPv6.
fn families(host: &str) -> (bool, bool) {
    let (_node, ports, _home) = start_on(host, "localhost");
    let accepts = |ip: &str| {
        let accepted = ports.map(|port| TcpStream::connect((ip, port)).is_ok());
        assert_eq!(accepted, [accepted[0]; 3], "{ip} on {host}");
        accepted[0]
    };
    (accepts("127.0.0.1"), accepts("::1"))
}

fn has_ipv6() -> bool {
    std::net::TcpListener::bind("[::1]:0").is_ok()
}

#[test]
fn every_wildcard_accepts_both_families_and_an_ipv4_literal_only_its_own() {
    for wildcard in ["", "0.0.0.0", "[::]"] {
        assert_eq!(families(wildcard), (true, has_ipv6()), "{wildcard}");
    }
    assert_eq!(families("127.0.0.1"), (true, false));
}

#[test]
fn an_ipv6_literal_accepts_only_ipv6() {
    if !has_ipv6() {
        return testkit::skip("this host has no IPv6");
    }
    assert_eq!(families("[::1]"), (false, true));
}

#[test]
fn localhost_binds_ipv4_where_the_hosts_file_has_both_loopback_addresses() {
    let script = "printf '::1 localhost\\n127.0.0.1 localhost\\n' > \"$1/hosts\" && \
                  mount --bind \"$1/hosts\" /etc/hosts";
    namespace::with(&[namespace::AS_ROOT, namespace::AS_ANYBODY], script, |_| {
        assert_eq!(families("localhost"), (true, false));
    });
}

#[test]
fn an_empty_advertised_host_is_the_host_name_with_its_domain() {
    let script = "hostname kafka-0 && \
                  printf '127.0.0.1 localhost\\n127.0.0.2 kafka-0.test kafka-0\\n' > \"$1/hosts\" && \
                  mount --bind \"$1/hosts\" /etc/hosts";
    let ways = [namespace::AS_ROOT, namespace::AS_ANYBODY].map(|way| [way, &["--uts"]].concat());
    namespace::with(&[&ways[0], &ways[1]], script, |_| {
        let (_node, [port, ..], _home) = start_on("", "");
        let mut connection = Connection::open(&format!("127.0.0.1:{port}")).unwrap();
        let broker = &connection.call(&MetadataRequest::default()).unwrap().brokers[0];
        assert_eq!((broker.host.as_str(), broker.port), ("kafka-0.test", i32::from(port)));
    });
}

#[test]
fn an_address_of_another_host_is_rejected_with_advice() {
    let data = tempfile::tempdir().unwrap();
    let error = Node::startup_error(data.path(), 1, &["listeners=PLAINTEXT://203.0.113.1:9092"]);
    assert!(
        error.contains("203.0.113.1:9092") && error.contains("advertised.listeners"),
        "{error}"
    );
}

#[test]
fn of_two_nodes_started_at_the_same_moment_on_one_port_exactly_one_serves() {
    let dir = tempfile::tempdir().unwrap();
    let address = format!("{}:9092", own_host());
    let spawn = |data: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.args(["dev", "--shards", "2", "--data"]).arg(dir.path().join(data));
        command.args(["--set", &format!("listeners=PLAINTEXT://{address}")]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let mut nodes = [spawn("a"), spawn("b")];
    let is_ready = nodes.each_mut().map(|node| {
        let mut lines = BufReader::new(node.stdout.take().unwrap()).lines();
        lines.next().is_some_and(|line| line.unwrap().contains("is ready"))
    });
    let logs = nodes.map(|mut node| {
        node.kill().unwrap();
        String::from_utf8(node.wait_with_output().unwrap().stderr).unwrap()
    });
    assert_ne!(is_ready[0], is_ready[1], "{logs:?}");
    let error = &logs[usize::from(is_ready[0])];
    assert!(error.contains(&address) && error.contains("in use"), "{error}");
}

#[test]
fn an_unsupported_request_is_logged_once_with_client_id_api_and_version() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 2, &[]);
    let send = |client_id: &str, api_key: i16, api_version: i16| {
        let mut frame = BytesMut::new();
        let client_id = Some(text(client_id));
        RequestHeader { api_key, api_version, correlation_id: 1, client_id }.encode(&mut frame);
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(&[&(frame.len() as u32).to_be_bytes(), &frame[..]].concat()).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the connection is closed");
    };
    (0..20).for_each(|_| send("telegraf", 1, 3));
    send("two\nlines", 999, 0);
    log.wait_for("API 999 v0");
    let log = log.so_far();
    let lines: Vec<&str> =
        log.lines().filter(|line| line.contains("unsupported request")).collect();
    assert_eq!(lines.len(), 2, "{log}");
    for part in ["WARN", "client_id=\"telegraf\"", "Fetch v3", "versions 4 to"] {
        assert!(lines[0].contains(part), "{log}");
    }
    assert!(lines[1].contains(r#"client_id="two\nlines""#), "{log}");
}
