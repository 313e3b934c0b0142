//! What becomes of HTTP requests when a node stops.

use super::events::source::Source;
use super::http::{Http, NDJSON, gateway, stored, values};
use super::upload::Upload;
use crate::node::records::create;
use crate::node::{Node, eventually};

#[test]
fn accepted_requests_finish_on_every_port_and_later_ones_store_nothing() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.stop.timeout.ms=3600000"]);
    create(&node, "t", 1, &[]);
    let (http, port) = (gateway(&node, NDJSON), |name| Http::at(&node.http_url(name)));
    let uploads = [
        (Upload::begin(&http, "POST /topics/t/records"), "1"),
        (Upload::begin(&port("console"), "POST /api/topics"), r#"{"name":"u"}"#),
        (
            Upload::begin(&port("schema.registry.url"), "POST /subjects/s/versions"),
            r#"{"schema":"\"string\""}"#,
        ),
    ];
    let mut viewer = Source::open(&node, "");
    node.terminate();
    eventually("the drain", || (http.send("GET /ready", "").status == 503).then_some(()));
    let late = http.send("POST /topics/t/records", "2");
    assert!(late.status == 503 && late.head.contains("retry-after"), "{}", late.head);
    assert_eq!(viewer.expect("failure")["error_code"], 503);
    assert_eq!(uploads.map(|(upload, body)| upload.finish(body)), [200; 3]);
    assert!(node.wait().success());

    let node = Node::start(data.path(), 1, &[]);
    assert_eq!(values(&stored(node.client(), "t")), ["1"]);
}

#[test]
fn a_request_that_stalls_delays_a_stop_only_until_the_timeout() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &["millrace.stop.timeout.ms=200"]);
    let _stalled = Upload::begin(&gateway(&node, NDJSON), "POST /topics/t/records");
    assert!(node.stop().success());
    log.wait_for("HTTP requests outlast millrace.stop.timeout.ms");
}
