//! What the clients of a socket are told about the nodes, and how they are served.

use std::process::Command;

use client::{Client, Connection};
use protocol::messages::{FindCoordinatorRequest, MetadataRequest};

use super::site::Site;
use crate::node::address::free_port;
use crate::node::place::{self, places, voters};
use crate::node::process::binary;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, produce, text};
use crate::node::segments::metric;
use crate::node::{Node, eventually, numbers};

fn brokers(connection: &mut Connection) -> Vec<String> {
    let response = connection.call(&MetadataRequest::default().with_topics(None)).unwrap();
    response.brokers.iter().map(|it| format!("{}:{}", it.host, it.port)).collect()
}

#[test]
fn each_listener_advertises_the_node_at_its_own_address() {
    let site = Site::new();
    let (node, path) = (site.start(""), site.socket.to_str().unwrap());
    assert_eq!(brokers(&mut site.connect()), [format!("{path}:0")]);
    assert_eq!(brokers(&mut node.connect()), [node.address.as_str()]);
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    let found = eventually("a coordinator", || {
        site.connect().call(&find).unwrap().coordinators.pop().filter(|it| it.error_code == 0)
    });
    assert_eq!((found.host.as_str(), found.port), (path, 0));
}

#[test]
fn a_node_with_nothing_but_a_socket_serves_the_command_line() {
    let site = Site::new();
    let node = site.start(&format!("listeners=LOCAL://{}", site.socket.display()));
    assert_eq!(node.address, site.address);
    let run = |args: &[&str]| {
        let output = Command::new(binary()).args(args).args(["-b", &site.address]).output();
        let output = output.unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run(&["topic", "create", "t"]);
    numbers::write_number(&site.address, "t", 7);
    assert_eq!(numbers::read_numbers(&site.address, "t"), [(7, 1)].into());
    run(&["cluster", "health"]);
}

#[test]
fn a_connection_follows_its_traffic_with_its_principal_on_every_backend() {
    let backends: &[&str] = if cfg!(feature = "glommio") { &["auto"] } else { &["auto", "epoll"] };
    for backend in backends {
        let (site, http) = (Site::new(), format!("127.0.0.1:{}", free_port()));
        let lines = format!(
            "millrace.io.backend={backend}\nmillrace.metrics.listen={http}\n{}\nsuper.users=Local:{}",
            super::users::AUTHORIZER,
            site.uid
        );
        let mut node = site.start(&lines);
        node.address.clone_from(&site.address);
        create(&node, "t", 2, &[]);
        let (mut connection, large) = (site.connect(), batch(900_000, None));
        for partition in [0, 1] {
            eventually("the connection is on the partition's shard", || {
                let before = metric(&http, "cross_shard_requests_total");
                for _ in 0..20 {
                    assert_eq!(produce(&mut connection, "t", [partition], &batch(9, None)), [0]);
                }
                (metric(&http, "cross_shard_requests_total") == before).then_some(())
            });
        }
        assert!(metric(&http, "connection_moves_total") > 0.0);
        assert_eq!(produce(&mut connection, "t", [0], &large), [0]);
        let fetched = connection.call_up_to(&fetch("t", 0..1), BY_NAME_MAX).unwrap();
        let records = fetched.responses[0].partitions[0].records.as_ref().unwrap();
        assert!(records.ends_with(&large[100..]));
    }
}

#[test]
fn connections_to_the_socket_count_as_those_of_the_loopback_address() {
    let site = Site::new();
    let node = site.start("max.connections.per.ip=2");
    let (first, _second) = (site.connect(), node.connect());
    assert!(Connection::open(&site.address).is_err());
    drop(first);
    eventually("a connection is admitted again", || Connection::open(&site.address).ok());
}

#[test]
fn the_clients_of_a_socket_reach_the_other_nodes_over_the_network() {
    let site = Site::new();
    let places = places(site.dir.path(), &[1, 2]);
    let quorum = voters(&places);
    let file = std::fs::read_to_string(places[0].file(&quorum)).unwrap();
    let listeners = file.lines().find(|line| line.starts_with("listeners=")).unwrap();
    let listeners = format!("{listeners},LOCAL://{}", site.socket.display());
    let first = Node::spawn(places[0].command(&quorum, &["--set", &listeners]));
    let _nodes = (places[1].start(&quorum), first.ready());
    let local = [format!("{}:0", site.socket.display()), places[1].address()];
    eventually("both nodes", || (brokers(&mut site.connect()) == local).then_some(()));
    for place in &places {
        let remote = [places[0].address(), places[1].address()];
        eventually("both nodes", || (brokers(&mut place::connect(place)) == remote).then_some(()));
    }
    place::create(&places[0], "t", 4, 1);
    let mut client = Client::connect(&site.address).unwrap();
    let addresses: Vec<_> = client.live_nodes().unwrap().into_iter().map(|it| it.address).collect();
    assert_eq!(addresses, [site.address.clone(), places[1].address()]);
    (0..20).for_each(|number| _ = numbers::write_number(&site.address, "t", number));
    assert_eq!(place::read(&places[1], "t"), (0..20).collect());
}
