//! Logins, ACLs, quotas, and requests from browsers.

use security::{Acl, Operation, Principal, QuotaEntity, Resource};

use super::http::{Http, NDJSON, gateway, stored, values};
use crate::access::guarded::{AUTHORIZER, allow};
use crate::node::Node;
use crate::node::records::create;
use crate::security::console::{LISTEN, over_tls};
use crate::security::site::{ADA, PLAIN, Site};

const POST: &str = "POST /topics/t/records";

#[test]
fn the_gateway_has_the_tls_users_and_acls_of_the_broker() {
    let site = Site::new();
    let users =
        "sasl.jaas.config=PlainLoginModule required user_ada=\"right-secret\" user_bob=\"b\";";
    let listen = "millrace.gateway.listen=127.0.0.1:0";
    let (node, _log) =
        site.start("SASL_SSL", &[PLAIN, users, AUTHORIZER, "super.users=User:ada", listen, LISTEN]);
    let mut http = gateway(&node, NDJSON);
    assert_eq!(http.send(POST, "0").status, 0, "there is no plain HTTP");
    http.tls = over_tls(&site, &node, None).tls;
    let login = |encoded: &str| http.with("Authorization", &format!("Basic {encoded}"));
    let (bob, wrong) = (login("Ym9iOmI="), login("Ym9iOmM="));
    let code = |http: &Http| http.send(POST, "1").json["error_code"].as_u64();
    assert_eq!([&http, &wrong, &bob].map(code), [Some(40101), Some(40101), Some(40301)]);

    let admin = || site.connect(&node, "SASL_SSL", ADA).unwrap();
    let grant = |operation| {
        let acl = allow(operation, Resource::topic("t"));
        let acl = Acl { principal: Principal::user("bob"), host: "*".into(), ..acl };
        admin().access().create_acls(&[acl]).unwrap();
    };
    grant(Operation::Write);
    assert_eq!(code(&bob), Some(40401), "writing does not include creating");
    grant(Operation::Create);
    assert_eq!(code(&bob), None);
    assert_eq!(values(&stored(admin(), "t")), ["1"]);
}

#[test]
fn a_user_over_its_quota_gets_429_and_stores_nothing_more() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &["quota.window.num=101"]);
    create(&node, "t", 1, &[]);
    let entity = QuotaEntity::from_components([("user", None)]).unwrap();
    node.client().access().alter_quotas(&entity, &[("producer_byte_rate", Some(100.0))]).unwrap();
    let http = gateway(&node, NDJSON);
    http.call(POST, format!("\"{}\"", "x".repeat(100_000)));
    let reply = http.send(POST, "2");
    assert!(reply.status == 429 && reply.head.contains("retry-after: "), "{}", reply.head);
    assert_eq!(stored(node.client(), "t").len(), 1);
    node.client().access().alter_quotas(&entity, &[("producer_byte_rate", Some(1e9))]).unwrap();
    http.call(POST, "3");
}

#[test]
fn only_pages_of_the_listed_origins_may_call_the_gateway() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(
        data.path(),
        1,
        &["millrace.gateway.origins=https://desk.example", "millrace.memory.bytes=268435456"],
    );
    create(&node, "t", 1, &[]);
    let http = gateway(&node, NDJSON);
    for (name, value) in [
        ("Origin", "https://other.example"),
        ("Origin", "null"),
        ("Sec-Fetch-Site", "cross-site"),
        ("Host", "rebound.example"),
    ] {
        let reply = http.with(name, value).send(POST, "1");
        assert!(reply.status == 403 && !reply.head.contains("access-control"), "{name}: {value}");
    }
    let page = http.with("Origin", "https://desk.example").with("Sec-Fetch-Site", "cross-site");
    let preflight = page.with("Access-Control-Request-Headers", "content-type");
    let preflight = preflight.send("OPTIONS /topics/t/records", "");
    assert!(preflight.head.contains("access-control-allow-headers: content-type"));
    for (body, status) in [("2", 200), ("{", 400), (&" ".repeat(3 << 20), 413)] {
        let reply = page.send(POST, body);
        assert_eq!(reply.status, status);
        assert!(reply.head.contains("access-control-allow-origin: https://desk.example"));
    }
    assert_eq!(values(&stored(node.client(), "t")), ["2"]);
    let protobuf = http.with("Content-Type", "application/x-protobuf");
    let reply = protobuf.send_bytes("POST /v1/logs", &vec![0; 3 << 20]);
    assert!(reply.status == 413 && reply.head.contains("x-protobuf"), "{}", reply.head);

    let other = tempfile::tempdir().unwrap();
    let error = Node::startup_error(other.path(), 1, &["millrace.gateway.origins=https://a/"]);
    assert!(error.contains("is not an origin"), "{error}");
}
