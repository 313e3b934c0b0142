//! Schemas and records that exhaust the worker process, and workers that die.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::rest::{Rest, avro, produce, store_records};
use crate::node::console::Console;
use crate::node::records::create;
use crate::node::{Node, eventually, memory_peak_kib};

pub const BUDGET: &str = "millrace.memory.bytes=268435456";
pub const RESIDENT_KIB_MAX: u64 = 320 << 10;
const PRODUCE: &str = "POST /api/topics/t/records";

/// The fields of `/proc/PID/stat`, from the state on.
fn stat(pid: i32) -> Option<Vec<String>> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(text.rsplit_once(") ")?.1.split(' ').map(Into::into).collect())
}

fn worker(node: &Node) -> Option<i32> {
    let entries = std::fs::read_dir("/proc").unwrap();
    let mut pids = entries.filter_map(|it| it.ok()?.file_name().to_str()?.parse::<i32>().ok());
    pids.find(|pid| stat(*pid).is_some_and(|fields| fields[1] == node.id().to_string()))
}

fn cpu_ticks(pid: i32) -> u64 {
    stat(pid).map_or(0, |fields| fields[11].parse().unwrap())
}

/// Waits for a worker other than `except` that has used clearly more than `ticks` of CPU time.
fn busy_worker(node: &Node, except: Option<i32>, ticks: u64) -> i32 {
    let is_busy = |pid: &i32| Some(*pid) != except && cpu_ticks(*pid) > ticks + 30;
    eventually("a worker is busy", || worker(node).filter(is_busy))
}

fn signal(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// A node whose subject `slow` takes time exponential in the depth of a record. The count of steps
/// does not look into `then`.
fn start_with_slow_schema(data: &Path) -> (Node, Console) {
    let node = Node::start(data, 1, &[BUDGET]);
    create(&node, "t", 1, &[]);
    let branch = json!({"items": {"$ref": "#"}});
    let schema = json!({"if": {"type": "array"}, "then": {"allOf": [branch, branch]}});
    let body = json!({"schemaType": "JSON", "schema": schema.to_string()});
    Rest::of(&node).register("slow", &body).unwrap();
    let console = Console::at(&node.http_url("console"));
    (node, console)
}

/// A larger record gets more CPU time.
fn nested(depth: usize, padding: usize) -> Value {
    let json = "[".repeat(depth) + &"]".repeat(depth) + &" ".repeat(padding);
    json!({"value": {"schema": {"subject": "slow", "json": json}}})
}

/// Sends a request to the console, and does not wait for the response.
fn send(node: &Node, line: &str, body: &Value) -> TcpStream {
    let (head, body) = ("Host: localhost\r\nContent-Type: application/json", body.to_string());
    let request =
        format!("{line} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut socket =
        TcpStream::connect(node.http_url("console").trim_start_matches("http://")).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    socket
}

/// Ends a request that is still in progress.
fn abandon(mut socket: TcpStream) {
    socket.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert!(response.contains("its client has gone"), "{response}");
}

#[test]
fn the_worker_starts_on_first_use_is_replaced_and_ends_with_its_node() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let rest = Rest::of(&node);
    assert_eq!((rest.get("/subjects"), worker(&node)), (Ok(json!([])), None));
    assert_eq!(rest.register("s", &avro(&["a"])), Ok(1));
    let first = worker(&node).unwrap();
    signal(first, Signal::KILL);
    assert_eq!(rest.register("s", &avro(&["a", "b"])), Err(409));
    let second = worker(&node).unwrap();
    assert_ne!(first, second);
    node.kill();
    eventually("the worker ends", || stat(second).is_none_or(|it| it[0] == "Z").then_some(()));
}

#[test]
fn a_schema_that_exhausts_the_workers_memory_fails_only_its_request() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[BUDGET]);
    let rest = Rest::of(&node);
    let numbers = format!(r#"{{"default":[{}0]}}"#, "0,".repeat(490_000));
    let conditions = r#"{"if":"#.repeat(95) + &numbers + &"}".repeat(95);
    let (namespace, aliases) = ("n".repeat(1_990), vec!["a"; 245_000]);
    let aliased = json!({
        "type": "fixed", "size": 1, "name": "a", "namespace": namespace, "aliases": aliases
    });
    let messages: Vec<String> = (0..55_000).map(|n| format!("message m{n}{{}}")).collect();
    let package = format!("syntax='proto3';package {};{}", "p".repeat(1_980), messages.concat());
    let schemas = [("JSON", conditions), ("AVRO", aliased.to_string()), ("PROTOBUF", package)];
    for (schema_type, schema) in schemas {
        let body = json!({"schemaType": schema_type, "schema": schema});
        let checked = rest.call("POST /compatibility/subjects/s/versions", &body);
        assert_eq!(checked, Err(42201), "{schema_type}");
        assert_eq!(rest.register("s", &avro(&["a"])), Ok(1));
    }
    assert!(memory_peak_kib(&node) + (48 << 10) < RESIDENT_KIB_MAX);
}

#[test]
fn a_record_that_exhausts_the_workers_cpu_time_fails_only_its_request() {
    let data = tempfile::tempdir().unwrap();
    let (_node, console) = start_with_slow_schema(data.path());
    let reply = console.send(PRODUCE, nested(60, 0));
    assert_eq!(reply.status, 422);
    assert!(reply.json["error"].as_str().unwrap().contains("CPU time"), "{}", reply.json);
    console.call(PRODUCE, nested(3, 0));
}

#[test]
fn a_job_whose_worker_is_killed_is_retried_once() {
    let data = tempfile::tempdir().unwrap();
    let (node, console) = start_with_slow_schema(data.path());
    let ticks = cpu_ticks(worker(&node).unwrap());
    std::thread::scope(|scope| {
        let request = scope.spawn(|| console.send(PRODUCE, nested(60, 900_000)));
        let first = busy_worker(&node, None, ticks);
        signal(first, Signal::KILL);
        signal(busy_worker(&node, Some(first), 0), Signal::KILL);
        assert_eq!(request.join().unwrap().status, 503);
    });
    console.call(PRODUCE, nested(3, 0));
}

#[test]
fn a_job_stops_when_its_client_goes() {
    let data = tempfile::tempdir().unwrap();
    let (node, console) = start_with_slow_schema(data.path());
    let ticks = cpu_ticks(worker(&node).unwrap());
    let socket = send(&node, PRODUCE, &nested(60, 900_000));
    let busy = busy_worker(&node, None, ticks);
    // A stopped worker never reaches its CPU limit, and the client can still read after this.
    signal(busy, Signal::STOP);
    abandon(socket);
    assert_eq!(stat(busy), None);
    console.call(PRODUCE, nested(3, 0));
}

#[test]
fn a_slow_compatibility_check_does_not_hold_up_other_changes() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    // Only the check parses versions that are of another type than the new one.
    let messages: String = (0..20_000).map(|number| format!("message M{number}{{}}")).collect();
    let record = |version: i32| {
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": version, "magic": 1});
        let value = json!({
            "subject": "s", "version": version, "id": version, "schemaType": "PROTOBUF",
            "schema": format!("package p{version}; {messages}")
        });
        (key.to_string().into_bytes(), Some(value.to_string().into_bytes()))
    };
    store_records(&node, (1..=20).map(record));
    let (rest, level) = (Rest::of(&node), json!({"compatibility": "BACKWARD_TRANSITIVE"}));
    rest.call("PUT /config/s", &level).unwrap();
    let socket = send(&node, "POST /api/registry/subjects/s/versions", &avro(&["a"]));
    signal(busy_worker(&node, None, 0), Signal::STOP);
    let changed = rest.call("PUT /config/other", &level);
    abandon(socket);
    assert_eq!(changed, Ok(level));
}

#[test]
fn a_search_finds_each_decoded_match_once_beside_a_record_that_exhausts_the_worker() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[BUDGET]);
    create(&node, "t", 1, &[("retention.ms", "-1")]);
    let rest = Rest::of(&node);
    let symbols = json!({"type": "enum", "name": "E", "symbols": ["needle", "h".repeat(1_000)]});
    let list = json!({"type": "array", "items": symbols});
    for (id, (subject, schema)) in (1..).zip([("t-value", &symbols), ("lists", &list)]) {
        assert_eq!(rest.register(subject, &json!({"schema": schema.to_string()})), Ok(id));
    }
    let value = |offset: i64| match (offset, offset % 500) {
        // 8,192 long symbols are more than a worker may return.
        (4_750, _) => [&[0u8, 0, 0, 0, 2, 0x80, 0x80, 1][..], &[2; 8_192], &[0]].concat(),
        (_, 0) => vec![0, 0, 0, 0, 1, 0],
        (_, 1) => b"a plain needle".to_vec(),
        (_, 2) => vec![0, 0, 0, 0, 2, 2, 0, 0],
        (_, 3) => vec![0, 0, 0, 0, 9, 0],
        (_, 4) => vec![0, 0, 0, 0, 1, 8],
        _ => vec![0, 0, 0, 0, 1, 2],
    };
    let values: Vec<_> = (0..6_000).map(|offset| Some(value(offset))).collect();
    produce(&mut node.client(), "t", 0, &values).unwrap();
    let console = Console::at(&node.http_url("console"));
    let expected: Vec<i64> = (0..6_000).filter(|offset| offset % 500 < 3).collect();
    for from in ["oldest", "newest"] {
        let query = json!({"from": from, "limit": 20, "filter": {"text": "needle"}});
        let found = console.search_all("t", query);
        let mut offsets: Vec<i64> = found.iter().map(|it| it["offset"].as_i64().unwrap()).collect();
        offsets.sort_unstable();
        assert_eq!(offsets, expected, "{from}");
    }
}
