//! `millrace cluster clients` and `debug latency`, which ask each node.

use std::collections::BTreeSet;

use protocol::{ErrorCode, clients, latency};
use security::{Operation, Resource};
use serde_json::Value;

use super::commands::millrace;
use super::guarded::{GUEST, Guarded, Wire, allow};
use super::rules::metadata;
use crate::node::Node;
use crate::node::requests::known;

pub(super) fn list(node: &Node, options: &str) -> Value {
    let printed = millrace(node, &format!("cluster clients -o json {options}"), "").unwrap();
    serde_json::from_str(&printed).unwrap()
}

#[test]
fn the_list_needs_describe_and_shows_a_client_with_its_errors() {
    let mut site = Guarded::start(&[]);
    let mut guest = site.guest();
    guest.client_id = "red\x1b[31m";
    let denied = guest.call(2, &clients::request(0));
    assert_eq!(known(denied.error_code), ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(clients::page(&denied), None);
    let right = [allow(Operation::Describe, Resource::CLUSTER)];
    assert!(clients::page(&site.with(&right, || guest.call(2, &clients::request(0)))).is_some());
    let row = &list(&site.node, "--match 127.0.0.2")["clients"][0];
    assert_eq!([&row["user"], &row["client_id"]], ["ANONYMOUS", guest.client_id]);
    let table = millrace(&site.node, "cluster clients", "").unwrap();
    assert!(table.contains("CLUSTER_AUTHORIZATION_FAILED in DescribeCluster"), "{table}");
    assert!(!table.contains('\x1b'));
}

#[test]
fn the_flight_recorder_needs_describe() {
    let mut site = Guarded::start(&[]);
    let (mut guest, request) = (site.guest(), latency::Query::worst(1).request());
    let denied = guest.call(2, &request);
    assert_eq!(known(denied.error_code), ErrorCode::ClusterAuthorizationFailed);
    assert_eq!(latency::report(&denied), None);
    let right = [allow(Operation::Describe, Resource::CLUSTER)];
    assert!(latency::report(&site.with(&right, || guest.call(2, &request))).is_some());
}

#[test]
fn pages_list_each_connection_of_all_shards_once() {
    const COUNT: usize = clients::PAGE_CONNECTIONS + 20;
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    let mut wires: Vec<_> = (0..COUNT).map(|_| Wire::open(GUEST, &node.address)).collect();
    wires.iter_mut().for_each(|it| drop(it.call(12, &metadata("t"))));
    let first = list(&node, &format!("--match guest --limit {}", COUNT - 5));
    let rest = list(&node, &format!("--match guest --cursor {}", first["next"].as_str().unwrap()));
    let rows = [&first, &rest].map(|page| page["clients"].as_array().unwrap());
    assert_eq!((rows.map(Vec::len), &rest["next"]), ([COUNT - 5, 5], &Value::Null));
    let addresses = rows.into_iter().flatten().map(|row| row["address"].as_str());
    assert_eq!(BTreeSet::from_iter(addresses).len(), COUNT);
}
