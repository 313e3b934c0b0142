//! Requests that ask to skip their bad items, on each route.

use serde_json::{Value, json};

use super::consumers::fixture::start;
use super::http::{Http, NDJSON, gateway, stored, values};
use super::otlp::{logs, nested};
use crate::node::records::create;

const JSON: &str = "application/json";

/// Sends `text` in Latin-1, first without skipping.
#[track_caller]
fn skip(http: &Http, path: &str, text: impl ToString) -> Value {
    let body: Vec<u8> = text.to_string().chars().map(|it| it as u8).collect();
    assert_eq!(http.send_bytes(&format!("POST {path}"), &body).status, 400);
    let reply = http.send_bytes(&format!("POST {path}?invalid=skip"), &body);
    assert!(reply.status < 300, "{}", reply.json);
    reply.json
}

#[test]
fn good_lines_and_events_are_stored_and_the_others_are_reported() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[("max.message.bytes", "2000")]);
    let text = format!("{{}}\n\"café\"\n{{\"cut\":\n1\n404 not found\n\"{:2000}\"\n2", "");
    for media_type in [NDJSON, JSON] {
        let http = gateway(&node, media_type);
        let response = skip(&http, "/topics/t/records", &text);
        assert_eq!([&response["records"], &response["skipped"]], [3, 4]);
        assert!(response["errors"][0].as_str().unwrap().contains("2: the text is not UTF-8"));
        let response = skip(&http, "/topics/t/records", "bad\n".repeat(100));
        assert!(response["skipped"] == 100 && response["errors"].as_array().unwrap().len() == 20);
        assert_eq!(http.send("POST /topics/t/records?invalid=skip&partition=9", "1").status, 404);
        assert_eq!(http.send("POST /topics/t/records?invalid=drop", "1").status, 400);
    }
    assert_eq!(values(&stored(node.client(), "t")), ["{}", "1", "2"].repeat(2));
}

#[test]
fn each_record_of_the_rest_proxy_keeps_its_place_among_the_results() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[("max.message.bytes", "2000")]);
    let v2 = gateway(&node, "application/vnd.kafka.avro.v2+json");
    let records = json!([{"value": "é"}, {"value": "a"}, {"value": 1}, {"typo": "b"},
        {"value": "x".repeat(2000)}, {"value": "c"}]);
    let response =
        skip(&v2, "/topics/t", json!({"value_schema": "\"string\"", "records": records}));
    let offsets = response["offsets"].as_array().unwrap().iter().map(|it| it["offset"].as_i64());
    assert_eq!(offsets.collect::<Vec<_>>(), [None, Some(0), None, None, None, Some(1)]);
    let schema = br#"{"records":[{}],"value_schema":"{\"type\":\"string\",\"doc\":\""#;
    let reply =
        v2.send_bytes("POST /topics/t?invalid=skip", &[schema, &b"\xe9\\\"}\"}"[..]].concat());
    assert_eq!(reply.json["message"], "the text around the records is not UTF-8");

    let v3 = gateway(&node, JSON);
    let cluster = v3.call("GET /v3/clusters", "")["data"][0]["cluster_id"].take();
    let path = format!("/v3/clusters/{}/topics/t/records:batch", cluster.as_str().unwrap());
    let entry = |id, data| json!({"id": id, "value": {"type": "STRING", "data": data}});
    let response = skip(&v3, &path, json!({"entries": [entry("bad", "é"), entry("good", "d")]}));
    assert_eq!([&response["failures"][0]["id"], &response["successes"][0]["id"]], ["bad", "good"]);
    assert_eq!(stored(node.client(), "t").len(), 3);
}

#[test]
fn an_export_gets_a_partial_success_in_both_encodings() {
    let (_data, node) = start(&[]);
    let body = |text| json!({"body": {"stringValue": text}});
    let records = json!([body("é"), body("good"), {"traceId": "12"}, 7]);
    let request = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": records}]}]});
    let response = skip(&gateway(&node, JSON), "/v1/logs", request);
    assert_eq!(response["partialSuccess"]["rejectedLogRecords"], "3");

    let http = gateway(&node, "application/x-protobuf").with("Millrace-Invalid", "skip");
    let valid = logs(&["good".to_owned()]);
    let reply = http.send_bytes("POST /v1/logs", &[nested(&[1], b"\xff"), valid.clone()].concat());
    assert_eq!((reply.status, &reply.body[2..4]), (200, &b"\x08\x01"[..]));
    assert_eq!(http.send_bytes("POST /v1/logs", b"\xff").status, 400);
    let kept = stored(node.client(), "otlp_logs").into_iter().map(|it| it.value.unwrap());
    assert_eq!(kept.collect::<Vec<_>>(), [nested(&[1, 2, 2, 5, 1], b"good"), valid]);
}
