//! What images and packages rely on: `--env`, systemd's notification, completions and man pages.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::node::Node;
use crate::node::address::own_host;
use crate::node::process::binary;
use crate::node::records::write;

fn start_from_environment(data: &Path) -> Command {
    let mut command = Command::new(binary());
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"KAFKA_") {
            command.env_remove(name);
        }
    }
    command.args(["start", "--env"]).env("KAFKA_LOG_DIRS", data).env("KAFKA_MILLRACE_SHARDS", "1");
    command.env("KAFKA_LISTENERS", format!("PLAINTEXT://{}:9092", own_host()));
    command
}

/// The number of partitions of a topic that the node creates automatically.
fn default_partitions(node: &Node, topic: &str) -> usize {
    write(node, topic, 0, 1, 10);
    node.client().describe_topic(topic).unwrap().partitions.len()
}

#[test]
fn variables_override_the_file_and_set_overrides_variables() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.properties");
    fs::write(&file, "node.id=7\nnum.partitions=2\nlog.dirs=/dev/null\n").unwrap();
    let command = || {
        let mut command = start_from_environment(&dir.path().join("data"));
        command.arg("--config").arg(&file).arg("--strict").env("KAFKA_NUM_PARTITIONS", "3");
        command.env("KAFKA_HEAP_OPTS", "-Xmx1g").env("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw");
        command
    };
    let (node, log) = Node::run_listening(command());
    log.wait_for("CLUSTER_ID has no effect");
    assert_eq!(node.client().live_nodes().unwrap()[0].id, 7);
    assert_eq!(default_partitions(&node, "a"), 3);
    assert!(node.stop().success());
    let mut with_set = command();
    with_set.args(["--set", "num.partitions=4"]);
    assert_eq!(default_partitions(&Node::run(with_set), "b"), 4);
}

#[test]
fn bitnamis_variables_apply_and_an_ignored_one_about_security_stops_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = start_from_environment(dir.path());
    command.env("KAFKA_CFG_NUM_PARTITIONS", "3");
    let node = Node::run(command);
    assert_eq!(default_partitions(&node, "a"), 3);

    let output =
        start_from_environment(dir.path()).env("KAFKA_CLIENT_USERS", "ada").output().unwrap();
    assert!(!output.status.success());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("KAFKA_CLIENT_USERS would be ignored"), "{error}");
}

#[test]
fn a_node_without_a_file_notifies_systemd_once_it_serves() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut command = start_from_environment(&dir.path().join("data"));
    command.env("NOTIFY_SOCKET", &path);
    let starting = Node::spawn(command);
    let mut message = [0; 256];
    let length = manager.recv(&mut message).unwrap();
    let message = String::from_utf8_lossy(&message[..length]);
    let address = message.strip_prefix("READY=1\nSTATUS=serving on ").expect(&message);
    client::Client::connect(address.trim()).unwrap().live_nodes().unwrap();
    assert!(starting.ready().stop().success());
}

#[test]
fn bash_completes_commands_and_options() {
    if testkit::skip_without(&["bash"]) {
        return;
    }
    let script = r#"source <("$0" completions bash)
        offer() { COMP_WORDS=(millrace "$@") COMP_CWORD=$#; _millrace millrace "${@: -1}" ""; echo "${COMPREPLY[*]}"; }
        offer topic cre; offer start --en"#;
    let output = Command::new("bash").args(["-c", script]).arg(binary()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "create\n--env\n");
}

#[test]
fn every_command_has_a_man_page_that_shows_no_secret_of_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man1");
    let mut man = Command::new(binary());
    man.arg("man").arg(&pages).env("MILLRACE_SASL_PASSWORD", "hunter2");
    assert!(man.status().unwrap().success());
    let page = |name: &str| fs::read_to_string(pages.join(name)).unwrap();
    assert!(page("millrace.1").contains("millrace\\-start(1)"));
    assert!(page("millrace-start.1").contains(".SH EXAMPLES"));
    assert!(page("millrace-topic-create.1").contains("\\-\\-partitions"));
    assert!(!page("millrace-topic-create.1").contains("hunter2"));
}
