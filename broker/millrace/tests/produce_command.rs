//! `millrace produce` with files as editors save them.

use std::io::Write;
use std::process::{Command, Stdio};

use client::Start;

use crate::node::Node;
use crate::node::records::create;

const WINDOWS_FILE: &[u8] = b"\xef\xbb\xbfa:1\r\nb:NULL\r\n";

type KeyValue = (Option<Vec<u8>>, Option<Vec<u8>>);

fn round_trip(node: &Node, topic: &str, flags: &[&str]) -> Vec<KeyValue> {
    create(node, topic, 1, &[]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(["produce", topic, "-b", &node.address, "-k", ":", "--null", "NULL"]).args(flags);
    let mut child = command.stdin(Stdio::piped()).spawn().expect("the binary runs");
    child.stdin.take().expect("it is piped").write_all(WINDOWS_FILE).expect("the write succeeds");
    assert!(child.wait().expect("it exits").success());
    let mut client = node.client();
    let mut reader = client.reader(topic, None, Start::Beginning).expect("the topic exists");
    let mut records = Vec::new();
    while reader.lag().expect("the end is known") > 0 {
        records.extend(reader.read().expect("records are read"));
    }
    records.into_iter().map(|record| (record.key, record.value)).collect()
}

#[test]
fn a_byte_order_mark_and_windows_line_ends_are_stripped_unless_raw() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 1, &[]);
    let some = |text: &str| Some(text.as_bytes().to_vec());
    assert_eq!(round_trip(&node, "text", &[]), [(some("a"), some("1")), (some("b"), None)]);
    let unchanged = [(some("\u{feff}a"), some("1\r")), (some("b"), some("NULL\r"))];
    assert_eq!(round_trip(&node, "raw", &["--raw"]), unchanged);
}
