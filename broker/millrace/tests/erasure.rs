//! The commands of `docs/operate/erasure.md` leave the erased values in no file of any node.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::process::binary;

const SECRET: &str = "passport-of-alice";

fn short_periods(_: usize) -> String {
    "log.retention.check.interval.ms=500\nlog.segment.delete.delay.ms=100\n".to_owned()
}

/// Runs a command that must succeed, and returns its output.
fn millrace(cluster: &Cluster, command: &str, input: &str) -> String {
    let mut child = Command::new(binary())
        .args(command.split(' '))
        .args(["--bootstrap", &cluster.bootstrap()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();

    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{command}");
    String::from_utf8(output.stdout).unwrap()
}

/// A file below `path` that has the text. Files may vanish meanwhile.
fn find_text(path: &Path, text: &str) -> Option<PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().find_map(|entry| find_text(&entry.path(), text));
    }
    let content = fs::read(path).ok()?;
    String::from_utf8_lossy(&content).contains(text).then(|| path.to_owned())
}

fn has_secret(cluster: &Cluster, node: usize) -> bool {
    find_text(&cluster.home(node), SECRET).is_some()
}

#[test]
fn a_trim_a_tombstone_and_a_deletion_leave_the_value_in_no_file_also_of_a_node_that_was_down() {
    let mut cluster = Cluster::start_with(short_periods);
    cluster.create_configured("users", 1, 3, &[("cleanup.policy", "compact")]);
    cluster.create_with("visits", 1, 3);
    cluster.create_with("trials", 1, 3);
    for topic in ["users", "visits", "trials"] {
        let records = format!("alice:{SECRET}\nbob:Oslo\n");
        millrace(&cluster, &format!("produce {topic} --key-separator :"), &records);
    }
    eventually("the last node has the value", || has_secret(&cluster, 2).then_some(()));
    cluster.kill(2);

    millrace(&cluster, "topic alter users -c max.compaction.lag.ms=1000 --yes", "");
    millrace(&cluster, "produce users --key-separator : --null NULL", "alice:NULL\n");
    millrace(&cluster, "topic trim visits --before 1 --yes", "");
    millrace(&cluster, "topic delete trials --yes", "");
    eventually("the running nodes have erased the value", || {
        (0..2).all(|node| !has_secret(&cluster, node)).then_some(())
    });

    assert!(has_secret(&cluster, 2));
    cluster.restart(2);
    eventually("all nodes have erased the value", || {
        (0..NODES).all(|node| !has_secret(&cluster, node)).then_some(())
    });
    for topic in ["users", "visits"] {
        assert!(millrace(&cluster, &format!("consume {topic}"), "").contains("Oslo"), "{topic}");
    }
}

#[test]
fn the_key_of_an_expired_tombstone_leaves_an_idle_topic_also_after_a_restart() {
    let mut cluster = Cluster::start_with(short_periods);
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "500"),
        ("delete.retention.ms", "3000"),
    ];
    cluster.create_configured("users", 1, 3, &configs);
    let records = format!("{SECRET}:Paris\nbob:Oslo\n{SECRET}:NULL\n");
    millrace(&cluster, "produce users --key-separator : --null NULL", &records);
    eventually("the topic is compacted", || {
        (!millrace(&cluster, "consume users", "").contains("Paris")).then_some(())
    });

    let leader = cluster.leader("users", 0);
    cluster.stop(leader);
    cluster.restart(leader);
    eventually("all nodes have erased the key", || {
        (0..NODES).all(|node| !has_secret(&cluster, node)).then_some(())
    });
    assert!(millrace(&cluster, "consume users", "").contains("Oslo"));
}

#[test]
fn a_replica_that_is_added_after_the_erasure_does_not_get_the_value() {
    let mut cluster = Cluster::start_with(short_periods);
    cluster.create_with("visits", 1, 1);
    let records = format!("alice:{SECRET}\nbob:Oslo\n");
    millrace(&cluster, "produce visits --key-separator :", &records);
    let leader = cluster.leader("visits", 0);

    // With the default period, the new replicas do not erase what they have copied.
    cluster.settings = |_| String::new();
    for node in (0..NODES).filter(|node| *node != leader) {
        cluster.stop(node);
        cluster.restart(node);
    }

    millrace(&cluster, "topic trim visits --before 1 --yes", "");
    eventually("the leader has erased the value", || (!has_secret(&cluster, leader)).then_some(()));

    millrace(&cluster, "topic alter visits --replication 3 --yes", "");
    for node in 0..NODES {
        eventually("the node has the other value", || find_text(&cluster.home(node), "Oslo"));
        assert!(!has_secret(&cluster, node), "node {node}");
    }
}
