//! Contexts and GUIDs in the REST API.

use serde_json::{Value, json};

use super::rest::{NONE, Rest, avro, referring, run, with};
use crate::node::Node;

fn fixed(size: usize) -> Value {
    json!({"schema": format!(r#"{{"type":"fixed","name":"I","size":{size}}}"#)})
}

#[test]
fn each_context_has_its_own_ids_references_and_settings() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let outer = |subject| referring(r#"["null","I"]"#, "I", subject);
    let id = |id: i32| Ok(json!({"id": id}));
    let of = |body: Value, subject: &str| with(body, json!({"subject": subject, "version": 1}));
    let version = |body, subject, id: i32| Ok(with(of(body, subject), json!({"id": id})));
    let inlined =
        json!({"schema": format!(r#"["null",{}]"#, fixed(2)["schema"].as_str().unwrap())});
    let level = |name: &str| Ok(json!({"compatibilityLevel": name}));
    let steps = vec![
        ("POST /subjects/i/versions", fixed(1), id(1)),
        ("POST /subjects/:.a:i/versions", fixed(2), id(1)),
        ("POST /contexts/a/subjects/o/versions", outer("i"), id(2)),
        ("POST /subjects/:.a:o/versions", outer(":.a:i"), id(2)),
        ("POST /subjects/x/versions", outer(":.a:i"), id(2)),
        ("POST /subjects/:.b:o/versions", outer("i"), Err(42201)),
        ("POST /subjects/:.b:o/versions", outer(":.:i"), Err(42201)),
        ("POST /subjects/:.__GLOBAL:o/versions", fixed(1), Err(42208)),
        ("POST /subjects/:.a:/versions", fixed(1), Err(42208)),
        ("POST /contexts/a:b/subjects/o/versions", fixed(1), Err(400)),
        ("GET /contexts", NONE, Ok(json!([".", ".a"]))),
        ("GET /subjects", NONE, Ok(json!([":.a:i", ":.a:o", "i", "x"]))),
        ("GET /subjects?subjectPrefix=:*:i", NONE, Ok(json!([":.a:i", "i"]))),
        ("GET /contexts/./subjects", NONE, Ok(json!(["i", "x"]))),
        ("GET /contexts/:.a:/subjects?subjectPrefix=o", NONE, Ok(json!([":.a:o"]))),
        ("GET /schemas/ids/1", NONE, Ok(fixed(1))),
        ("GET /schemas/ids/1?subject=i", NONE, Ok(fixed(1))),
        ("GET /schemas/ids/1?subject=:.a:", NONE, Ok(of(fixed(2), ":.a:i"))),
        ("GET /schemas/ids/1?subject=:.b:", NONE, Err(40403)),
        ("GET /schemas/ids/2?subject=o", NONE, Ok(of(outer("i"), ":.a:o"))),
        ("GET /contexts/.a/schemas/ids/2/subjects", NONE, Ok(json!([":.a:o"]))),
        ("GET /subjects/o/versions/latest", NONE, version(outer("i"), ":.a:o", 2)),
        ("POST /subjects/o", inlined, version(outer("i"), ":.a:o", 2)),
        // Id 1 of `.a` would be read as id 1 of the default context.
        ("POST /subjects/i", fixed(2), Err(40403)),
        ("DELETE /subjects/o", NONE, Err(40401)),
        ("PUT /config/:.a:alias", json!({"alias": ":.:i"}), Err(42208)),
        ("PUT /config/:.a:alias", json!({"alias": "i"}), Ok(json!({"alias": "i"}))),
        ("GET /subjects/:.a:alias/versions/1", NONE, version(fixed(2), ":.a:i", 1)),
        ("GET /contexts/.a/config", NONE, Err(40408)),
        (
            "PUT /contexts/.a/config",
            json!({"compatibility": "NONE"}),
            Ok(json!({"compatibility": "NONE"})),
        ),
        ("GET /config/:.a:i?defaultToGlobal=true", NONE, level("NONE")),
        ("GET /config", NONE, level("BACKWARD")),
        (
            "POST /contexts/.a/compatibility/subjects/i/versions",
            fixed(3),
            Ok(json!({"is_compatible": true})),
        ),
        ("POST /subjects/i/versions", fixed(3), Err(409)),
        ("DELETE /subjects/:.a:i", NONE, Err(42206)),
        ("DELETE /contexts/.a", NONE, Err(42211)),
        ("POST /subjects/:.c:s/versions", fixed(1), id(1)),
        ("DELETE /subjects/:.c:s", NONE, Ok(json!([1]))),
        ("DELETE /subjects/:.c:s?permanent=true", NONE, Ok(json!([1]))),
    ];
    let rest = Rest::of(&node);
    run(&rest, steps);
    assert_eq!(rest.0.request("DELETE", "/contexts/.c", None).unwrap(), (204, String::new()));

    node.kill();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    let found = rest.call_whole("GET /subjects/:.a:o/versions/1", &NONE).unwrap();
    let by_guid = format!("GET /schemas/guids/{}", found["guid"].as_str().unwrap());
    let ids = format!("{by_guid}/ids");
    let steps = vec![
        ("GET /contexts", NONE, Ok(json!([".", ".a"]))),
        (&by_guid, NONE, Ok(outer(":.a:i"))),
        (&ids, NONE, Ok(json!([{"context": ".a", "id": 2}]))),
        ("GET /schemas/guids/00000000-0000-0000-0000-000000000000", NONE, Err(40403)),
        ("GET /schemas/guids/x", NONE, Err(40403)),
    ];
    run(&rest, steps);
}

#[test]
fn no_context_is_written_before_the_format_version_is_finalized() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["millrace.format.auto.finalize=false"]);
    let steps = vec![
        ("POST /subjects/:.a:s/versions", avro(&[]), Err(42205)),
        ("PUT /mode/:.__GLOBAL:", json!({"mode": "READONLY"}), Err(42205)),
        ("PUT /config/s", json!({"alias": ":.a:s"}), Err(42205)),
        ("GET /contexts", NONE, Ok(json!(["."]))),
    ];
    run(&Rest::of(&node), steps);
}

#[test]
fn an_id_is_read_in_the_context_whose_version_a_producer_gets() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let found = with(fixed(1), json!({"subject": ":.prod:s", "version": 1}));
    let steps = vec![
        ("POST /subjects/:.prod:s/versions", fixed(1), Ok(json!({"id": 1}))),
        ("POST /subjects/:.prod2:s/versions", fixed(2), Ok(json!({"id": 1}))),
        ("GET /subjects/s/versions/latest", NONE, Ok(with(found.clone(), json!({"id": 1})))),
        ("GET /schemas/ids/1?subject=s", NONE, Ok(found)),
    ];
    run(&Rest::of(&node), steps);
}

#[test]
fn an_id_keeps_its_context_when_the_default_one_gets_the_subject_too() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let id = |id: i32| Ok(json!({"id": id}));
    let found = with(fixed(2), json!({"subject": ":.old:s", "version": 1}));
    let steps = vec![
        ("POST /subjects/other/versions", fixed(1), id(1)),
        ("POST /subjects/:.old:s/versions", fixed(2), id(1)),
        ("POST /subjects/:.old:x/versions", fixed(3), id(2)),
        ("POST /subjects/s/versions", fixed(4), id(2)),
        ("GET /schemas/ids/1?subject=s", NONE, Ok(found)),
        // The default context comes first if the subject has the id in both.
        ("POST /subjects/x/versions", fixed(4), id(2)),
        ("GET /schemas/ids/2?subject=x", NONE, Ok(fixed(4))),
    ];
    run(&Rest::of(&node), steps);
}
