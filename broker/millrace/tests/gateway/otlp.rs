//! OTLP over HTTP. `tools/compat` tests it with a real SDK and the collector.

use serde_json::json;
use tempfile::TempDir;

use super::http::{gateway, gzip, stored};
use crate::node::Node;
use crate::node::console::Reply;
use crate::node::records::create;

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

fn start() -> (TempDir, Node) {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    (data, node)
}

/// `content` inside embedded messages with these field numbers, the outermost first.
pub fn nested(path: &[u8], content: &[u8]) -> Vec<u8> {
    path.iter().rev().fold(content.to_vec(), |inner, number| {
        let (mut field, mut length) = (vec![(number << 3) | 2], inner.len());
        while length >= 0x80 {
            field.push(length as u8 | 0x80);
            length >>= 7;
        }
        field.push(length as u8);
        [field, inner].concat()
    })
}

/// A request of one resource and one scope, with a log record for each of these bodies.
pub fn logs(bodies: &[String]) -> Vec<u8> {
    let records: Vec<u8> = bodies.iter().flat_map(|it| nested(&[2, 5, 1], it.as_bytes())).collect();
    nested(&[1], &[nested(&[1, 1, 1], b"service.name"), nested(&[2], &records)].concat())
}

fn requests(node: &Node, topic: &str) -> Vec<Vec<u8>> {
    stored(node.client(), topic).into_iter().map(|it| it.value.unwrap()).collect()
}

/// The message of a binary `google.rpc.Status`.
#[track_caller]
fn status_message(reply: &Reply) -> &str {
    assert!(reply.head.contains(PROTOBUF), "{}", reply.head);
    let message = &reply.body[2 + usize::from(reply.body[1] >= 0x80)..];
    assert_eq!(reply.body, nested(&[2], message));
    std::str::from_utf8(message).unwrap()
}

#[test]
fn each_signal_is_stored_unchanged_in_the_topic_that_the_collector_reads() {
    let (_data, node) = start();
    let http = gateway(&node, PROTOBUF).with("Content-Encoding", "gzip");
    // No item has a field 4 of its own, except the span's parent id.
    let request = [nested(&[1, 2, 2, 4], b"8 bytes."), nested(&[15], b"unknown")].concat();
    for (signal, topic) in
        [("logs", "otlp_logs"), ("metrics", "otlp_metrics"), ("traces", "otlp_spans")]
    {
        let reply = http.send_bytes(&format!("POST /v1/{signal}"), &gzip(&request));
        assert_eq!((reply.status, reply.body.len()), (200, 0), "{signal}");
        assert!(reply.head.contains(PROTOBUF), "{}", reply.head);
        assert_eq!(requests(&node, topic), std::slice::from_ref(&request));
    }
}

#[test]
fn json_is_stored_as_protobuf_in_the_topic_that_the_header_of_its_signal_names() {
    let (_data, node) = start();
    let http = gateway(&node, "Application/JSON; charset=utf-8")
        .with("Millrace-Logs-Topic", "desk-logs")
        .with("Millrace-Traces-Topic", "desk-spans");
    let span = r#"{"spanId":"0102030405060708","kind":2,"endTimeUnixNano":"258"}"#;
    let request = format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#);
    assert_eq!(http.call("POST /v1/traces", request), json!({}));
    let span = [0x12, 8, 1, 2, 3, 4, 5, 6, 7, 8, 0x30, 2, 0x41, 2, 1, 0, 0, 0, 0, 0, 0];
    assert_eq!(requests(&node, "desk-spans"), [nested(&[1, 2, 2], &span)]);
}

#[test]
fn a_request_beyond_the_message_size_is_split_and_loses_only_the_items_that_exceed_it() {
    let (_data, node) = start();
    create(&node, "otlp_logs", 3, &[("max.message.bytes", "2000")]);
    let http = gateway(&node, PROTOBUF);
    let mut bodies: Vec<String> = (0..10).map(|index| format!("{index:500}")).collect();
    assert_eq!(http.send_bytes("POST /v1/logs", &logs(&bodies)).status, 200);
    let expected: Vec<_> = bodies.chunks(3).map(logs).collect();
    assert_eq!(requests(&node, "otlp_logs"), expected);

    let oversized = ["a".repeat(2000)];
    let reply = http.send_bytes("POST /v1/logs", &logs(&oversized));
    assert_eq!(reply.status, 413);
    let message = status_message(&reply);
    assert!(message.contains("LogRecord of 2006 bytes does not fit"));
    assert_eq!(requests(&node, "otlp_logs"), expected);

    create(&node, "partial", 1, &[("max.message.bytes", "2000")]);
    bodies.splice(4..4, [oversized.clone(), oversized].concat());
    let reply =
        http.with("millrace-logs-topic", "partial").send_bytes("POST /v1/logs", &logs(&bodies));
    let partial = [&b"\x08\x02"[..], &nested(&[2], message.as_bytes())].concat();
    assert_eq!((reply.status, reply.body), (200, nested(&[1], &partial)));
    assert_eq!(requests(&node, "partial"), expected);
}

#[test]
fn json_may_name_its_enums_and_gets_its_partial_success_in_json() {
    let (_data, node) = start();
    create(&node, "otlp_spans", 1, &[("max.message.bytes", "2000")]);
    let spans = json!([
        { "kind": "SPAN_KIND_CONSUMER", "status": { "code": "STATUS_CODE_ERROR" } },
        { "name": "x".repeat(2000) },
    ]);
    let request = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] });
    let response = gateway(&node, JSON).call("POST /v1/traces", request);
    assert_eq!(response["partialSuccess"]["rejectedSpans"], "1");
    assert_eq!(requests(&node, "otlp_spans"), [nested(&[1, 2, 2], b"\x30\x05\x7a\x02\x18\x02")]);
}

#[test]
fn empty_and_malformed_requests_store_nothing_and_errors_have_the_encoding_of_the_request() {
    let (_data, node) = start();
    create(&node, "otlp_logs", 1, &[]);
    let (binary, text) = (gateway(&node, PROTOBUF), gateway(&node, JSON));
    assert_eq!(binary.send_bytes("POST /v1/logs", b"").status, 200);
    assert_eq!(binary.send_bytes("POST /v1/logs", &logs(&[])).status, 200);
    assert_eq!(text.call("POST /v1/logs", "{}"), json!({}));

    let valid = logs(&["first".to_owned()]);
    let short_id = [valid.clone(), nested(&[1, 2, 2, 9], b"short")].concat();
    let reply = binary.send_bytes("POST /v1/logs", &short_id);
    let expected = "LogRecord.traceId has 5 bytes instead of 16";
    assert_eq!((reply.status, status_message(&reply)), (400, expected));
    let reply = text.send("POST /v1/logs", r#"{"resourceLogs":[{"#);
    assert_eq!(reply.status, 400);
    assert!(reply.json["message"].as_str().unwrap().starts_with("invalid OTLP/JSON"));

    for (request, status, words) in [
        ("POST /v1/profiles", 404, "no such route"),
        ("PUT /v1/logs", 405, "method"),
        ("POST /v1/logs?topic=other", 400, "millrace-logs-topic"),
    ] {
        let reply = binary.send_bytes(request, &valid);
        assert_eq!(reply.status, status, "{request}");
        assert!(status_message(&reply).contains(words), "{request}");
    }
    assert_eq!(gateway(&node, "text/plain").send_bytes("POST /v1/logs", &valid).status, 415);
    for topic in ["", "not a name", "__consumer_offsets"] {
        let reply = binary.with("millrace-logs-topic", topic).send_bytes("POST /v1/logs", &valid);
        assert_eq!(reply.status, 400, "{topic}: {}", status_message(&reply));
    }
    assert!(requests(&node, "otlp_logs").is_empty());
}
