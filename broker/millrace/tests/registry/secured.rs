//! The registry with the broker's TLS, users and ACLs.

use client::HttpEndpoint;
use security::{Acl, Operation, Principal, Resource};
use serde_json::{Value, json};

use super::rest::{NONE, Rest, avro, referring, run, with};
use crate::access::guarded::{AUTHORIZER, allow};
use crate::security::site::{ADA, PLAIN, Site};

#[test]
fn a_subject_has_the_acls_of_its_topic() {
    let site = Site::new();
    let users =
        "sasl.jaas.config=PlainLoginModule required user_ada=\"right-secret\" user_bob=\"b\";";
    let (node, _log) = site.start(
        "SASL_SSL",
        &[PLAIN, users, AUTHORIZER, "super.users=User:ada", "millrace.registry.listen=127.0.0.1:0"],
    );
    let url = node.http_url("schema.registry.url");
    let endpoint =
        HttpEndpoint::new(url.strip_prefix("https://").unwrap(), &site.security("SASL_SSL", ADA));
    let (ada, bob) =
        (Rest(endpoint.clone().with_sasl_login()), Rest(endpoint.clone().with_login("bob:b")));
    assert_eq!(Rest(endpoint).get("/subjects"), Err(401));
    let secret = ada.register("secret-value", &avro(&["s"])).unwrap();
    assert_eq!(bob.register("orders-value", &avro(&["a"])), Err(40301));

    let grant = |operation: Operation, topic: &str| {
        let acl = allow(operation, Resource::topic(topic));
        let acl = Acl { principal: Principal::user("bob"), host: "*".into(), ..acl };
        site.connect(&node, "SASL_SSL", ADA).unwrap().access().create_acls(&[acl]).unwrap();
    };
    grant(Operation::Write, "orders");
    let own = bob.register("orders-value", &avro(&["a"])).unwrap();
    assert_eq!(bob.get("/subjects"), Ok(json!(["orders-value"])));
    assert_eq!(bob.get(&format!("/schemas/ids/{own}")), Ok(avro(&["a"])));
    let reference = json!({"name": "R", "subject": "secret-value", "version": 1});
    let denied = [
        (&format!("GET /schemas/ids/{secret}")[..], Value::Null),
        ("GET /subjects/secret-value/versions/1", Value::Null),
        (
            "POST /subjects/orders-key/versions",
            json!({"schema": "\"R\"", "references": [reference]}),
        ),
        ("DELETE /subjects/orders-value", Value::Null),
        ("PUT /config/orders-value", json!({"compatibility": "NONE"})),
        ("PUT /mode", json!({"mode": "READONLY"})),
    ];
    for (line, body) in denied {
        assert_eq!(bob.call(line, &body), Err(40301), "{line}");
    }

    a_reader_gets_the_id_of_a_known_schema_but_adds_none(&ada, &bob, &grant);
    a_resolved_schema_needs_access_to_every_reference(&ada, &bob, &grant);
    contexts_and_guids_reveal_no_other_topic(&ada, &bob);
}

fn contexts_and_guids_reveal_no_other_topic(ada: &Rest, bob: &Rest) {
    let post = "POST /subjects/:.private:hidden-value/versions";
    let guid = ada.call_whole(post, &avro(&["h"])).unwrap()["guid"].as_str().unwrap().to_owned();
    let (by_guid, ids) =
        (format!("GET /schemas/guids/{guid}"), format!("GET /schemas/guids/{guid}/ids"));
    let steps = vec![
        ("POST /subjects/:.a:orders-value/versions", avro(&["o"]), Ok(json!({"id": 1}))),
        ("POST /subjects/:.a:hidden-value/versions", avro(&["o"]), Err(40301)),
        ("GET /contexts", NONE, Ok(json!([".", ".a"]))),
        ("GET /contexts/.private/subjects", NONE, Ok(json!([]))),
        ("GET /contexts/.private/schemas/ids/1", NONE, Err(40301)),
        ("GET /schemas/ids/1?subject=hidden-value", NONE, Err(40301)),
        ("GET /subjects/hidden-value/versions/1", NONE, Err(40301)),
        (&by_guid, NONE, Err(40301)),
        (&ids, NONE, Ok(json!([]))),
        ("PUT /config/:.a:", json!({"compatibility": "NONE"}), Err(40301)),
        ("PUT /mode/:.__GLOBAL:", json!({"mode": "READONLY"}), Err(40301)),
        ("DELETE /contexts/.a", NONE, Err(40301)),
    ];
    run(bob, steps);
}

fn a_reader_gets_the_id_of_a_known_schema_but_adds_none(
    ada: &Rest,
    bob: &Rest,
    grant: &dyn Fn(Operation, &str),
) {
    let (deleted, known) = (avro(&["k"]), avro(&["k", "l?"]));
    ada.register("users-key", &deleted).unwrap();
    let id = ada.register("users-key", &known).unwrap();
    ada.call("DELETE /subjects/users-key/versions/1", &NONE).unwrap();
    assert_eq!(bob.register("users-key", &known), Err(40301));
    grant(Operation::Read, "users");
    let metadata = json!({"metadata": {"properties": {"owner": "bob"}}});
    let post = "POST /subjects/users-key/versions";
    let steps = vec![
        (post, known.clone(), Ok(json!({"id": id}))),
        (post, avro(&["k", "l?", "m?"]), Err(40301)),
        (post, deleted, Err(40301)),
        (post, metadata.clone(), Err(40301)),
        (post, with(known.clone(), metadata), Err(40301)),
        (post, with(known.clone(), json!({"version": 3})), Err(40301)),
        (post, json!({"schema": "{"}), Err(40301)),
        ("POST /subjects/users-value/versions", known, Err(40301)),
        ("GET /subjects/users-key/versions", NONE, Ok(json!([2]))),
    ];
    run(bob, steps);
}

/// `orders-key` refers to `middle`, and that to `secret-value`.
fn a_resolved_schema_needs_access_to_every_reference(
    ada: &Rest,
    bob: &Rest,
    grant: &dyn Fn(Operation, &str),
) {
    let middle = r#"{"type":"record","name":"M","fields":[{"name":"r","type":"R"}]}"#;
    ada.register("middle", &referring(middle, "R", "secret-value")).unwrap();
    let outer = referring(r#"["null","M"]"#, "M", "middle");
    let id = ada.register("orders-key", &outer).unwrap();
    assert_eq!(bob.get(&format!("/schemas/ids/{id}")), Ok(outer));
    let by_id = format!("/schemas/ids/{id}?format=resolved");
    let paths = [by_id.as_str(), "/subjects/orders-key/versions/1?format=resolved"];
    for missing in ["middle", "secret"] {
        for path in paths {
            assert_eq!(bob.get(path), Err(40301), "{path} without {missing}");
            let (_, text) = bob.0.request("GET", path, None).unwrap();
            assert!(!text.contains(missing), "{text}");
        }
        grant(Operation::Describe, missing);
    }
    for path in paths {
        let resolved = bob.get(path).unwrap();
        assert!(resolved["schema"].as_str().unwrap().contains(r#""name":"s""#), "{resolved}");
    }
}
