//! The warnings about shared pools.

use super::commands::millrace;
use super::guarded::{GUEST, Wire};
use super::rules::metadata;
use crate::node::address::free_port;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, produce, produce_request};
use crate::node::{Node, eventually};

fn health(node: &Node) -> String {
    millrace(node, "cluster health", "").expect("a warning leaves the cluster healthy")
}

pub fn wait_for_warning(node: &Node, text: &str) {
    eventually(text, || health(node).contains(text).then_some(()));
}

#[test]
fn a_client_that_fills_the_producer_states_leaves_room_for_another_on_its_topic() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.producer.ids.max=40"]);
    create(&node, "t", 1, &[("retention.ms", "-1")]);
    let mut large = node.connect();
    let admitted = (0..50).filter(|id| produce(&mut large, "t", [0], &batch(10, Some(*id))) == [0]);
    assert_eq!(admitted.count(), 40);
    let request = produce_request("t", [0], &batch(10, Some(200)));
    let response = Wire::open(GUEST, &node.address).call(BY_NAME_MAX, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn health_names_the_largest_holder_from_80_percent_until_there_is_room_again() {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "max.connections=50",
        "max.incremental.fetch.session.cache.slots=10",
        "millrace.node.partitions.max=10",
    ];
    let node = Node::start(data.path(), 2, &settings);
    create(&node, "t", 8, &[]);
    wait_for_warning(&node, r#"at 80% of their limit, and the largest holder is topic "t" (80%)"#);
    let mut wires: Vec<_> = (0..40).map(|_| Wire::open(GUEST, &node.address)).collect();
    wires.iter_mut().for_each(|it| drop(it.call(12, &metadata("t"))));
    wait_for_warning(&node, r#"holder is address "127.0.0.2""#);
    assert!(health(&node).contains(r#"holder is topic "t""#), "one pool hides another");
    for mut wire in wires.into_iter().take(8) {
        wire.client_id = "app\n7";
        wire.call(BY_NAME_MAX, &fetch("t", 0..1).with_session_epoch(0).with_max_wait_ms(0));
    }
    wait_for_warning(&node, r#"holder is user "ANONYMOUS" (80%), client id "app\n*" (80%)"#);
    eventually("the connections have room", || (!health(&node).contains(GUEST)).then_some(()));
}

#[test]
fn health_names_the_address_that_fills_an_http_port() {
    let (data, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
    let listen = format!("millrace.metrics.listen={address}");
    let node = Node::start(data.path(), 1, &[&listen, "millrace.memory.bytes=134217728"]);
    let open: Vec<_> = (0..28).map(|_| std::net::TcpStream::connect(&address).unwrap()).collect();
    wait_for_warning(&node, r#"holder is address "127.0.0.1" (87%)"#);
    drop(open);
    eventually("the port has room", || (!health(&node).contains("HTTP port")).then_some(()));
}

#[test]
fn the_operator_reaches_a_full_node_and_health_names_the_limit() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["max.connections=20"]);
    let _held: Vec<_> = (0..21).map(|_| Wire::open(GUEST, &node.address)).collect();
    wait_for_warning(&node, "new connections are rejected: the node has max.connections = 20");
}
