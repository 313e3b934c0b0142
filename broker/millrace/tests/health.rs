//! The ISR, `/ready`, the gauges and `millrace cluster health` while nodes lag or are down.

use std::process::Command;

use protocol::messages::MetadataRequest;
use serde_json::{Value, json};

use crate::drives;
use crate::node::Node;
use crate::node::address::own_host;
use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::place::{places, wait_for_problems, wait_for_warnings};
use crate::node::requests::{BY_NAME_MAX, batch, fetch, produce};
use crate::node::small_disk::{self, Foreign};

/// No node is fenced during a test, and leadership moves only when a leader fails.
fn without_fencing(_: usize) -> String {
    "broker.session.timeout.ms=600000\nauto.leader.rebalance.enable=false\n".to_owned()
}

/// Leaders keep only 1 MiB of their Raft log for replicas that are not in sync.
fn with_a_short_log(index: usize) -> String {
    format!("{}millrace.tail.cache.bytes=1048576\n", without_fencing(index))
}

/// The node considers its disk full, so its replicas cannot catch up.
fn with_a_full_disk(index: usize) -> String {
    format!("{}millrace.disk.reserve.bytes={}\n", without_fencing(index), 1u64 << 60)
}

/// Leader and ISR of the only partition as one node reports them, as node indexes.
fn leader_and_isr(cluster: &Cluster, node: usize) -> Option<(usize, Vec<usize>)> {
    let request = MetadataRequest::default().with_topics(None);
    let response = cluster.connect(node).call(&request).expect("a response");
    let partition = response.topics.first()?.partitions.first()?;
    let leader = usize::try_from(partition.leader_id.0 - 1).ok()?;
    Some((leader, partition.isr_nodes.iter().map(|id| id.0 as usize - 1).collect()))
}

fn is_in_isr(cluster: &Cluster, asked: usize, replica: usize) -> bool {
    eventually("a leader", || leader_and_isr(cluster, asked)).1.contains(&replica)
}

fn write(cluster: &Cluster, batches: usize, bytes: usize) {
    let batch = batch(bytes, None);
    for _ in 0..batches {
        eventually("the batch is acknowledged", || {
            let mut leader = cluster.connect(cluster.leader("t", 0));
            (produce(&mut leader, "t", [0], &batch) == [0]).then_some(())
        });
    }
}

fn wait_ready(cluster: &Cluster, node: usize) {
    eventually("the node is ready", || (cluster.http(node, "/ready").0 == 200).then_some(()));
}

/// Whether `millrace cluster ARGS` succeeds, and its standard output.
fn cluster_command(bootstrap: &str, args: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
    let output = command.arg("cluster").args(args).args(["-b", bootstrap]).output();
    let output = output.expect("the binary runs");
    (output.status.success(), String::from_utf8(output.stdout).expect("text"))
}

/// The kinds of problem that `millrace cluster health` reports.
fn problems(bootstrap: &str) -> Vec<String> {
    let (succeeded, output) = cluster_command(bootstrap, &["health", "-o", "json"]);
    let report: Value = serde_json::from_str(&output).expect("a JSON report");
    let problems = report["problems"].as_array().expect("a list of problems");
    assert_eq!((succeeded, &report["healthy"]), (problems.is_empty(), &json!(succeeded)));
    problems.iter().map(|problem| problem["kind"].as_str().expect("a kind").to_owned()).collect()
}

#[test]
fn drive_lists_show_the_other_nodes_and_name_a_dead_one_that_is_not_fenced_yet() {
    let mut cluster = Cluster::start_with(without_fencing);
    cluster.kill(1);
    // Both run at once, because each retries the dead node until its timeout.
    let running = [("list", json!([1, 3])), ("strays", json!([]))].map(|(list, nodes)| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.args(["drive", list, "-o", "json", "-b", &cluster.bootstrap()]);
        (std::thread::spawn(move || command.output().unwrap()), nodes)
    });
    for (command, nodes) in running {
        let output = command.join().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains("incomplete; node 2"), "{errors}");
        let entries: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(entries.iter().map(|it| it["node"].clone()).collect::<Value>(), nodes);
    }
}

#[test]
fn a_restarted_replica_is_out_of_the_isr_and_not_ready_until_it_has_caught_up() {
    let mut cluster = Cluster::start_with(with_a_short_log);
    cluster.create("t", 1);
    write(&cluster, 1, 10);
    cluster.wait_in_sync("t");
    let leader = cluster.leader("t", 0);
    let lagging = (leader + 1) % NODES;
    cluster.kill(lagging);
    write(&cluster, 10, 200_000);
    let checkpoints = cluster.metric(leader, "checkpoints_total");
    eventually("the leader has truncated its Raft log", || {
        write(&cluster, 1, 2_000);
        (cluster.metric(leader, "checkpoints_total") > checkpoints + 4).then_some(())
    });
    cluster.settings = with_a_full_disk;
    cluster.restart(lagging);

    let assert_lagging = |cluster: &Cluster| {
        let (status, reasons) = cluster.http(lagging, "/ready");
        assert_eq!(status, 503, "{reasons}");
        for node in 0..NODES {
            assert!(!is_in_isr(cluster, node, lagging), "according to node {node}");
        }
        eventually("the reason is the lagging replica", || {
            cluster.http(lagging, "/ready").1.contains("not in sync: t-0").then_some(())
        });
        assert_eq!(cluster.metric(lagging, "replicas_out_of_sync"), 1);
        eventually("the partition is counted and reported", || {
            let counts = (0..NODES).map(|node| cluster.metric(node, "partitions_under_replicated"));
            let reported = problems(&cluster.bootstrap());
            let expected = ["full-disks", "under-replicated-partitions"];
            (counts.sum::<u64>() == 1 && reported == expected).then_some(())
        });
    };
    assert_lagging(&cluster);

    // A new leader must not assume that every live replica is in sync.
    cluster.settings = with_a_short_log;
    let leader = cluster.leader("t", 0);
    cluster.kill(leader);
    cluster.restart(leader);
    wait_ready(&cluster, leader);
    assert_lagging(&cluster);

    cluster.kill(lagging);
    cluster.restart(lagging);
    wait_ready(&cluster, lagging);
    let response = cluster.connect(lagging).call_up_to(&fetch("t", 0..1), BY_NAME_MAX);
    let high_watermark = response.expect("a response").responses[0].partitions[0].high_watermark;
    assert!(high_watermark >= 11, "ready at offset {high_watermark}");
    let (healthy, report) = cluster_command(&cluster.bootstrap(), &["health", "--wait", "30"]);
    assert!(healthy, "{report}");
}

#[test]
fn a_leader_never_runs_far_ahead_of_a_replica_in_its_isr_and_a_stalled_one_is_dropped() {
    let cluster = Cluster::start_with(without_fencing);
    cluster.create("t", 1);
    write(&cluster, 1, 10);
    cluster.wait_in_sync("t");
    let leader = cluster.leader("t", 0);
    let stalled = (leader + 1) % NODES;
    cluster.pause(stalled);
    // More than the default of `millrace.replica.lag.max.bytes`.
    let (batch, mut connection) = (batch(1_000_000, None), cluster.connect(leader));
    let acknowledged = (0..19).all(|_| produce(&mut connection, "t", [0], &batch) == [0]);
    // On an overloaded host the leader may lose its majority for a moment.
    if acknowledged {
        assert!(!is_in_isr(&cluster, leader, stalled));
        assert!(cluster.metric(leader, "isr_shrinks_total") > 0);
    }
    cluster.resume(stalled);
    cluster.wait_in_sync("t");
    wait_ready(&cluster, stalled);
}

#[test]
fn without_a_majority_node_states_are_unknown_and_the_last_node_is_not_ready() {
    let mut cluster = Cluster::start_with(without_fencing);
    cluster.create("t", 6);
    (0..NODES).for_each(|node| wait_ready(&cluster, node));
    cluster.kill(1);
    cluster.kill(2);
    let bootstrap = cluster.bootstrap();
    // Each command waits some seconds for a metadata leader.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (_, table) = cluster_command(&bootstrap, &["nodes"]);
            assert_eq!(table.matches("unknown").count(), NODES, "{table}");
            assert!(!table.contains("alive"), "{table}");
        });
        scope.spawn(|| {
            let (_, output) = cluster_command(&bootstrap, &["nodes", "-o", "json"]);
            let nodes: Value = serde_json::from_str(&output).expect("JSON");
            assert_eq!((&nodes[1]["alive"], &nodes[1]["state"]), (&Value::Null, &json!("unknown")));
        });
        let reported = problems(&bootstrap);
        assert_eq!(reported[..2], ["no-metadata-majority", "unreachable-nodes"]);
        assert!(reported.iter().any(|kind| kind == "offline-partitions"), "{reported:?}");
    });
    let (status, reasons) = cluster.http(0, "/ready");
    assert!(status == 503 && reasons.contains("no metadata leader"), "{status} {reasons}");
    assert_eq!(cluster.http(0, "/health").0, 200);
    assert_eq!((cluster.metric(0, "ready"), cluster.metric(0, "metadata_unreachable")), (0, 1));
    eventually("all partitions count as leaderless", || {
        (cluster.metric(0, "partitions_without_leader") == 6).then_some(())
    });
    cluster.restart(1);
    wait_ready(&cluster, 0);
}

#[test]
fn a_fenced_node_is_reported_and_the_other_nodes_stay_ready() {
    let mut cluster = Cluster::start();
    cluster.create_with("two", 3, 2);
    cluster.create("three", 3);
    (0..NODES).for_each(|node| wait_ready(&cluster, node));
    cluster.kill(2);
    let expected =
        ["fenced-nodes", "offline-partitions", "under-replicated-partitions", "offline-replicas"];
    eventually("the problems are reported", || {
        (problems(&cluster.bootstrap()) == expected).then_some(())
    });
    let (_, text) = cluster_command(&cluster.bootstrap(), &["health"]);
    let first = text.lines().next().unwrap_or_default();
    assert!(first.starts_with("clients are partly served: ") && first.contains("two ("), "{text}");
    assert!(
        first.contains("node 3 (127.") && text.contains("replication factor 2 (1): two"),
        "{text}"
    );
    // Even after a restart, although some of its partitions cannot elect a leader.
    cluster.kill(0);
    cluster.restart(0);
    wait_ready(&cluster, 0);
    wait_ready(&cluster, 1);
}

#[test]
fn creating_or_altering_a_topic_warns_of_two_replicas() {
    let cluster = Cluster::start_with(|_| "default.replication.factor=2\n".to_owned());
    for (line, is_warned) in [
        ("create default", true),
        ("create three --replication 3", false),
        ("alter three --replication 2 --dry-run", true),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.arg("topic").args(line.split(' ')).args(["-b", &cluster.bootstrap()]);
        let notes = eventually(line, || {
            Some(command.output().ok().filter(|it| it.status.success())?.stderr)
        });
        let notes = String::from_utf8_lossy(&notes);
        assert_eq!(notes.contains("survives no stopped node"), is_warned, "{line}: {notes}");
    }
}

#[test]
fn an_unreachable_bootstrap_address_is_a_health_problem() {
    assert_eq!(problems(&format!("{}:9092", own_host())), ["unreachable-bootstrap"]);
}

#[test]
fn a_full_disk_is_a_health_problem() {
    small_disk::with(128, |disk| {
        let node = Node::start(&disk.join("data"), 1, &[]);
        assert!(cluster_command(&node.address, &["health"]).0);
        let _filler = Foreign::fill(disk, "filler");
        let output = eventually("the node has measured its disk", || {
            let (is_healthy, output) = cluster_command(&node.address, &["health"]);
            (!is_healthy).then_some(output)
        });
        assert!(output.contains("disk is nearly full (1): 1"), "{output}");
        assert!(output.contains(disk.join("data").to_str().unwrap()), "{output}");
    });
}

#[test]
fn a_failed_drive_without_replicas_and_its_wal_copies_are_reported_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let place = &places(dir.path(), &[1])[0];
    let _node = Node::run(drives::command(place, "", "ab"));
    let failed = drives::drive(place, 'b');
    std::fs::rename(&failed, drives::drive(place, 'x')).unwrap();
    let problems = wait_for_problems(place, &["failed-disks"]);
    assert_eq!(problems[0]["drives"], json!([{ "node": 1, "path": failed }]));
    wait_for_warnings(place, &["missing-wal-copies"]);
    std::fs::create_dir(&failed).unwrap();
    wait_for_problems(place, &[]);
    wait_for_warnings(place, &[]);
}
