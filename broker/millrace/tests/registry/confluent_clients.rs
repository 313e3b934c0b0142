//! Requests as Confluent's clients send them: loosely typed, and with schemas printed again.

use serde_json::{Value, json};

use super::rest::{NONE, Rest, avro, referring, run, with};
use crate::node::Node;

/// The response that describes a version.
fn version(body: &Value, subject: &str, number: i32, id: i32) -> Result<Value, i64> {
    Ok(with(body.clone(), json!({"subject": subject, "version": number, "id": id})))
}

/// Runs checks that use different subjects on one node. Each knows the ids that it will get.
fn on_one_node(checks: &[fn(&Rest)]) {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    for check in checks {
        check(&rest);
    }
}

#[test]
fn requests_mean_what_they_mean_to_confluents_registry() {
    on_one_node(&[
        unknown_fields_are_ignored,
        metadata_alone_makes_a_version_of_the_latest_schema,
        the_latest_version_is_never_a_soft_deleted_one,
        ids_and_versions_may_be_strings,
        errors_have_the_phrases_that_clients_search_for,
    ]);
}

#[test]
fn a_schema_is_found_whoever_printed_it() {
    on_one_node(&[a_reference_may_be_in_place, javas_print_finds_the_original]);
}

fn unknown_fields_are_ignored(rest: &Rest) {
    let body = with(avro(&["u"]), json!({"comment": {"by": "ci"}}));
    let config = json!({"compatibility": "FULL", "comment": 1});
    let steps = vec![
        ("POST /subjects/u/versions", body.clone(), Ok(json!({"id": 1}))),
        ("POST /subjects/u", body.clone(), version(&avro(&["u"]), "u", 1, 1)),
        ("POST /compatibility/subjects/u/versions", body, Ok(json!({"is_compatible": true}))),
        ("PUT /config/u", json!({"comment": 1}), Ok(json!({}))),
        ("GET /config/u", NONE, Err(40408)),
        ("PUT /config/u", config, Ok(json!({"compatibility": "FULL"}))),
        ("PUT /config/u", json!({"validateFields": true}), Err(422)),
        ("GET /config/u", NONE, Ok(json!({"compatibilityLevel": "FULL"}))),
        ("PUT /mode/u", json!({"mode": "READONLY", "x": 1}), Ok(json!({"mode": "READONLY"}))),
    ];
    run(rest, steps);
}

fn metadata_alone_makes_a_version_of_the_latest_schema(rest: &Rest) {
    let schema = referring(r#"["null","R"]"#, "R", "u");
    let metadata = json!({"metadata": {"properties": {"major": 2}}});
    let printed = json!({"metadata": {"tags": {}, "properties": {"major": "2"}, "sensitive": []}});
    let second = version(&with(schema.clone(), metadata.clone()), "m", 2, 3);
    let steps = vec![
        ("POST /subjects/m/versions", metadata.clone(), Err(42201)),
        ("POST /subjects/m/versions", schema.clone(), Ok(json!({"id": 2}))),
        ("POST /subjects/m/versions", json!({}), Err(42201)),
        ("POST /subjects/m/versions", metadata.clone(), second.clone()),
        ("POST /subjects/m/versions", metadata, second.clone()),
        ("POST /subjects/m", with(schema, printed), second),
        ("GET /subjects/m/versions", NONE, Ok(json!([1, 2]))),
    ];
    run(rest, steps);
}

fn the_latest_version_is_never_a_soft_deleted_one(rest: &Rest) {
    let first = avro(&["d"]);
    let steps = vec![
        ("POST /subjects/d/versions", first.clone(), Ok(json!({"id": 4}))),
        ("POST /subjects/d/versions", avro(&["d", "e?"]), Ok(json!({"id": 5}))),
        ("DELETE /subjects/d/versions/latest", NONE, Ok(json!(2))),
        ("GET /subjects/d/versions/latest?deleted=true", NONE, version(&first, "d", 1, 4)),
        ("DELETE /subjects/d/versions/latest?permanent=true", NONE, Err(40407)),
        ("DELETE /subjects/d/versions/-1?permanent=true", NONE, Err(40407)),
        ("DELETE /subjects/d/versions/latest", NONE, Ok(json!(1))),
        ("GET /subjects/d/versions/latest", NONE, Err(40401)),
        ("GET /subjects/d/versions/latest?deleted=true", NONE, Err(40402)),
        ("DELETE /subjects/d/versions/latest", NONE, Err(40402)),
        ("DELETE /subjects/d/versions/latest?permanent=true", NONE, Err(40402)),
        ("GET /subjects/d/versions?deleted=true", NONE, Ok(json!([1, 2]))),
        ("DELETE /subjects/d/versions/2?permanent=true", NONE, Ok(json!(2))),
    ];
    run(rest, steps);
}

fn ids_and_versions_may_be_strings(rest: &Rest) {
    let numbered =
        |id: &str, number: &str| with(avro(&["i"]), json!({"id": id, "version": number}));
    let reference = json!({"name": "R", "subject": "i", "version": "7"});
    let referrer = json!({"schema": r#"["int","R"]"#, "references": [reference]});
    let steps = vec![
        ("PUT /mode/i", json!({"mode": "IMPORT"}), Ok(json!({"mode": "IMPORT"}))),
        ("POST /subjects/i/versions", numbered("fifty", "7"), Err(422)),
        ("POST /subjects/i/versions", numbered("50", "7.5"), Err(422)),
        ("POST /subjects/i/versions", numbered("50", "4294967303"), Err(422)),
        ("POST /subjects/i/versions", numbered("50", "7"), Ok(json!({"id": 50}))),
        ("GET /subjects/i/versions/latest", NONE, version(&avro(&["i"]), "i", 7, 50)),
        ("POST /subjects/j/versions", referrer, Ok(json!({"id": 51}))),
        ("GET /subjects/i/versions/7/referencedby", NONE, Ok(json!([51]))),
    ];
    run(rest, steps);
}

fn errors_have_the_phrases_that_clients_search_for(rest: &Rest) {
    let cases = [
        ("GET", "/subjects/u/versions/a", "The specified version 'a' is not a valid version id"),
        ("DELETE", "/subjects/u", "is in read-only mode"),
        ("DELETE", "/subjects/i", "One or more references exist to the schema"),
        ("DELETE", "/subjects/m?permanent=true", "Subject 'm' was not deleted first"),
        ("DELETE", "/subjects/d/versions/1", "Subject 'd' Version 1 was soft deleted"),
    ];
    for (method, path, phrase) in cases {
        let (_, text) = rest.0.request(method, path, None).unwrap();
        assert!(text.contains(phrase), "{method} {path}: {text}");
    }
}

fn a_reference_may_be_in_place(rest: &Rest) {
    let inner = r#"{"type":"fixed","name":"I","size":1}"#;
    let outer = r#"{"type":"record","name":"O","fields":[{"name":"i","type":"I"}]}"#;
    let stored = referring(outer, "I", "inner");
    let inlined = json!({"schema": outer.replace(r#""I""#, inner)});
    let another = json!({"schema": outer.replace(r#""I""#, &inner.replace('1', "2"))});
    let resolved = with(stored.clone(), inlined.clone());
    let steps = vec![
        ("POST /subjects/inner/versions", json!({"schema": inner}), Ok(json!({"id": 1}))),
        ("POST /subjects/o/versions", stored.clone(), Ok(json!({"id": 2}))),
        ("POST /subjects/o", inlined.clone(), version(&stored, "o", 1, 2)),
        ("POST /subjects/o?normalize=true", inlined.clone(), version(&stored, "o", 1, 2)),
        ("POST /subjects/o/versions", inlined, Ok(json!({"id": 2}))),
        ("POST /subjects/o", another, Err(40403)),
        ("GET /subjects/o/versions/1?format=resolved", NONE, version(&resolved, "o", 1, 2)),
        ("GET /schemas/ids/2?format=resolved", NONE, Ok(resolved)),
        ("GET /schemas/ids/2", NONE, Ok(stored)),
    ];
    run(rest, steps);
}

fn javas_print_finds_the_original(rest: &Rest) {
    let field = |more: &str| {
        let fields = format!(r#"[{{"name":"a","type":"double"{more}}}]"#);
        json!({"schema": format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#)})
    };
    let json_schema = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let tagged = |meta: &str| {
        let field = format!("int32 a = 1 [(confluent.field_meta) = {{ {meta} }}];");
        let schema = format!("syntax = 'proto3'; message M {{ {field} }}");
        json!({"schemaType": "PROTOBUF", "schema": schema})
    };
    // As written, as Java prints it, and a schema that differs.
    let cases = [
        (
            "avro",
            field(r#","doc":null,"default":1e-08,"order":"ascending""#),
            field(r#","default":1.0E-8"#),
            field(r#","default":1.0E-8,"order":"descending""#),
        ),
        (
            "json",
            json_schema(r#"{"title":"caf\u00e9 \/","minimum":1e-08}"#),
            json_schema(r#"{"title":"café /","minimum":1E-8}"#),
            json_schema(r#"{"title":"café /","minimum":1E-9}"#),
        ),
        (
            "protobuf",
            tagged("doc: 'x' tags: 'PII'"),
            tagged("doc: 'x', tags: ['PII']"),
            tagged("doc: 'x', tags: []"),
        ),
    ];
    for (subject, written, printed, another) in cases {
        let id = rest.register(subject, &written).unwrap();
        let look_up = |body: &Value| rest.call(&format!("POST /subjects/{subject}"), body);
        let stored = rest.get(&format!("/subjects/{subject}/versions/1")).unwrap();
        assert_eq!(look_up(&written), Ok(stored.clone()), "{subject}");
        assert_eq!(look_up(&printed), Ok(stored), "{subject}");
        assert_eq!(rest.register(subject, &printed), Ok(id), "{subject}");
        assert_eq!(look_up(&another), Err(40403), "{subject}");
    }
}
