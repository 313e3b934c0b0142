//! The REST API on one node, as tables of requests and responses.

use client::{Codec, ErrorCode, NewRecord, Start};
use serde_json::{Value, json};

use super::rest::{NONE, Rest, VALIDATION, avro, produce, run, with, with_id};
use crate::node::Node;
use crate::node::records::create;

#[test]
fn subjects_versions_and_ids_behave_as_in_confluents_registry_and_survive_a_crash() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    assert_eq!(Rest::of(&node).get("/subjects"), Ok(json!([])));
    assert_eq!(node.client().topics().unwrap(), [], "a read creates no topic");
    let (one, two) = (avro(&["a"]), avro(&["a", "b?"]));
    let spaced = json!({"schema": one["schema"].as_str().unwrap().replace(',', " ,\n")});
    let steps = vec![
        ("POST /subjects/s/versions", one.clone(), Ok(json!({"id": 1}))),
        ("POST /subjects/s/versions", spaced.clone(), Ok(json!({"id": 1}))),
        ("POST /subjects/s/versions", avro(&["a", "b"]), Err(409)),
        ("POST /subjects/s/versions", two.clone(), Ok(json!({"id": 2}))),
        ("POST /subjects/a%2Fb/versions", two.clone(), Ok(json!({"id": 2}))),
        (
            "POST /subjects/s",
            spaced,
            Ok(with(one.clone(), json!({"subject": "s", "version": 1, "id": 1}))),
        ),
        ("POST /subjects/s", avro(&["c"]), Err(40403)),
        ("GET /subjects", NONE, Ok(json!(["a/b", "s"]))),
        ("GET /subjects?offset=1&limit=1", NONE, Ok(json!(["s"]))),
        ("GET /subjects/t/versions", NONE, Err(40401)),
        ("GET /subjects/s/versions/3", NONE, Err(40402)),
        ("GET /subjects/s/versions/0", NONE, Err(42202)),
        ("GET /schemas/ids/2/subjects", NONE, Ok(json!(["a/b", "s"]))),
        ("GET /schemas/ids/1/versions", NONE, Ok(json!([{"subject": "s", "version": 1}]))),
        ("GET /schemas/ids/3", NONE, Err(40403)),
        ("DELETE /subjects/s/versions/1?permanent=true", NONE, Err(40407)),
        ("DELETE /subjects/s/versions/latest", NONE, Ok(json!(2))),
        ("DELETE /subjects/s/versions/2", NONE, Err(40406)),
        ("GET /subjects/s/versions?deleted=true", NONE, Ok(json!([1, 2]))),
        ("DELETE /subjects/s?permanent=true", NONE, Err(40405)),
        ("DELETE /subjects/s", NONE, Ok(json!([1]))),
        ("DELETE /subjects/s", NONE, Err(40404)),
        ("GET /schemas/ids/1", NONE, Ok(one)),
        ("DELETE /subjects/s?permanent=true", NONE, Ok(json!([1, 2]))),
        ("GET /schemas/ids/1", NONE, Err(40403)),
    ];
    run(&Rest::of(&node), steps);
    node.kill();
    let node = Node::start(data.path(), 2, &[]);
    let steps = vec![
        ("GET /schemas/ids/2", NONE, Ok(two)),
        ("GET /subjects?deleted=true", NONE, Ok(json!(["a/b"]))),
        ("POST /subjects/s/versions", avro(&["c"]), Ok(json!({"id": 3}))),
    ];
    run(&Rest::of(&node), steps);
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    for fields in [&["a"][..], &["a?", "b?"]] {
        rest.register("s", &avro(fields)).unwrap();
    }
    // Each candidate breaks one of: backward, backward transitively, forward transitively.
    let candidates = [avro(&["a", "c"]), avro(&["a", "b"]), avro(&["b?"])];
    let verdicts = [
        ("NONE", [true, true, true]),
        ("BACKWARD", [false, true, true]),
        ("BACKWARD_TRANSITIVE", [false, false, true]),
        ("FORWARD", [true, true, true]),
        ("FORWARD_TRANSITIVE", [true, true, false]),
        ("FULL", [false, true, true]),
        ("FULL_TRANSITIVE", [false, false, false]),
    ];
    let check = |body: &Value| {
        rest.call("POST /compatibility/subjects/s/versions?verbose=true", body).unwrap()
    };
    for (level, expected) in verdicts {
        rest.call("PUT /config/s", &json!({"compatibility": level})).unwrap();
        assert_eq!(
            candidates.each_ref().map(|it| check(it)["is_compatible"] == true),
            expected,
            "{level}"
        );
    }
    let reason = check(&candidates[2])["messages"][0].to_string();
    assert!(
        reason.contains("READER_FIELD_MISSING_DEFAULT_VALUE") && reason.contains("R.a"),
        "{reason}"
    );
}

#[test]
fn configs_modes_references_and_bad_input() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let proto = |text: &str| json!({"schemaType": "PROTOBUF", "schema": format!("syntax = \"proto3\";\n\n{text}\n")});
    let reference = json!({"references": [{"name": "m.proto", "subject": "m", "version": 1}]});
    let importer = with(proto("import \"m.proto\";\n\nmessage O {\n  M m = 1;\n}"), reference);
    let json_schema = |text: &str| json!({"schemaType": "JSON", "schema": text});
    let rules = json!({"ruleSet": {"domainRules": [{"name": "r", "type": "CEL"}]}});
    let ruled = with(avro(&[]), rules);
    let steps = vec![
        ("GET /config", NONE, Ok(json!({"compatibilityLevel": "BACKWARD"}))),
        ("PUT /config", json!({"compatibility": "SOME"}), Err(42203)),
        ("PUT /config", json!({"compatibility": "FULL", "defaultRuleSet": {}}), Err(422)),
        ("PUT /config", json!({"compatibility": "FULL"}), Ok(json!({"compatibility": "FULL"}))),
        ("GET /config/s", NONE, Err(40408)),
        ("GET /config/s?defaultToGlobal=true", NONE, Ok(json!({"compatibilityLevel": "FULL"}))),
        ("DELETE /config", NONE, Ok(json!({"compatibilityLevel": "FULL"}))),
        ("POST /subjects/o/versions", importer.clone(), Err(42201)),
        ("POST /subjects/m/versions", proto("message M {}"), Ok(json!({"id": 1}))),
        ("POST /subjects/o/versions", importer.clone(), Ok(json!({"id": 2}))),
        ("GET /schemas/ids/2", NONE, Ok(importer)),
        ("GET /subjects/m/versions/1/referencedby", NONE, Ok(json!([2]))),
        ("DELETE /subjects/m", NONE, Err(42206)),
        ("PUT /config/alias", json!({"alias": "m"}), Ok(json!({"alias": "m"}))),
        ("GET /subjects/alias/versions", NONE, Ok(json!([1]))),
        (
            "POST /subjects/j/versions",
            json_schema(r#"{"title":"t","type":"null"}"#),
            Ok(json!({"id": 3})),
        ),
        ("POST /subjects/j", json_schema(r#"{"type":"null","title":"t"}"#), Err(40403)),
        (
            "POST /subjects/j/versions?normalize=true",
            json_schema(r#"{"type":"null","title":"t"}"#),
            Ok(json!({"id": 3})),
        ),
        (
            "POST /subjects/r/versions",
            ruled.clone(),
            Ok(with(ruled, json!({"subject": "r", "version": 1, "id": 4}))),
        ),
        ("POST /subjects/r/versions", with(avro(&[]), json!({"schemaTagsToAdd": [{}]})), Err(422)),
        ("PUT /mode", json!({"mode": "IMPORT"}), Err(42205)),
        ("PUT /mode/i", json!({"mode": "OTHER"}), Err(42204)),
        ("POST /subjects/i/versions", with(avro(&["a"]), json!({"id": 50})), Err(42205)),
        ("PUT /mode/i", json!({"mode": "IMPORT"}), Ok(json!({"mode": "IMPORT"}))),
        (
            "POST /subjects/i/versions",
            with(avro(&["a"]), json!({"id": 50, "version": 7})),
            Ok(json!({"id": 50})),
        ),
        ("GET /subjects/i/versions", NONE, Ok(json!([7]))),
        ("DELETE /mode/i", NONE, Ok(json!({"mode": "IMPORT"}))),
        ("GET /mode/i", NONE, Err(40409)),
        ("POST /subjects/x/versions", json!({"schema": "{"}), Err(42201)),
        ("POST /subjects/x/versions", json!({}), Err(42201)),
        ("POST /subjects/x/versions", json!({"schema": 1}), Err(422)),
        ("POST /subjects/x/versions", json!({"schema": "[".repeat(5_000)}), Err(42201)),
        ("POST /subjects/x/versions", json!({"schema": " ".repeat(1_000_001)}), Err(42209)),
        ("POST /subjects/a%0Ab/versions", avro(&[]), Err(42208)),
        ("POST /subjects/%2E/versions", avro(&[]), Err(42208)),
        ("POST /subjects/%2E%2E/versions", avro(&[]), Err(42208)),
        ("GET /schemas/ids/abc", NONE, Err(404)),
        ("GET /schemas/ids/99999999999", NONE, Err(404)),
        ("PUT /subjects", NONE, Err(405)),
        ("PUT /mode", json!({"mode": "READONLY"}), Ok(json!({"mode": "READONLY"}))),
        ("POST /subjects/x/versions", avro(&[]), Err(42205)),
        ("DELETE /subjects/j", NONE, Err(42205)),
    ];
    run(&Rest::of(&node), steps);
}

#[test]
fn a_registry_moves_by_copying_its_topic() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (source, target) = (Node::start(from.path(), 1, &[]), Node::start(to.path(), 1, &[]));
    for fields in [&["a"][..], &["a", "b?"]] {
        Rest::of(&source).register("s", &avro(fields)).unwrap();
    }
    create(&target, "_schemas", 1, &[("cleanup.policy", "compact")]);
    let records =
        source.client().reader("_schemas", None, Start::Beginning).unwrap().read().unwrap();
    let mut client = target.client();
    let mut writer = client.writer("_schemas", None, Codec::Zstd).unwrap();
    for record in records {
        writer
            .write(&NewRecord { key: record.key, value: record.value, ..NewRecord::default() })
            .unwrap();
    }
    assert_eq!(writer.flush().unwrap(), 2);
    assert_eq!(Rest::of(&target).get("/schemas"), Rest::of(&source).get("/schemas"));
    assert_eq!(Rest::of(&target).register("t", &avro(&["c"])), Ok(3));
}

#[test]
fn a_validating_topic_accepts_only_ids_of_its_subject_even_without_a_registry_port() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    let strategy = (
        "confluent.value.subject.name.strategy",
        "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    );
    create(&node, "t", 1, &[VALIDATION]);
    create(&node, "any", 1, &[VALIDATION, strategy]);
    let (rest, invalid) = (Rest::of(&node), Err(Some(ErrorCode::InvalidRecord)));
    assert_eq!(produce(&mut node.client(), "t", 0, &[with_id(1)]), invalid);
    let (own, other) = (
        rest.register("t-value", &avro(&["a"])).unwrap(),
        rest.register("t-values", &avro(&["b"])).unwrap(),
    );
    assert_eq!(produce(&mut node.client(), "t", 0, &[with_id(own), None]), Ok(()));
    node.kill();
    let node = Node::start(data.path(), 2, &["millrace.registry.listen="]);
    let cases = [
        ("t", with_id(own), Ok(())),
        ("t", with_id(other), invalid),
        ("t", Some(b"text".to_vec()), invalid),
        ("any", with_id(other), Ok(())),
        ("any", with_id(99), invalid),
    ];
    for (topic, value, expected) in cases {
        assert_eq!(produce(&mut node.client(), topic, 0, &[with_id(own), value]), expected);
    }
    assert_eq!(node.client().describe_topic("t").unwrap().partitions[0].end_offset, 4);
}
