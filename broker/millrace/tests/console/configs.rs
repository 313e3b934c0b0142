//! The configs of the nodes and of the cluster.

use serde_json::{Value, json};

use super::rights::Operators;
use crate::node::records::create;

fn entry(configs: &Value, name: &str) -> Value {
    configs.as_array().unwrap().iter().find(|it| it["name"] == name).cloned().unwrap_or_default()
}

#[test]
fn a_value_comes_from_the_node_the_cluster_or_the_file_in_that_order() {
    const KEY: &str = "log.retention.ms";
    let site = Operators::start(&["log.retention.ms=1000000"]);
    site.grant("AlterConfigs", "Cluster", "kafka-cluster");
    let in_effect = || {
        let found = entry(&site.bob.get("configs/1"), KEY);
        format!("{} {}", found["source"].as_str().unwrap(), found["value"].as_str().unwrap())
    };
    assert_eq!(in_effect(), "file 1000000");
    assert_eq!(entry(&site.bob.get("configs")["configs"], KEY)["source"], "default");
    for (route, value, expected) in [
        ("configs", json!("1d"), "cluster 86400000"),
        ("configs/1", json!("2000000"), "node 2000000"),
        ("configs/1", Value::Null, "cluster 86400000"),
    ] {
        site.bob.call(&format!("PATCH /api/{route}"), json!({ KEY: value }));
        assert_eq!(in_effect(), expected);
    }
    let defaults = site.bob.get("configs")["configs"].take();
    let stored = entry(&defaults, KEY);
    assert_eq!([&stored["source"], &stored["deletesRecords"]], [&json!("cluster"), &json!(true)]);
    for name in ["log.dirs", "cordoned.log.dirs", "ssl.key.password"] {
        assert_eq!(entry(&defaults, name), Value::Null, "{name} can have no cluster default");
    }
    site.audited("User:bob", "set log.retention.ms");

    for body in [
        json!({ "log.retension.ms": "1" }),
        json!({ "log.dirs": "/elsewhere" }),
        json!({ KEY: "soon" }),
        json!({ KEY: 1 }),
    ] {
        assert_eq!(site.bob.send("PATCH /api/configs/1", &body).status, 400, "{body}");
    }
    assert_eq!(in_effect(), "cluster 86400000");
}

#[test]
fn keys_without_an_effect_are_marked() {
    let site = Operators::start(&[]);
    for configs in [site.ada.get("configs")["configs"].take(), site.ada.get("configs/1")] {
        let no_effect = |name| entry(&configs, name)["noEffect"].take();
        assert_eq!([no_effect("num.io.threads"), no_effect("log.retention.ms")], [true, false]);
    }
}

#[test]
fn a_topic_shows_its_retention_only_to_a_user_who_may_describe_its_configs() {
    let site = Operators::start(&[]);
    create(&site.node, "t", 1, &[("retention.ms", "5000"), ("retention.bytes", "-1")]);
    site.grant("Describe", "Topic", "t");
    let cleanup = json!({ "deletes": true, "retentionMs": 5000, "retentionBytes": null });
    assert_eq!(site.ada.get("topics")[0]["cleanup"], cleanup);
    let topic = site.bob.get("topics")[0].take();
    assert!(topic["cleanup"].is_null() && topic["readOnly"] == false, "{topic}");
}

#[test]
fn sensitive_values_are_never_returned() {
    let site = Operators::start(&[
        "millrace.console.connect.url=http://ada:hush@127.0.0.1:1",
        "sasl.oauthbearer.token.endpoint.url=https://ada:hush@127.0.0.1:1",
    ]);
    let stored = [("my.plugin.setting".to_owned(), Some("hush".to_owned()))];
    let defaults = client::ConfigResource::BrokerDefaults;
    client::Configs::of(&mut site.node.client()).alter(&defaults, &stored, false).unwrap();
    let (of_node, of_cluster) = (site.ada.get("configs/1"), site.ada.get("configs"));
    for name in ["millrace.console.connect.url", "sasl.oauthbearer.token.endpoint.url"] {
        assert_eq!(entry(&of_node, name)["sensitive"], true, "{name}");
    }
    assert_eq!(entry(&of_cluster["configs"], "my.plugin.setting")["sensitive"], true);
    assert!(!format!("{of_node}{of_cluster}").contains("hush"));

    site.ada.call("PATCH /api/configs", json!({ "my.plugin.setting": null }));
    assert_eq!(entry(&site.ada.get("configs")["configs"], "my.plugin.setting"), Value::Null);
}
