//! The read-only routes, and the ACLs of all routes.

use client::NewTopic;
use security::{Acl, Operation, Principal, Resource};
use serde_json::json;

use super::proxy::{Proxy, error_code};
use crate::access::guarded::{AUTHORIZER, allow};
use crate::gateway::http::{gateway, stored};
use crate::node::records::create;
use crate::security::site::{ADA, PLAIN, Site};

#[test]
fn topics_partitions_and_the_cluster_are_described_as_by_the_proxy() {
    let proxy = Proxy::start(&[]);
    create(&proxy.node, "a", 1, &[("retention.ms", "1000")]);
    let get = |path: &str| proxy.v3().call(&format!("GET {path}"), "");
    assert_eq!(get("/topics"), json!(["a", "t"]));
    let topic = get("/topics/a");
    assert_eq!([&topic["name"], &topic["configs"]["retention.ms"]], ["a", "1000"]);
    assert_eq!(topic["configs"]["cleanup.policy"], "delete");
    let node = &topic["partitions"][0]["leader"];
    let replicas = json!([{"broker": node, "leader": true, "in_sync": true}]);
    let partition = |index: i32| json!({"partition": index, "leader": node, "replicas": replicas});
    assert_eq!(get("/topics/t/partitions"), json!([partition(0), partition(1), partition(2)]));
    assert_eq!(get("/topics/t/partitions/2"), partition(2));

    assert_eq!([get("/"), get("/brokers")], [json!({}), json!({ "brokers": [node] })]);
    proxy.v2("json").call("POST /topics/t/partitions/1", json!({ "records": [{}, {}] }));
    let offsets = get("/topics/t/partitions/1/offsets");
    assert_eq!(offsets, json!({ "beginning_offset": 0, "end_offset": 2 }));

    let (id, list) = (proxy.cluster_id(), get("/v3/clusters"));
    let cluster = get(&format!("/v3/clusters/{id}"));
    assert_eq!((&list["kind"], &list["data"]), (&json!("KafkaClusterList"), &json!([cluster])));
    let url = format!("{}/v3/clusters/{id}", proxy.node.http_url("gateway"));
    assert_eq!(cluster["metadata"]["self"], url);
    for (request, code) in [
        ("GET /topics/missing", 40401),
        ("GET /topics/missing/partitions", 40401),
        ("GET /topics/t/partitions/3", 40402),
        ("GET /topics/t/partitions/3/offsets", 40402),
        ("GET /v3/clusters/other", 404),
        ("GET /topics/t/other", 404),
        ("DELETE /topics/t", 405),
        ("POST /v3/clusters", 405),
    ] {
        assert_eq!(error_code(&proxy.v3(), request, ""), code, "{request}");
    }
    assert_eq!(get("/topics"), json!(["a", "t"]), "reading creates no topic");
}

#[test]
fn topics_and_schemas_have_the_acls_of_the_user() {
    let site = Site::new();
    let users =
        "sasl.jaas.config=PlainLoginModule required user_ada=\"right-secret\" user_bob=\"b\";";
    let listen = "millrace.gateway.listen=127.0.0.1:0";
    let (node, _log) =
        site.start("SASL_PLAINTEXT", &[PLAIN, users, AUTHORIZER, "super.users=User:ada", listen]);
    let admin = || site.connect(&node, "SASL_PLAINTEXT", ADA).unwrap();
    for name in ["own", "secret"] {
        let configs = Default::default();
        let new = NewTopic { name: name.into(), partitions: Some(1), replication: None, configs };
        admin().create_topic(&new).unwrap();
    }
    let grant = |operation, topic| {
        let acl = allow(operation, Resource::topic(topic));
        let acl = Acl { principal: Principal::user("bob"), host: "*".into(), ..acl };
        admin().access().create_acls(&[acl]).unwrap();
    };
    let login = |basic| gateway(&node, "application/json").with("Authorization", basic);
    let (ada, bob) = (login("Basic YWRhOnJpZ2h0LXNlY3JldA=="), login("Basic Ym9iOmI="));
    grant(Operation::Write, "own");
    assert_eq!(bob.call("GET /topics", ""), json!(["own"]));
    assert_eq!(bob.call("GET /topics/own/partitions/0", "")["partition"], 0);
    for path in [
        "own",
        "secret",
        "missing",
        "secret/partitions",
        "secret/partitions/0",
        "secret/partitions/0/offsets",
    ] {
        assert_eq!(error_code(&bob, &format!("GET /topics/{path}"), ""), 40301, "{path}");
    }
    grant(Operation::DescribeConfigs, "own");
    assert_eq!(bob.call("GET /topics/own", "")["name"], "own");

    let id = bob.call("GET /v3/clusters", "")["data"][0]["cluster_id"].clone();
    let post = |topic| format!("POST /v3/clusters/{}/topics/{topic}/records", id.as_str().unwrap());
    let inline = |subject: &str, schema: &str| json!({"value": {"type": "AVRO", "subject": subject, "schema": schema, "data": 1}});
    let secret = ada.call(&post("secret"), inline("secret-value", "\"int\""));
    let by_id =
        json!({"schema_id": secret["value"]["schema_id"], "subject_name_strategy": "RECORD_NAME"});
    let latest = json!({"value": {"subject": "secret-value", "data": 1}});
    assert_eq!(error_code(&bob, &post("secret"), inline("own-value", "\"int\"")), 40301);
    for body in [&latest, &json!({"value": by_id}), &inline("secret-value", "\"int\"")] {
        assert_eq!(error_code(&bob, &post("own"), body), 40301, "{body}");
    }
    grant(Operation::Describe, "secret");
    assert_eq!(error_code(&bob, &post("own"), inline("secret-value", "\"long\"")), 40301);
    for body in [latest, inline("secret-value", "\"int\""), inline("own-value", "\"long\"")] {
        assert_eq!(bob.call(&post("own"), body)["value"]["schema_version"], 1);
    }
    assert_eq!(stored(admin(), "own").len(), 3);
}
