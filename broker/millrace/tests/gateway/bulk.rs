//! Newline-delimited and plain JSON.

use record::Codec;
use serde_json::json;

use super::http::{NDJSON, gateway, gzip, stored, values};
use crate::node::Node;
use crate::node::records::create;
use crate::node::segments::{fetch_batches, headers};

#[test]
fn lines_are_stored_unchanged_and_in_order_and_survive_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 3, &[("max.message.bytes", "10000")]);
    let http = gateway(&node, NDJSON);
    let line = |number| format!(r#"{{"z": 1.10, "n":{number}000000000000000000001}}"#);
    let lines: Vec<String> = (1..=2000).map(line).collect();
    let body = gzip(format!("\u{feff}{}\r\n\r\n", lines.join("\r\n")).as_bytes());
    let reply = http.with("Content-Encoding", "gzip").send_bytes("POST /topics/t/records", &body);
    assert_eq!((reply.status, &reply.json["records"]), (200, &json!(2000)), "{}", reply.json);
    let batches = reply.json["offsets"].as_array().unwrap();
    assert_eq!(batches[1]["offset"], batches[0]["records"]);

    node.kill();
    let node = Node::start(data.path(), 2, &[]);
    let records = stored(node.client(), "t");
    assert_eq!(values(&records), lines);
    assert!(records.iter().all(|it| batches[0]["partition"] == it.partition && it.key.is_none()));
}

#[test]
fn a_key_picks_the_partition_as_in_kafka_and_requests_without_one_take_turns() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["num.partitions=5"]);
    let http = gateway(&node, NDJSON);
    let body: String = (0..50).map(|it| format!("{{\"order\":{{\"id\":{it}}}}}\n")).collect();
    http.call("POST /topics/keyed/records?key=order.id", body);
    let records = stored(node.client(), "keyed");
    assert_eq!(records.len(), 50);
    for it in &records {
        assert_eq!(it.partition, record::partition_of_key(it.key.as_ref().unwrap(), 5));
    }
    for _ in 0..5 {
        http.call("POST /topics/plain/records", "1");
    }
    http.call("POST /topics/plain/records?partition=4", "2");
    let partitions: Vec<_> = stored(node.client(), "plain").iter().map(|it| it.partition).collect();
    assert_eq!(partitions, [0, 1, 2, 3, 4, 4]);
}

#[test]
fn a_body_with_one_bad_line_stores_nothing_and_creates_no_topic() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.memory.bytes=268435456"]);
    create(&node, "t", 2, &[("max.message.bytes", "10000")]);
    create(&node, "compacted", 1, &[("cleanup.policy", "compact")]);
    let (http, good) = (gateway(&node, NDJSON), "{\"k\":1}\n".repeat(5000));
    for (target, last, code, words) in [
        ("t/records", "{\"k\":", 400, "line 5001"),
        ("new/records", "{} {}", 400, "line 5001"),
        ("t/records", &format!("\"{}\"", "x".repeat(10_000)), 413, "max.message.bytes"),
        ("t/records", &"1\n".repeat(250_000), 413, "250000 records"),
        ("t/records", &" ".repeat(3 << 20), 413, "exceeds the limit"),
        ("t/records?key=k", "{}", 400, "line 5001"),
        ("t/records?kye=k", "", 400, "kye"),
        ("t/records?partition=2", "", 40402, "has 2"),
        ("compacted/records", "", 400, "no key"),
        ("a%20b/records", "", 40002, "valid topic name"),
    ] {
        let reply = http.send(&format!("POST /topics/{target}"), format!("{good}{last}"));
        assert_eq!(reply.json["error_code"], code, "{target}: {}", reply.json);
        assert!(reply.json["message"].as_str().unwrap().contains(words), "{}", reply.json);
    }
    let (zipped, whole) = (http.with("Content-Encoding", "gzip"), gzip(good.as_bytes()));
    for (body, status) in [(&whole[..whole.len() - 4], 400), (&gzip(&vec![b' '; 3 << 20]), 413)] {
        assert_eq!(zipped.send_bytes("POST /topics/t/records", body).status, status);
    }
    for (name, value) in [("Content-Encoding", "br"), ("Content-Type", "text/plain")] {
        assert_eq!(http.with(name, value).send("POST /topics/t/records", &good).status, 415);
    }
    assert_eq!(stored(node.client(), "t"), []);
    assert!(node.client().describe_topic("new").is_err());
}

#[test]
fn a_missing_topic_is_not_found_unless_it_can_be_created_and_a_recreated_one_starts_afresh() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["auto.create.topics.enable=false"]);
    let http = gateway(&node, NDJSON);
    for value in ["1", "2"] {
        assert_eq!(http.send("POST /topics/t/records", value).json["error_code"], 40401);
        create(&node, "t", 1, &[]);
        http.call("POST /topics/t/records", value);
        assert_eq!(values(&stored(node.client(), "t")), [value]);
        node.client().delete_topic("t").unwrap();
    }
}

#[test]
fn a_sender_that_writes_topics_in_turn_uses_all_partitions_of_each() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["num.partitions=2"]);
    let http = gateway(&node, NDJSON);
    for target in ["a/records", "b/records", "b/records?partition=1", "b/records?key=k"].repeat(2) {
        http.call(&format!("POST /topics/{target}"), json!({ "k": target.contains('?') }));
    }
    for topic in ["a", "b"] {
        let keyless = stored(node.client(), topic).into_iter();
        let keyless = keyless.filter(|it| it.value.as_deref() == Some(br#"{"k":false}"#));
        assert_eq!(keyless.map(|it| it.partition).collect::<Vec<_>>(), [0, 1], "{topic}");
    }
}

#[test]
fn plain_json_is_one_record_per_event_and_a_line_stays_one_record() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let http = gateway(&node, "application/json; charset=utf-8");
    let events = [r#"{"n": 1.10}"#, "{\n \"n\": \"}{\"\n}", r#"{"n":3,"a":[1,2]}"#];
    let [a, b, c] = events;
    let bodies = [format!("[{a}, {b},{c}]"), events.concat(), format!("[{a}]\n[]{b}\r\n{c}\n")];
    for (topic, body) in ["array", "joined", "mixed"].into_iter().zip(bodies) {
        http.call(&format!("POST /topics/{topic}/records?key=n"), body);
        let records = stored(node.client(), topic);
        assert_eq!(
            (values(&records), records[1].key.as_deref()),
            (events.into(), Some(&b"}{"[..]))
        );
    }
    for body in [format!("[{a},{b}"), format!("{a},{b}"), format!("[{a},{{}}]")] {
        assert_eq!(http.send("POST /topics/array/records?key=n", body).status, 400);
    }
    gateway(&node, NDJSON).call("POST /topics/array/records", "[1,2]");
    assert_eq!(values(&stored(node.client(), "array"))[3..], ["[1,2]"]);
}

#[test]
fn a_compressed_body_is_stored_in_gzip_unless_the_topic_has_a_codec() {
    let lines = "{\"level\":\"info\"}\n".repeat(1000);
    let mut zstd = Vec::new();
    record::Compressor::default().compress(Codec::Zstd, lines.as_bytes(), &mut zstd).unwrap();
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    for (of_topic, coding, body, expected) in [
        ("producer", "gzip", gzip(lines.as_bytes()), Codec::Gzip),
        ("producer", "zstd", zstd, Codec::Gzip),
        ("producer", "identity", lines.clone().into(), Codec::None),
        ("uncompressed", "gzip", gzip(lines.as_bytes()), Codec::None),
        ("lz4", "gzip", gzip(lines.as_bytes()), Codec::Lz4),
    ] {
        create(&node, "t", 1, &[("compression.type", of_topic)]);
        let http = gateway(&node, NDJSON).with("Content-Encoding", coding);
        assert_eq!(http.send_bytes("POST /topics/t/records", &body).status, 200, "{coding}");
        let batches = headers(&fetch_batches(&mut node.connect(), 0).unwrap());
        assert_eq!(batches[0].attributes.codec().unwrap(), expected, "{of_topic} {coding}");
        assert_eq!(values(&stored(node.client(), "t")), lines.lines().collect::<Vec<_>>());
        node.client().delete_topic("t").unwrap();
    }
}
