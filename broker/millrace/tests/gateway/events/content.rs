//! Which records a stream shows, and how.

use client::{Codec, NewRecord};
use serde_json::json;

use super::source::Source;
use crate::gateway::consumers::fixture::{V2, framed, start, write};
use crate::gateway::http::gateway;
use crate::node::Node;
use crate::node::records::create;
use crate::node::requests::produce;
use crate::transaction_outcomes::{UNVERIFIED, begin, end};

#[test]
fn a_record_has_all_its_parts_and_says_how_each_is_written() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let mut client = node.client();
    let mut writer = client.writer("t", None, Codec::None).unwrap();
    let (key, value) = (Some(b"12".to_vec()), Some(br#"{"a":1}"#.to_vec()));
    let headers = vec![("h\n".to_owned(), vec![0xff])];
    writer.write(&NewRecord { key, value, headers, timestamp_ms: 5 }).unwrap();
    writer.flush().unwrap();
    let first = |query| Source::open(&node, query).records(1).remove(0);
    let expected = json!({
        "partition": 0, "offset": 0, "timestamp": 5,
        "key": "12", "key_format": "text", "value": { "a": 1 }, "value_format": "json",
        "headers": [{ "key": "h\n", "value": "/w==", "value_format": "base64" }],
    });
    assert_eq!(first("from=beginning"), expected);
    assert_eq!(first("from=beginning&format=text")["value"], r#"{"a":1}"#);
    assert_eq!(first("from=1970-01-01T00:00:00Z&format=base64")["key"], "MTI=");
}

#[test]
fn the_bytes_of_a_record_cannot_end_a_line() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let mut source = Source::open(&node, "");
    let texts = ["a\n\nevent: failure\ndata: 1\n\n", "b\r\rid: x\r", "{}\n\ndata: {}"];
    write(node.client(), "t", 0, &[&texts[..], &["{\r\n\r\n\"a\":\n\n1}"]].concat());
    let values: Vec<_> = source.records(4).iter().map(|it| it["value"].clone()).collect();
    assert_eq!(values[..3], texts);
    assert_eq!(values[3], json!({ "a": 1 }));
}

#[test]
fn a_filter_sees_decoded_values_and_a_failure_to_decode_is_shown() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let schema = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    let [one, seven] = [2, 14].map(|byte| framed(&node, "t", "AVRO", schema, &[byte]));
    write(node.client(), "t", 0, &[one, seven, vec![0, 0, 0, 0, 99, 2]]);
    let all = Source::open(&node, "from=beginning&format=schema").records(3);
    assert_eq!([&all[0]["value"], &all[0]["value_format"]], [&json!({ "n": 1 }), &json!("schema")]);
    assert_eq!([&all[2]["value"], &all[2]["value_format"]], ["AAAAAGMC", "base64"]);
    assert_eq!(all[2]["value_error"], "Schema 99 not found");
    let some = Source::open(&node, "from=beginning&format=schema&where=value.n+%3E+5").records(1);
    assert_eq!((some.len(), &some[0]["offset"]), (1, &json!(1)));
}

#[test]
fn aborted_records_are_never_shown_and_an_open_transaction_is_not_missed() {
    let (_data, node) = start(&[UNVERIFIED]);
    create(&node, "t", 1, &[]);
    write(node.client(), "t", 0, &["before"]);
    begin(|| node.connect(), 0, 0, b"aborted");
    begin(|| node.connect(), 1, 0, b"committed");
    let mut source = Source::open(&node, "");
    (0..2).for_each(|producer| end(|| node.connect(), producer, producer == 1));
    write(node.client(), "t", 0, &["plain"]);
    assert_eq!(source.texts(2), ["committed", "plain"]);
}

#[test]
fn malformed_requests_get_an_error_instead_of_a_stream() {
    let (_data, node) = start(&[]);
    create(&node, "t", 501, &[]);
    for (rest, code) in [
        ("missing/events", 40401),
        ("t/events", 400),
        ("t/events?partition=501", 40402),
        ("t/events?partition=", 400),
        ("t/events?partition=0&from=now", 400),
        ("t/events?partition=0&format=xml", 400),
        ("t/events?partition=0&where=(", 400),
        ("t/events?partition=0&last_event_id=7", 400),
        ("t/events?partition=0&offset=7", 400),
    ] {
        let reply = gateway(&node, V2).send(&format!("GET /topics/{rest}"), "");
        assert_eq!(reply.json["error_code"], code, "{rest}");
    }
    let mut source = Source::open(&node, "partition=3,500");
    for index in [4, 3, 500] {
        write(node.client(), "t", index, &[index.to_string()]);
    }
    assert_eq!(source.texts(2), ["3", "500"]);
}

#[test]
fn a_large_batch_is_decompressed_for_few_events() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let mut batch = record::BatchBuilder::new().codec(record::Codec::Zstd);
    (0..60).for_each(|_| batch.push(1_000, None, Some(&[b'a'; 100_000]), &[]).unwrap());
    let batch = batch.finish_with(&mut record::Compressor::default()).unwrap();
    assert_eq!(produce(&mut node.connect(), "t", [0], batch), [0]);
    let mut source = Source::open(&node, "from=beginning");
    for first in [0, 20, 40] {
        let event = source.records(1);
        assert_eq!((event.len(), event[0]["offset"].as_i64()), (20, Some(first)));
    }
}

#[test]
fn a_small_node_does_not_decompress_a_batch_that_it_would_not_accept() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.memory.bytes=1073741824"]);
    create(&node, "t", 1, &[]);
    let mut batch = record::BatchBuilder::new().codec(record::Codec::Zstd);
    (0..400).for_each(|_| batch.push(1_000, None, Some(&[b'a'; 100_000]), &[]).unwrap());
    assert_eq!(produce(&mut node.connect(), "t", [0], batch.finish().unwrap()), [0]);
    node.stop();
    let node = Node::start(data.path(), 1, &["millrace.memory.bytes=268435456"]);
    assert_eq!(Source::open(&node, "from=beginning").expect("failure")["error_code"], 50002);
}

#[test]
fn a_filter_counts_the_records_that_it_cannot_parse() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let mut source = Source::open(&node, "where=value.n+%3E+5");
    write(node.client(), "t", 0, &["{", r#"{"n":1}"#, "text", r#"{"n":7}"#]);
    assert_eq!(source.records(1)[0]["offset"], 3);
    assert_eq!(source.expect("position"), json!({ "unparsed": 2 }));
    write(node.client(), "t", 0, &["more text"]);
    assert_eq!(source.expect("position"), json!({ "unparsed": 3 }));
}
