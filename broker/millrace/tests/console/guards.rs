//! Who may reach the console, and what it does with bad requests.

use std::net::TcpListener;

use serde_json::json;

use crate::node::Node;
use crate::node::console::Console;

#[test]
fn foreign_and_malformed_requests_get_an_error_and_change_nothing() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let console = Console::at(&node.http_url("console"));
    let page = console.send("GET /", "");
    assert!(
        page.status == 200 && page.head.contains("content-security-policy: default-src 'none'")
    );
    let create = |console: &Console, body: &str| console.send("POST /api/topics", body).status;
    for (name, value, status) in [
        ("Host", "evil.example", 403),
        ("Origin", "http://evil.example", 403),
        ("Sec-Fetch-Site", "cross-site", 403),
        ("Content-Type", "text/plain", 415),
    ] {
        assert_eq!(create(&console.with(name, value), r#"{"name":"t"}"#), status, "{name}");
    }
    for (body, status) in [
        ("{", 400),
        (r#"{"name":"t","partitons":1}"#, 400),
        (r#"{"name":"a b"}"#, 400),
        (r#"{"name":"t","configs":{"retention.ms":"x"}}"#, 400),
        (&format!(r#"{{"name":"{}"}}"#, "x".repeat(100_000)), 400),
        (&"[".repeat(100_000), 400),
        (&" ".repeat(5 << 20), 413),
    ] {
        assert_eq!(create(&console, body), status, "{body:.40}");
    }
    assert_eq!(console.get("topics"), json!([]));
    for path in ["/../Cargo.toml", "/api/topics/t", "/api/groups/g", "/api/nothing"] {
        assert_eq!(console.send(&format!("GET {path}"), "").status, 404, "{path}");
    }
}

#[test]
fn without_a_login_a_console_off_loopback_is_read_only_unless_the_key_says_otherwise() {
    for (key, status) in [(None, 403), (Some("millrace.console.read.only=false"), 200)] {
        let data = tempfile::tempdir().unwrap();
        let settings: Vec<_> =
            key.into_iter().chain(["millrace.console.listen=0.0.0.0:0"]).collect();
        let node = Node::start(data.path(), 1, &settings);
        let console = Console::at(&node.http_url("console"));
        assert_eq!(console.get("session")["readOnly"], status == 403);
        assert_eq!(console.send("POST /api/topics", json!({ "name": "t" })).status, status);
        assert_eq!(console.get("topics").as_array().unwrap().len(), usize::from(status == 200));
    }
}

#[test]
fn only_the_usual_port_is_replaced_when_it_is_in_use() {
    let (data, host) = (tempfile::tempdir().unwrap(), crate::node::address::own_host());
    let _taken = [8080, 8085].map(|port| TcpListener::bind((host, port)));
    let error =
        Node::startup_error(data.path(), 1, &[&format!("millrace.console.listen={host}:8085")]);
    assert!(error.contains("set millrace.console.listen to a free address"), "{error}");
    let node = Node::start(data.path(), 1, &[&format!("millrace.console.listen={host}:8080")]);
    let url = node.http_url("console");
    assert!(!url.ends_with(":8080"), "{url}");
    assert_eq!(Console::at(&url).get("session")["node"], 1);
}
