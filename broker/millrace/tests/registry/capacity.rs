//! The limits on the registry's state, and state that exceeds them.

use serde_json::{Value, json};

use super::rest::{NONE, Rest, avro, store_records, with};
use super::worker::{BUDGET, RESIDENT_KIB_MAX};
use crate::node::{Node, memory_peak_kib};

fn documented(number: usize, bytes: usize) -> Value {
    let doc = format!("{number}{}", "d".repeat(bytes));
    json!({"schema": json!({"type": "fixed", "name": "f", "size": 1, "doc": doc}).to_string()})
}

#[test]
fn a_version_and_the_whole_registry_are_limited() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[BUDGET]);
    let rest = Rest::of(&node);
    let register = |more| rest.register("s", &with(avro(&["a"]), more));
    assert_eq!(register(json!({"metadata": {"x": vec![json!({"": 0}); 20_000]}})), Err(422));
    assert_eq!(register(json!({"ruleSet": {"x": "r".repeat(300_000)}})), Err(42209));
    assert_eq!(register(json!({"ts": "t".repeat(300_000)})), Err(42209));
    let group = json!({"compatibilityGroup": "g".repeat(1_001)});
    assert_eq!(rest.call("PUT /config/s", &group), Err(422));

    let add = |number| rest.register(&format!("s{number}"), &documented(number, 900_000));
    let full = (0..10).find_map(|number| add(number).err().map(|code| (number, code)));
    assert_eq!(full, Some((9, 42205)));
    assert_eq!(add(0), Ok(1), "a known schema is still found");
    assert_eq!(rest.call("DELETE /subjects/s0", &NONE), Ok(json!([1])));
    assert_eq!(rest.call("DELETE /subjects/s0?permanent=true", &NONE), Ok(json!([1])));
    assert_eq!(add(9), Ok(10));
    assert_eq!(rest.register("s10", &documented(10, 300_000)), Err(42205));
    assert_eq!(rest.register("orders", &documented(10, 300_000)), Ok(11));
    crate::access::pools::wait_for_warning(&node, r#"holder is subject "s*""#);
}

#[test]
fn versions_beyond_the_limits_load_in_proportion_to_their_text() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[BUDGET]);
    // Parsed, each would take about 70 MiB.
    let metadata = format!(r#"{{"x":[{}0]}}"#, r#"{"":0},"#.repeat(110_000));
    let record = |version: i32| {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": version, "magic": 1});
        let place = format!(r#""subject":"s","version":{version},"id":{version}"#);
        let value = format!(r#"{{{place},"schema":"\"int\"","metadata":{metadata}}}"#);
        (key.to_string().into_bytes(), Some(value.into_bytes()))
    };
    store_records(&node, (1..=6).map(record));
    let rest = Rest::of(&node);
    assert_eq!(rest.get("/subjects/s/versions"), Ok(json!([1, 2, 3, 4, 5, 6])));
    let (status, text) = rest.0.request("GET", "/schemas/ids/6", None).unwrap();
    assert!(status == 200 && text.contains(&metadata));
    let long = json!({"schema": "\"long\""});
    assert_eq!(rest.register("s", &long), Err(42209), "it would inherit the metadata");
    assert!(rest.register("s", &with(long, json!({"metadata": {}}))).is_ok());
    assert_eq!(rest.call("DELETE /subjects/s/versions/6", &NONE), Ok(json!(6)));
    assert!(memory_peak_kib(&node) + (48 << 10) < RESIDENT_KIB_MAX);
}
