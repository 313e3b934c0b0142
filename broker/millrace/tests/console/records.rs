//! Browsing, searching and producing records, and resetting a group's offsets.

use client::{Codec, NewRecord};
use serde_json::{Value, json};

use crate::node::Node;
use crate::node::console::Console;
use crate::node::records::create;

const COUNT: i64 = 600;

/// Record `n` has timestamp `n`, and is at offset `n / 3` of partition `n % 3`.
fn fill(node: &Node) {
    create(node, "t", 3, &[("retention.ms", "-1")]);
    for (partition, codec) in [(0, Codec::None), (1, Codec::Zstd), (2, Codec::None)] {
        let mut client = node.client();
        let mut writer = client.writer("t", Some(partition), codec).unwrap();
        for n in (i64::from(partition)..COUNT).step_by(3) {
            let record = NewRecord {
                key: Some(format!("key-{n}").into_bytes()),
                value: Some(format!("value {} {:2000}", n % 7, "").into_bytes()),
                headers: vec![("trace".to_owned(), format!("T{}", n % 100).into_bytes())],
                timestamp_ms: n,
            };
            writer.write(&record).unwrap();
            if n % 50 == 0 {
                writer.flush().unwrap();
            }
        }
        writer.flush().unwrap();
    }
}

fn numbers(records: &[Value]) -> Vec<i64> {
    records.iter().map(|record| record["timestamp"].as_i64().unwrap()).collect()
}

#[test]
fn pages_and_searches_return_each_record_once() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    fill(&node);
    let console = Console::at(&node.http_url("console"));
    let browse = |query| numbers(&console.search_all("t", query));
    assert_eq!(browse(json!({ "limit": 170 })), Vec::from_iter((0..COUNT).rev()));
    assert_eq!(browse(json!({ "from": "oldest", "limit": 170 })), Vec::from_iter(0..COUNT));
    assert_eq!(browse(json!({ "from": { "time": 595 } })), [595, 596, 597, 598, 599]);
    assert_eq!(browse(json!({ "from": { "offset": 198 }, "partition": 1 })), [595, 598]);
    for from in ["newest", "oldest"] {
        let search = |filter| {
            let mut found = browse(json!({ "from": from, "limit": 40, "filter": filter }));
            if from == "newest" {
                found.reverse();
            }
            found
        };
        assert_eq!(search(json!({ "text": "VALUE 3" })), Vec::from_iter((3..COUNT).step_by(7)));
        assert_eq!(
            search(json!({ "text": "^key-1.1$", "regex": true })),
            Vec::from_iter((101..200).step_by(10))
        );
        assert_eq!(
            search(json!({ "text": "T99", "in": ["headers"] })),
            Vec::from_iter((99..COUNT).step_by(100))
        );
        assert_eq!(search(json!({ "text": "T99", "in": ["key", "value"] })), [0; 0]);
    }
    let newest = Vec::from_iter((0..COUNT).rev());
    assert_eq!(browse(json!({ "bulk": true, "limit": 170 })), newest);
    let invalid = json!({ "filter": { "text": "(", "regex": true } });
    assert_eq!(console.send("POST /api/topics/t/search", invalid).status, 400);

    let ends = console.call("POST /api/topics/t/search", json!({ "cursor": [] }))["ends"].take();
    let header = json!({ "name": "h", "value": { "text": "<b>" } });
    let record = json!({ "partition": 2, "value": { "base64": "/wA=" }, "headers": [header] });
    console.call("POST /api/topics/t/records", &record);
    let [tailed] = &console.search_all("t", json!({ "after": ends }))[..] else {
        panic!("not one")
    };
    assert_eq!((&tailed["key"], &tailed["value"]["base64"]), (&Value::Null, &json!("/wA=")));
    assert_eq!(tailed["headers"][0]["value"]["text"], "<b>");
    assert_eq!(console.send("POST /api/topics/missing/records", record).status, 404);
}

#[test]
fn a_late_event_does_not_hide_the_newest_matches_of_its_partition() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let console = Console::at(&node.http_url("console"));
    // The late event is the last match, or the record at which the first step ends.
    for (topic, late) in [("match", 99), ("step", 200)] {
        create(&node, topic, 2, &[("retention.ms", "-1")]);
        for (partition, first_ms) in [(0, 10_000), (1, 100)] {
            let mut client = node.client();
            let mut writer = client.writer(topic, Some(partition), Codec::None).unwrap();
            for n in 0..1224 {
                let timestamp_ms = if (partition, n) == (0, late) { 1 } else { first_ms + n };
                let value = Some(format!("{}", n < 100).into_bytes());
                writer
                    .write(&NewRecord { key: None, value, headers: vec![], timestamp_ms })
                    .unwrap();
            }
            writer.flush().unwrap();
        }
        let found = console.search_all(topic, json!({ "filter": { "text": "true" } }));
        assert!(found[..100].iter().all(|it| it["partition"] == 0), "{:?}", numbers(&found));
    }
}

#[test]
fn the_console_takes_the_units_and_positions_of_the_command_line() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    fill(&node);
    let console = Console::at(&node.http_url("console"));
    console.call("POST /api/topics", json!({ "name": "u", "configs": { "retention.ms": "7d" } }));
    console.call("PATCH /api/topics/u/configs", json!({ "retention.bytes": "1GiB" }));
    let configs = console.get("topics/u/configs");
    for (name, value) in [("retention.ms", "604800000"), ("retention.bytes", "1073741824")] {
        let mut all = configs.as_array().unwrap().iter();
        assert_eq!(all.find(|it| it["name"] == name).unwrap()["value"], value);
    }
    let limits = json!({ "producer_byte_rate": "1KiB", "request_percentage": 5 });
    console.call("PATCH /api/quotas", json!({ "entity": { "user": "a" }, "limits": limits }));
    assert_eq!(console.get("quotas")[0]["limits"]["producer_byte_rate"], 1024.0);
    let query = json!({ "from": { "position": "-2" }, "until": "@598ms", "limit": 1 });
    assert_eq!(numbers(&console.search_all("t", query)), [594, 595, 596, 597]);
}

#[test]
fn a_preview_changes_nothing_and_a_reset_shows_as_lag() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["offsets.topic.num.partitions=1"]);
    fill(&node);
    let console = Console::at(&node.http_url("console"));
    console.call(
        "PUT /api/groups/a%2Fb/offsets",
        json!([{ "topic": "t", "partition": 0, "offset": 150 }]),
    );
    let preview = |to| console.call("POST /api/groups/a%2Fb/offsets/preview", json!({ "to": to }));
    let row = json!({ "topic": "t", "partition": 0, "current": 150, "offset": 0, "lag": 200 });
    assert_eq!(preview(json!({ "shift": -999 })), json!([row]));
    let by_time = preview(json!({ "time": 570 }));
    let listed = console.get("groups");
    assert_eq!((&listed[0]["id"], &listed[0]["lag"]), (&json!("a/b"), &json!(50)));
    console.call("PUT /api/groups/a%2Fb/offsets", by_time);
    let offsets = console.get("groups/a%2Fb")["offsets"].take();
    assert_eq!([0, 1, 2].map(|at| offsets[at]["lag"].as_i64()), [Some(10); 3]);
    crate::node::eventually("the lag has an age", || {
        console.get("topics/t/groups")[0]["lagMs"].as_u64().filter(|ms| *ms > 0)
    });
}
