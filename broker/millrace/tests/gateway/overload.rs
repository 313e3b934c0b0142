//! What clients are told when memory or disk space is short.

use serde_json::json;

use super::http::{NDJSON, gateway, padded, stored};
use super::upload::Upload;
use crate::node::Node;
use crate::node::records::create;

const SMALL_BUDGET: &str = "millrace.memory.bytes=268435456";
const V2_JSON: &str = "application/vnd.kafka.json.v2+json";

#[test]
fn stored_records_are_reported_as_stored_while_another_client_does_not_read_its_response() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[SMALL_BUDGET]);
    let body = |count: usize| json!({ "records": vec![json!({}); count] }).to_string();
    let large = body(240_000);
    let http = gateway(&node, V2_JSON).with("Content-Length", &large.len().to_string());
    let (_unread, status) = http.first_status("POST /topics/u", &large);
    assert_eq!(status, 200);
    gateway(&node, V2_JSON).call("POST /topics/t", body(500));
    assert_eq!(stored(node.client(), "t").len(), 500);
}

#[test]
fn a_full_disk_gets_503_because_nothing_is_stored() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.disk.reserve.bytes=999999999999999"]);
    create(&node, "t", 1, &[]);
    let reply = gateway(&node, NDJSON).send("POST /topics/t/records", "1");
    assert!(reply.status == 503 && reply.head.contains("retry-after: "), "{}", reply.json);
    assert_eq!(stored(node.client(), "t"), []);
}

#[test]
fn uploads_without_a_length_take_only_the_memory_of_what_has_arrived() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[SMALL_BUDGET]);
    create(&node, "t", 1, &[]);
    let http = gateway(&node, NDJSON);
    let mut uploads = [(); 40].map(|()| Upload::begin(&http, "POST /topics/t/records"));
    uploads.iter_mut().for_each(|upload| upload.send(padded("1\n", 100_000)));
    http.call("POST /topics/t/records", padded("2", 100_000));
    assert_eq!(uploads.map(|upload| upload.finish("3")), [200; 40]);
}

#[test]
fn requests_that_together_need_more_than_the_budget_all_end_and_only_successes_are_stored() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[SMALL_BUDGET]);
    create(&node, "t", 1, &[]);
    let (http, body) = (gateway(&node, NDJSON), (padded("\"", 500_000) + "\"\n").repeat(4));
    let statuses: Vec<u16> = std::thread::scope(|scope| {
        let send = |_| scope.spawn(|| http.send("POST /topics/t/records", &body).status);
        let senders: Vec<_> = (0..20).map(send).collect();
        senders.into_iter().map(|sender| sender.join().unwrap()).collect()
    });
    let successes = statuses.iter().filter(|it| **it == 200).count();
    assert!(
        successes > 0 && statuses.iter().all(|it| [200, 429, 503].contains(it)),
        "{statuses:?}"
    );
    assert_eq!(stored(node.client(), "t").len(), 4 * successes);
}
