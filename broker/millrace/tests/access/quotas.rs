//! Throttling. The limits are so low that a test uses them up however slowly it runs, and the
//! assertions are on the throttle times that responses report.

use protocol::ErrorCode;
use protocol::messages::{ApiVersionsRequest, ProduceRequest, ProduceResponse};
use security::QuotaEntity;

use super::guarded::{GUEST, Wire};
use super::rules::{create_topic, metadata, produce};
use crate::node::address::free_port;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, known};
use crate::node::segments::metric;
use crate::node::{Node, eventually};

/// Far longer than any test runs.
const HOUR_MS: i32 = 3_600_000;
/// Usage is forgotten after the window.
const LONG_WINDOW: &str = "quota.window.num=101";

fn start(settings: &[&str]) -> (Node, tempfile::TempDir) {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 2, settings);
    create(&node, "t", 1, &[]);
    (node, data)
}

fn set(node: &Node, entity: (&str, Option<&str>), key: &str, limit: Option<f64>) {
    let entity = QuotaEntity::from_components([entity]).expect("a valid entity");
    node.client().access().alter_quotas(&entity, &[(key, limit)]).expect("the quota is changed");
}

fn write(node: &Node, client_id: &'static str, bytes: usize) -> ProduceResponse {
    let mut wire = Wire::open(GUEST, &node.address);
    wire.client_id = client_id;
    let response = wire.call(BY_NAME_MAX, &produce("t", batch(bytes, None)));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response
}

#[test]
fn a_produce_quota_adds_up_over_the_connections_of_all_shards() {
    let http = format!("127.0.0.1:{}", free_port());
    let (node, _data) = start(&[LONG_WINDOW, &format!("millrace.metrics.listen={http}")]);
    set(&node, ("client-id", None), "producer_byte_rate", Some(1.0));
    // Sixteen connections land on one of two shards only once in 32,768 runs.
    let last = (0..16).map(|_| write(&node, "a", 3600).throttle_time_ms).max().unwrap();
    assert!(last > 16 * HOUR_MS, "{last}");
    assert!(write(&node, "b", 3600).throttle_time_ms < 2 * HOUR_MS);
    assert!(metric(&http, "api_throttle_seconds_total{api=\"Produce\"}") > 3600.0);
    eventually("muted connections", || {
        (metric(&http, "connection_mutes_total") >= 17.0).then_some(())
    });
    set(&node, ("client-id", Some("a")), "producer_byte_rate", Some(1e12));
    assert_eq!(write(&node, "a", 1).throttle_time_ms, 0);
}

#[test]
fn a_consumer_over_its_quota_gets_no_records_on_any_connection() {
    let (node, _data) = start(&[LONG_WINDOW]);
    (0..2).for_each(|_| drop(write(&node, "a", 3700)));
    let read = || Wire::open(GUEST, &node.address).call(BY_NAME_MAX, &fetch("t", 0..1));
    set(&node, ("user", Some("ANONYMOUS")), "consumer_byte_rate", Some(1.0));
    let first = read();
    let bytes = first.responses[0].partitions[0].records.as_ref().unwrap().len();
    assert!((3700..7400).contains(&bytes) && first.throttle_time_ms > HOUR_MS, "{first:?}");
    let second = read();
    assert!(second.responses.is_empty() && second.throttle_time_ms > 0, "{second:?}");
    set(&node, ("user", Some("ANONYMOUS")), "consumer_byte_rate", None);
    assert_eq!((read().responses.len(), read().throttle_time_ms), (1, 0));
}

#[test]
fn request_time_throttles_any_api_for_at_most_one_window() {
    let (node, _data) = start(&[]);
    set(&node, ("client-id", Some("guest")), "request_percentage", Some(1e-9));
    let throttle = || Wire::open(GUEST, &node.address).call(12, &metadata("t")).throttle_time_ms;
    assert_eq!([throttle(), throttle()], [0, 1000]);
}

#[test]
fn mutations_over_the_quota_are_rejected_in_new_versions_and_throttled_in_old_ones() {
    let (node, _data) = start(&[]);
    set(&node, ("user", None), "controller_mutation_rate", Some(0.0001));
    let create = |version, topic| {
        let response = Wire::open(GUEST, &node.address).call(version, &create_topic(topic, 2));
        (known(response.topics[0].error_code), response.throttle_time_ms > HOUR_MS)
    };
    assert_eq!(create(7, "a"), (ErrorCode::None, true));
    assert_eq!(create(7, "b"), (ErrorCode::ThrottlingQuotaExceeded, true));
    assert_eq!(create(5, "b"), (ErrorCode::None, true));
}

#[test]
fn connections_far_over_the_rate_of_their_address_are_closed() {
    let (node, _data) = start(&["quota.window.num=2"]);
    set(&node, ("ip", Some(GUEST)), "connection_creation_rate", Some(1.0));
    let is_served = |from| {
        let mut wire = Wire::open(from, &node.address);
        wire.send(0, &ApiVersionsRequest::default());
        wire.receive::<ApiVersionsRequest>(0).is_some()
    };
    assert!(is_served(GUEST));
    assert!((0..100).any(|_| !is_served(GUEST)));
    assert!((0..10).all(|_| is_served("127.0.0.3")));
}

#[test]
fn fetches_fit_the_quota_and_a_small_one_does_not_wait_for_the_debt_of_large_ones() {
    let (node, _data) = start(&["quota.window.size.seconds=4500"]);
    (0..3).for_each(|_| drop(write(&node, "a", 10_000)));
    set(&node, ("user", None), "consumer_byte_rate", Some(1.0));
    let read = || {
        let response = Wire::open(GUEST, &node.address).call(BY_NAME_MAX, &fetch("t", 0..1));
        let bytes = response.responses[0].partitions[0].records.as_ref().unwrap().len();
        (bytes / 10_000, response.throttle_time_ms / HOUR_MS)
    };
    assert_eq!([read(), read(), read(), read()], [(3, 0), (1, 0), (1, 1), (1, 4)]);
    write(&node, "a", 1);
    let mut live = fetch("t", 0..1);
    live.topics[0].partitions[0].fetch_offset = 3;
    let response = Wire::open(GUEST, &node.address).call(BY_NAME_MAX, &live);
    assert!(!response.responses[0].partitions[0].records.as_ref().unwrap().is_empty());
    assert!(response.throttle_time_ms < HOUR_MS, "{response:?}");
}

#[test]
fn a_changed_quota_ends_the_throttles_of_its_own_clients_at_once() {
    let (node, _data) = start(&[]);
    set(&node, ("client-id", None), "producer_byte_rate", Some(1.0));
    let request = produce("t", batch(3700, None));
    let [mut raised, _other] = ["raised", "other"].map(|client_id| {
        let mut wire = Wire::open(GUEST, &node.address);
        wire.client_id = client_id;
        assert!(wire.call(BY_NAME_MAX, &request).throttle_time_ms > HOUR_MS);
        wire.send(BY_NAME_MAX, &request);
        wire
    });
    set(&node, ("client-id", Some("raised")), "producer_byte_rate", Some(1000.0));
    assert_eq!(raised.receive::<ProduceRequest>(BY_NAME_MAX).unwrap().throttle_time_ms, 0);
    let other = &super::clients::list(&node, "--match other")["clients"][0];
    assert!(other["throttle_remaining_ms"].as_i64().unwrap() > 0, "{other}");
}
