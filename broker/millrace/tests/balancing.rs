//! Moves between shards by `millrace cluster balance`, and the continuous balancer.

use std::collections::BTreeSet;
use std::process::Command;

use client::{Assigned, Balancing, Client};
use protocol::ErrorCode;
use protocol::messages::AlterPartitionReassignmentsRequest;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::cluster::Cluster;
use crate::node::load::Load;
use crate::node::numbers::{read_numbers, write_number};
use crate::node::process::binary;
use crate::node::records::{assert_all_there, assert_once_each, create, read_all, write};
use crate::node::requests::{BROKER, alter, alter_broker, name};
use crate::node::{Node, eventually};

/// The output of `millrace cluster WORDS`, which must succeed.
fn run(bootstrap: &str, words: &str) -> String {
    let mut command = Command::new(binary());
    command.arg("cluster").args(words.split(' ')).args(["--bootstrap", bootstrap]);
    let output = command.output().expect("the binary runs");
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn run_json(bootstrap: &str, words: &str) -> Value {
    serde_json::from_str(&run(bootstrap, &format!("{words} -o json"))).expect("JSON")
}

/// The balancer's report; `None` during a controller failover.
fn report(bootstrap: &str) -> Option<Value> {
    let json = Balancing::new(&mut Client::connect(bootstrap).ok()?).report().ok()??;
    serde_json::from_slice(&json).ok()
}

/// The leaders on each shard, by node.
fn leaders(report: &Value) -> Value {
    let all = |list: &Value| list.as_array().expect("a list").clone();
    let of_node = |node: &Value| -> Value {
        all(&node["shards"]).iter().map(|shard| shard["now"]["leaders"].clone()).collect()
    };
    all(&report["nodes"]).iter().map(of_node).collect()
}

fn set(cluster: &Cluster, node: usize, key: &str, value: &str) {
    let key = format!("millrace.balancer.{key}");
    eventually("the setting is accepted", || {
        let code = alter(&mut cluster.connect(node), BROKER, "", &key, Some(value));
        (code == ErrorCode::None).then_some(())
    });
}

#[test]
fn a_node_with_a_second_shard_spreads_new_topics_at_once_and_old_ones_under_load() {
    let data = TempDir::new().expect("a directory");
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 2, &[]);
    create(&node, "old", 30, &[]);
    write(&node, "old", 0, 300, 100);
    node.kill();

    let node = Node::start(data.path(), 2, &[]);
    create(&node, "new", 30, &[]);
    let plan = run_json(&node.address, "balance --dry-run");
    let moves_of =
        |topic: &str| plan.as_array().unwrap().iter().filter(|it| it["topic"] == topic).count();
    assert_eq!(["t", "old", "new"].map(moves_of), [1, 15, 0], "{plan}");
    let load = Load::start(&node.address, 0);
    load.progress(200);
    let moved = run_json(&node.address, "balance");
    assert_eq!(moved, json!({ "moved": 16, "moved_between_shards": 16 }));
    load.progress(200);
    let acknowledged = load.end();
    node.kill();

    let node = Node::start(data.path(), 2, &[]);
    assert_all_there(&node, &acknowledged);
    assert_once_each(&read_all(&node, "old"), 300);
    assert_eq!(run(&node.address, "balance"), "0 partitions were moved\n");
    assert_eq!(leaders(&run_json(&node.address, "balancer")), json!([[31, 31]]));
    let wanted = Assigned { topic: "t".to_owned(), partition: 0, replicas: vec![1] };
    let error = Balancing::new(&mut node.client()).move_to_shards(&[(wanted, 2)]).unwrap_err();
    assert!(error.to_string().contains("There is no shard 2"), "{error}");
}

#[test]
fn the_balancer_shows_its_plan_and_separates_busy_partitions_only_in_mode_auto() {
    let data = TempDir::new().expect("a directory");
    let settings = ["millrace.balancer.mode=plan", "millrace.balancer.interval.ms=300"];
    let node = Node::start(
        data.path(),
        2,
        &[&settings[..], &["millrace.balancer.operator.hold.ms=0"]].concat(),
    );
    create(&node, "t", 2, &[]);
    create(&node, "idle", 2, &[]);
    let on = |topic: &str, partition, shard| {
        (Assigned { topic: topic.to_owned(), partition, replicas: vec![1] }, shard)
    };
    let skewed = [on("t", 0, 0), on("t", 1, 0), on("idle", 0, 1), on("idle", 1, 1)];
    Balancing::new(&mut node.client()).move_to_shards(&skewed).expect("the moves begin");
    let load = Load::start(&node.address, 0);
    let planned = eventually("a busy partition is in the plan", || {
        report(&node.address).filter(|it| it["plan"][0]["topic"] == "t")
    });
    assert_eq!(
        (&planned["mode"], &planned["plan"][0]["target_shard"]),
        (&json!("plan"), &json!(1))
    );
    assert!(run(&node.address, "balancer").starts_with("mode plan: "));
    assert_eq!(run_json(&node.address, "balance --dry-run").as_array().map(Vec::len), Some(2));

    assert_eq!(alter_broker(&node, "", "millrace.balancer.mode", "auto"), ErrorCode::None);
    eventually("each shard has a busy and an idle partition", || {
        let json = Balancing::new(&mut node.client()).shard_plan().ok()??;
        (json == b"[]").then_some(())
    });
    assert_all_there(&node, &load.end());
}

#[test]
fn a_cluster_spreads_its_shards_and_its_balancer_outlives_the_controller_and_spares_operators() {
    let mut cluster = Cluster::start_with(|_| "millrace.shards=1\n".to_owned());
    cluster.create_with("t", 12, 3);
    (0..24).for_each(|number| _ = write_number(&cluster.bootstrap(), "t", number));
    cluster.settings = |_| String::new();
    for index in 0..3 {
        cluster.kill(index);
        cluster.restart(index);
    }
    eventually("every node has registered its shards", || {
        let plan = Balancing::new(&mut cluster.client()).shard_plan().ok()??;
        (serde_json::from_slice::<Vec<Value>>(&plan).ok()?.len() == 6).then_some(())
    });
    assert_eq!(run_json(&cluster.bootstrap(), "balance")["moved_between_shards"], 6);

    // Node 1 gets all leaders while the balancer is off, but only partition 0 while it is on.
    let led_by = |partition, replicas: [i32; 3]| Assigned {
        topic: "t".into(),
        partition,
        replicas: replicas.into(),
    };
    let all: Vec<Assigned> = (0..12).map(|partition| led_by(partition, [1, 2, 3])).collect();
    let mut client = cluster.client();
    client.reassign(&all).expect("the reassignments begin");
    eventually("node 1 leads all", || (client.assignments().ok()? == all).then_some(()));
    set(&cluster, 0, "interval.ms", "200");
    set(&cluster, 0, "moves.max", "4");
    set(&cluster, 0, "mode", "plan");
    let held = led_by(0, [1, 3, 2]);
    client.reassign(std::slice::from_ref(&held)).expect("the reassignment begins");
    let planned = eventually("there is a plan", || {
        report(&cluster.bootstrap()).filter(|it| it["plan"][0]["goal"] == "leaders")
    });

    let controller = planned["controller"].as_u64().expect("a node") as usize - 1;
    set(&cluster, controller, "mode", "auto");
    cluster.kill(controller);
    cluster.restart(controller);
    eventually("every shard leads two partitions", || {
        report(&cluster.bootstrap()).filter(|it| leaders(it) == json!([[2, 2], [2, 2], [2, 2]]))
    });
    assert_eq!(cluster.client().assignments().expect("metadata")[0], held);
    let seen: BTreeSet<u32> = read_numbers(&cluster.bootstrap(), "t").into_keys().collect();
    assert_eq!(seen, (0..24).collect());
}

#[test]
fn a_large_request_keeps_the_order_of_its_partitions_and_their_shards() {
    let data = TempDir::new().expect("a directory");
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    let topic = |count: i32| {
        let partition = |index| {
            let partition = ReassignablePartition::default().with_partition_index(index);
            partition.with_replicas(Some(vec![1.into()]))
        };
        let partitions = (0..count).rev().map(partition).collect();
        ReassignableTopic::default().with_name(name("t")).with_partitions(partitions)
    };
    let counts = [1_000, 1_048, 0, 2];
    let mut request =
        AlterPartitionReassignmentsRequest::default().with_topics(counts.map(topic).into());
    // Only the last entry, for partition 0, names a shard that does not exist.
    protocol::balancing::set_shards(&mut request, &[&[0; 2_049][..], &[2]].concat());
    let response = node.connect().call(&request).expect("a response");
    let topics = || response.responses.iter().map(|topic| &topic.partitions);
    assert_eq!(Vec::from_iter(topics().map(|it| it.len() as i32)), counts);
    let codes: Vec<i16> = topics().filter_map(|it| Some(it.last()?.error_code)).collect();
    assert_eq!(codes, [0, 0, ErrorCode::InvalidReplicaAssignment.code()]);
}

#[test]
fn the_balancer_refills_a_drained_node_only_after_its_restart() {
    let mut cluster = Cluster::start_with(|_| {
        // With a disk reserve, the result would depend on how full this host's disk is.
        let settings =
            ["mode=auto", "interval.ms=100", "operator.hold.ms=0", "disk.reserve.percent=0"];
        settings.map(|setting| format!("millrace.balancer.{setting}\n")).concat()
    });
    cluster.create_with("t", 6, 1);
    (0..12).for_each(|number| _ = write_number(&cluster.bootstrap(), "t", number));
    set(&cluster, 0, "mode", "auto");
    run(&cluster.bootstrap(), "drain 3");
    let on_node_3 = |cluster: &Cluster| {
        let assigned = cluster.client().assignments().expect("metadata");
        assigned.iter().filter(|it| it.replicas == [3]).count()
    };
    let plans = || (0..3).map(|node| cluster.metric(node, "balancer_plans_total")).sum::<u64>();
    let before = plans();
    eventually("the balancer has planned again", || (plans() > before + 2).then_some(()));
    assert_eq!(run_json(&cluster.bootstrap(), "balancer")["nodes"][2]["is_drained"], true);
    assert_eq!(on_node_3(&cluster), 0);

    cluster.stop(2);
    cluster.restart(2);
    eventually("node 3 has its share again", || {
        let is_idle = cluster.client().reassignments().ok()?.is_empty();
        (is_idle && on_node_3(&cluster) == 2).then_some(())
    });
    assert!(cluster.metric(2, "balancer_copied_bytes_total") > 0);
    assert_eq!(read_numbers(&cluster.bootstrap(), "t").len(), 12);
}

#[test]
fn the_balancer_reports_a_node_that_is_too_full_for_copies() {
    let cluster = Cluster::start_with(|_| "millrace.balancer.disk.reserve.percent=100\n".into());
    cluster.create_with("t", 3, 1);
    let on_node_1 = |partition| Assigned { topic: "t".into(), partition, replicas: vec![1] };
    cluster.client().reassign(&[0, 1, 2].map(on_node_1)).expect("the reassignments begin");
    eventually("the status names the reserve", || {
        let report = report(&cluster.bootstrap())?;
        report["status"].as_str()?.contains("less than 100% of its disk is free").then_some(())
    });
}
