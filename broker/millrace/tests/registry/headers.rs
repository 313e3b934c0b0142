//! Records that name their schema in a header or in a context: validation, `consume`, the console.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use client::{ErrorCode, NewRecord};
use serde_json::{Value, json};

use super::rest::{Rest, VALIDATION, avro, produce_records, referring, with_header, with_id};
use crate::node::Node;
use crate::node::console::Console;
use crate::node::records::create;
use crate::security::site::{millrace, stdout};

fn run(node: &Node, line: &str, input: &str) -> String {
    let args = [line.split(' ').collect(), vec!["--bootstrap", &node.address]].concat();
    stdout(millrace(&args, input))
}

/// The values of a topic, on which `consume` and the console must agree.
fn decoded(node: &Node, topic: &str) -> Vec<String> {
    let records =
        Console::at(&node.http_url("console")).search_all(topic, json!({"from": "oldest"}));
    let json = |record: &Value| record["value"]["schema"]["json"].as_str().unwrap().to_owned();
    let shown: Vec<String> = records.iter().map(json).collect();
    let consumed = run(node, &format!("consume {topic} --value-encoding schema --format %s;"), "");
    assert_eq!(consumed.split_terminator(';').collect::<Vec<_>>(), shown);
    shown
}

#[test]
fn a_guid_in_a_header_is_validated_and_decoded() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    create(&node, "t", 1, &[VALIDATION, ("retention.ms", "-1")]);
    let text = "syntax = 'proto3'; message A { int32 a = 1; } message B { int32 needle = 1; }";
    let own =
        rest.register_for_header("t-value", &json!({"schemaType": "PROTOBUF", "schema": text}));
    let foreign = rest.register_for_header("u-value", &avro(&["u"]));
    let produce = |record| produce_records(&mut node.client(), "t", 0, &[record]);
    let prefixed = [0, 0, 0, 0, 1, 0, 8, 1];
    for header in [&foreign[..], &own[..16], &[1; 17], &[0, 0, 0, 0, 2], b""] {
        assert_eq!(produce(with_header(header, &prefixed)), Err(Some(ErrorCode::InvalidRecord)));
    }
    let mut second = with_header(&[&own[..], &[2, 2]].concat(), &[8, 1]);
    // The console shows only the first headers.
    second.headers.splice(..0, vec![("other".to_owned(), Vec::new()); 200]);
    produce(second).unwrap();
    produce(with_header(&[0, 0, 0, 0, 1, 0], &[8, 2])).unwrap();
    produce(NewRecord { value: Some([&own[..], &[0, 8, 3]].concat()), ..NewRecord::default() })
        .unwrap();
    // The header of a record that is encoded again no longer applies.
    run(&node, "produce t --value-encoding schema --header __value_schema_id=old", "{\"a\": 4}\n");
    assert_eq!(decoded(&node, "t"), [r#"{"needle":1}"#, r#"{"a":2}"#, r#"{"a":3}"#, r#"{"a":4}"#]);
    let found = Console::at(&node.http_url("console"))
        .search_all("t", json!({"filter": {"text": "needle"}}));
    assert_eq!(found.iter().map(|it| &it["offset"]).collect::<Vec<_>>(), [0]);
}

#[test]
fn an_id_is_that_of_the_context_that_has_the_topics_subject() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    create(&node, "t", 1, &[VALIDATION, ("retention.ms", "-1")]);
    let outer =
        referring(r#"{"type":"record","name":"O","fields":[{"name":"r","type":"R"}]}"#, "R", "r");
    for (context, field) in [("", "wrong"), (":.a:", "right")] {
        rest.register(&format!("{context}r"), &avro(&[field])).unwrap();
        assert_eq!(rest.register(&format!("{context}o"), &outer), Ok(2));
    }
    let header = rest.register_for_header(":.a:t-value", &outer);
    let records =
        [NewRecord { value: with_id(2), ..NewRecord::default() }, with_header(&header, &[2])];
    produce_records(&mut node.client(), "t", 0, &records).unwrap();
    let value = r#"{"r":{"right":1}}"#;
    run(&node, "produce t --value-encoding schema", value);
    assert_eq!(decoded(&node, "t"), [value; 3]);

    assert!(run(&node, "schema list", "").contains(":.a:t-value"));
    let url = format!("{}/contexts/.a", node.http_url("schema.registry.url"));
    assert!(run(&node, &format!("schema get --id 1 --registry {url}"), "").contains("right"));
    assert!(run(&node, &format!("schema list r --registry {url}"), "").contains(":.a:r"));
}

#[test]
fn a_value_that_looks_like_a_guid_is_printed_if_the_registry_has_none() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let value = "\u{1}sixteen bytes or more";
    run(&node, "produce t", value);
    let registry = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = registry.local_addr().unwrap();
    let served = std::thread::spawn(move || {
        let (mut stream, _) = registry.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        stream.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n{\"error_code\":404}").unwrap();
        head
    });
    let consume = format!("consume t --value-encoding schema --format %s --registry {address}");
    assert_eq!(run(&node, &consume, ""), value);
    assert!(served.join().unwrap()[0].starts_with("GET /schemas/guids/"));
}
