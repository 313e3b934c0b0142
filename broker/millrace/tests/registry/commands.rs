//! `millrace schema`, and `produce` and `consume` with schemas.

use std::process::Output;

use crate::node::Node;
use crate::security::site::{millrace, stdout};

fn failure(output: Output) -> String {
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn schemas_are_managed_and_records_converted_from_the_command_line() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    let run = |line: &str, input: &str| {
        millrace(&[line.split(' ').collect(), vec!["--bootstrap", &node.address]].concat(), input)
    };
    let order = "syntax = 'proto3'; import 'm.proto'; message A {} message Order { M total = 1; }";
    stdout(run(
        "schema register money - --type protobuf",
        "syntax = 'proto3'; message M { int32 cents = 1; }",
    ));
    let registered = stdout(run(
        "schema register t-value - --type protobuf --reference m.proto=money:latest",
        order,
    ));
    assert_eq!(registered, "the schema is version 1 of t-value, with id 2 and type PROTOBUF\n");
    stdout(run("schema register t-key -", "\"long\""));
    assert!(stdout(run("schema list", "")).contains("t-value  1        2   PROTOBUF"));
    assert_eq!(stdout(run("schema get --id 3", "")), "\"long\"\n");
    assert!(stdout(run("schema check t-key -", "\"double\"")).contains("is compatible"));
    assert!(failure(run("schema check t-key -", "\"int\"")).contains("TYPE_MISMATCH"));
    assert_eq!(stdout(run("schema compatibility t-key --set none", "")), "NONE\n");

    let produce =
        "produce t -k = --key-encoding schema --value-encoding schema --value-message Order";
    stdout(run(produce, "7={\"total\": {\"cents\": 5}}\n"));
    assert!(failure(run(produce, "\"seven\"={}\n")).contains("line 1 has a key"));
    stdout(run("produce t", "plain\n"));
    let consumed =
        stdout(run("consume t --key-encoding schema --value-encoding schema --format %k=%s,", ""));
    assert!(
        consumed.starts_with("7={\"total\":{\"cents\":5}},") && consumed.ends_with("=plain,"),
        "{consumed}"
    );

    assert!(failure(run("schema delete money", "")).contains("42206"));
    assert_eq!(
        stdout(run("schema delete t-key --permanent", "")),
        "permanently deleted version 1 of t-key\n"
    );
    assert!(failure(run("schema get t-key", "")).contains("40401"));

    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("order.json");
    std::fs::write(&file, r#"{"type":"record","name":"O","fields":[]}"#).unwrap();
    let registered = stdout(run(&format!("schema register o {}", file.display()), ""));
    assert!(registered.ends_with("type AVRO\n"), "{registered}");
}
