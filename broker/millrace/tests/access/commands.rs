//! `millrace acl|role|user|quota`, the first users, the format gate, and the audit log.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::Value;

use super::guarded::{AUTHORIZER, Guarded};
use super::rules::metadata;
use crate::node::requests::alter_broker;
use crate::node::{Node, eventually};
use crate::upgrade::{MANUAL, update};

/// Runs the command line with `input`, and returns its output or its error, in single spaces.
pub(super) fn millrace(node: &Node, line: &str, input: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    command.args(line.split(' ')).args(["-b", &node.address]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    child.stdin.take().expect("it is piped").write_all(input.as_bytes()).expect("it reads");
    let output = child.wait_with_output().expect("it exits");
    let words =
        |bytes| String::from_utf8(bytes).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(words(output.stdout)) } else { Err(words(output.stderr)) }
}

/// Runs lines of the form `command => text in its output`, or `command !> text in its error`.
fn transcript(node: &Node, lines: &[&str]) {
    for line in lines {
        let succeeds = line.contains(" => ");
        let (command, expected) = line.split_once(if succeeds { " => " } else { " !> " }).unwrap();
        let (input, command) = command.split_once(" | ").unwrap_or(("", command));
        let outcome = millrace(node, command, input);
        let (Ok(printed) | Err(printed)) = &outcome;
        assert!(outcome.is_ok() == succeeds && printed.contains(expected), "{line}: {outcome:?}");
    }
}

#[test]
fn the_commands_manage_acls_roles_users_and_quotas() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 1, &[AUTHORIZER, "super.users=User:ANONYMOUS"]);
    transcript(
        &node,
        &[
            "acl add --allow Role:r --consumer --topic or --group g --prefixed => Role:r Read Group",
            "acl add --deny User:a --operation all --topic * --host 10.0.0.1 => Deny User:a All",
            "acl list --topic orders => Literal * 10.0.0.1 Allow Role:r Read Topic Prefixed or *",
            "acl list --principal User:b -o json => []",
            "acl add --allow User:a --operation write --group g !> not an operation on a Group",
            "acl add --allow alice --operation read --topic t !> such as User:alice",
            "acl remove --allow Role:r --consumer --topic or --group g --prefixed => removed 3",
            "acl remove --allow Role:r --operation read --topic or !> no such ACL",
            "role add r a User:b => added User:a, User:b to Role:r",
            "role remove r c !> User:c is not a member",
            "role remove Role:r a => removed User:a",
            "role list => role member r User:b",
            "role add r * !> one user",
            "pw | user set a --iterations 4097 => set the password",
            "user set b !> the password is empty",
            "user list => a SCRAM-SHA-256 4097 a SCRAM-SHA-512 4097",
            "user delete a => deleted user a",
            "user delete a !> does not exist",
            "quota set --user a --default-client-id producer_byte_rate=1024 => user=a, client-id=<default>",
            "quota list => a <default> - producer_byte_rate 1024",
            "quota set --ip 10.0.0.1 producer_byte_rate=1 !> connection_creation_rate",
            "quota remove --user a --default-client-id => removed",
            "quota list -o json => []",
        ],
    );
}

#[test]
fn bootstrap_users_are_created_once_and_do_not_return_after_their_deletion() {
    let data = tempfile::tempdir().expect("a directory");
    let first = ["millrace.bootstrap.scram.users=SCRAM-SHA-512=[name=admin,password=secret]"];
    let node = Node::start(data.path(), 1, &first);
    transcript(&node, &["user list => admin SCRAM-SHA-512 4096", "user delete admin => deleted"]);
    assert!(node.stop().success());
    let node = Node::start(data.path(), 1, &first);
    transcript(&node, &["user list -o json => []", "acl list !> No Authorizer is configured"]);
}

#[test]
fn nothing_is_stored_before_the_format_version_is_finalized() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 1, &["millrace.format.auto.finalize=false"]);
    let rejected = "role add r a !> needs millrace.format.version 3";
    transcript(&node, &[rejected, "role list -o json => []"]);
}

#[test]
fn a_subnet_is_rejected_until_every_node_can_enforce_it() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 1, &[MANUAL, AUTHORIZER, "super.users=User:ANONYMOUS"]);
    let add = "acl add --deny User:a --operation All --topic t --host 127.0.0.2 --host 127.0.0.0/8";
    assert_eq!(update(&node, 13, false), None);
    let rejected = format!("{add} !> needs millrace.format.version 14");
    transcript(&node, &[&rejected, "acl list -o json => []"]);
    assert_eq!(update(&node, 14, false), None);
    transcript(&node, &[&format!("{add} => 127.0.0.0/8")]);
}

#[test]
fn a_malformed_subnet_can_be_named_for_removal_but_not_added() {
    let guarded = Guarded::start(&[]);
    let rule = "--deny User:a --operation All --topic t --host 127.0.0.0/33";
    transcript(&guarded.node, &[&format!("acl remove {rule} !> no such ACL exists")]);
    transcript(&guarded.node, &[&format!("acl add {rule} !> Invalid CIDR notation")]);
}

#[test]
fn the_audit_log_has_denials_and_changes_but_no_secrets_or_forged_lines() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("audit.log");
    let node = Guarded::start(&[&format!("millrace.audit.log.path={}", path.display())]);
    let mut guest = node.guest();
    guest.client_id = "x\"}\n{\"event\":\"forged";
    guest.call(12, &metadata("orders"));
    alter_broker(&node.node, "", "plugin.password", "hunter2");
    transcript(&node.node, &["hunter2 | user set a => set", "topic create last => last"]);
    let log = eventually("the last event", || {
        let log = std::fs::read_to_string(&path).ok();
        log.filter(|log| log.contains("created topic last") && log.ends_with('\n'))
    });
    assert!(!log.contains("hunter2"), "{log}");
    let events: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let denied: Vec<_> = events.iter().filter(|it| it["event"] == "denied").collect();
    let fields = ["principal", "client_id", "api", "operation", "resource"];
    let expected = ["User:ANONYMOUS", guest.client_id, "Metadata", "Describe", "Topic:orders"];
    assert_eq!((denied.len(), fields.map(|it| denied[0][it].as_str().unwrap())), (1, expected));
    for change in [
        "created ACL: Allow User:ANONYMOUS from 127.0.0.1 to All Topic:Literal:*",
        "altered the configs of all brokers: set plugin.password",
        "set the SCRAM-SHA-512 credential of user a",
    ] {
        assert!(events.iter().any(|event| event["change"] == change), "{change}: {log}");
    }

    let unwritable = "millrace.audit.log.path=/nonexistent/audit.log";
    let error = Node::startup_error(dir.path().join("data").as_path(), 1, &[unwritable]);
    assert!(error.contains("millrace.audit.log.path"), "{error}");
}
