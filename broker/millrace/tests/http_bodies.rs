//! What the console, the registry and the gateway have in common in reading a request's body.

use std::io::Write;

use crate::gateway::http::padded;
use crate::node::Node;
use crate::node::console::{Console as Http, next_status};
use crate::node::process::CapturedLog;
use crate::security::site::{PLAIN, Site};

const PORTS: [&str; 3] = [
    "millrace.console.listen=127.0.0.1:0",
    "millrace.registry.listen=127.0.0.1:0",
    "millrace.gateway.listen=127.0.0.1:0",
];
const REGISTRY: &str = "schema.registry.url";
const JSON: &str = "application/json";
const SCHEMA: &str = r#"{"schema":"\"string\""}"#;

#[test]
fn json_may_begin_with_a_byte_order_mark() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &PORTS);
    for (port, path, media_type, body) in [
        ("console", "/api/topics", JSON, r#"{"name":"t"}"#),
        (REGISTRY, "/subjects/s/versions", JSON, SCHEMA),
        ("gateway", "/consumers/g", "application/vnd.kafka.v2+json", r#"{"name":"one"}"#),
        ("gateway", "/topics/t", "application/vnd.kafka.json.v2+json", r#"{"records":[{}]}"#),
        ("gateway", "/topics/t/records", "application/x-ndjson", "{}"),
        ("gateway", "/v1/logs", JSON, "{}"),
    ] {
        let http = Http::at(&node.http_url(port)).with("Content-Type", media_type);
        http.call(&format!("POST {path}"), format!("\u{feff}{body}"));
    }
}

/// A request that succeeds for each port.
const REQUESTS: [(&str, &str, &str); 3] = [
    ("console", "POST /api/topics", r#"{"name":"t"}"#),
    (REGISTRY, "POST /subjects/s/versions", SCHEMA),
    ("gateway", "POST /v1/logs", "{}"),
];
const LARGE_BYTES: usize = 2_000_000;

/// Its large bodies may take 5 MB on each port.
fn node_with_login(site: &Site) -> (Node, CapturedLog) {
    let users = "sasl.jaas.config=PlainLoginModule required user_bob=\"b\";";
    let settings = [PLAIN, users, "millrace.memory.bytes=268435456"];
    site.start("SASL_PLAINTEXT", &[PORTS, settings].concat())
}

/// A body as it is sent, with the header that announces it.
struct Framed {
    header: (&'static str, String),
    text: String,
}

fn sized(text: String) -> Framed {
    Framed { header: ("Content-Length", text.len().to_string()), text }
}

fn chunked(text: String) -> Framed {
    let text = format!("{:x}\r\n{text}\r\n0\r\n\r\n", text.len());
    Framed { header: ("Transfer-Encoding", "chunked".to_owned()), text }
}

/// Calls `meanwhile` while `count` requests stall in their bodies, and returns their statuses.
fn stall(
    http: &Http,
    request: &str,
    count: usize,
    body: &Framed,
    meanwhile: impl Fn(),
) -> Vec<u16> {
    let http = http.with(body.header.0, &body.header.1).with("Expect", "100-continue");
    let (first, rest) = body.text.split_at(20_000);
    let begin = |_| {
        let (mut socket, status) = http.first_status(request, "");
        assert_eq!(status, 100, "Java's client hangs on an earlier 401");
        socket.write_all(first.as_bytes()).unwrap();
        socket
    };
    let stalled: Vec<_> = (0..count).map(begin).collect();
    meanwhile();
    let finish = |mut socket: std::net::TcpStream| {
        socket.write_all(rest.as_bytes()).expect("the whole body is read");
        next_status(&mut socket)
    };
    stalled.into_iter().map(finish).collect()
}

#[test]
fn a_body_without_a_login_is_read_to_its_end_but_takes_no_memory_from_users() {
    for frame in [sized, chunked] {
        let site = Site::new();
        let (node, _log) = node_with_login(&site);
        for (port, request, json) in REQUESTS {
            let stranger = Http::at(&node.http_url(port));
            let bob = stranger.with("Authorization", "Basic Ym9iOmI=");
            let body = frame(padded(json, LARGE_BYTES));
            let case = format!("{request} with {}", body.header.0);
            let call = || assert_eq!(stall(&bob, request, 1, &body, || ()), [200], "{case}");
            assert_eq!(stall(&stranger, request, 4, &body, call), [401; 4], "{case}");
        }
    }
}

#[test]
fn the_routes_of_the_console_that_need_no_login_have_a_small_limit_of_their_own() {
    let site = Site::new();
    let (node, _log) = node_with_login(&site);
    let stranger = Http::at(&node.http_url("console"));
    let login = |bytes| padded(r#"{"user":"bob","password":"b"}"#, bytes);
    stranger.call("POST /api/session", login(64 << 10));
    for request in ["POST /api/session", "POST /api/login", "POST /"] {
        assert_eq!(stranger.send(request, login((64 << 10) + 1)).status, 413, "{request}");
    }

    let bob = stranger.with("Authorization", "Basic Ym9iOmI=");
    let call = || drop(bob.call("POST /api/topics", padded(r#"{"name":"t"}"#, 4 << 20)));
    let body = sized(padded("{}", 64 << 10));
    assert_eq!(stall(&stranger, "POST /api/session", 30, &body, call), [400; 30]);
}
