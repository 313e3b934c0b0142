//! The registry with the broker's TLS, users and ACLs.

use client::HttpEndpoint;
use security::{Acl, Operation, Principal, Resource};
use serde_json::{Value, json};

use super::rest::{Rest, avro};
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

    let write = allow(Operation::Write, Resource::topic("orders"));
    let write = Acl { principal: Principal::user("bob"), host: "*".into(), ..write };
    site.connect(&node, "SASL_SSL", ADA).unwrap().access().create_acls(&[write]).unwrap();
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
}
