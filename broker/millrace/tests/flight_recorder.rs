//! The flight recorder names what a record waited for.

use client::{Client, Health, LatencyQuery};
use serde_json::Value;

use crate::node::cluster::Cluster;
use crate::node::requests::{BY_NAME_MAX, batch, produce, produce_request};
use crate::node::segments::fetch_batches;
use crate::node::{Node, eventually};

fn report(mut client: Client, node: usize) -> Value {
    let node = client.live_nodes().unwrap().iter().map(|it| it.id).min().unwrap() + node as i32;
    let json = Health::of(&mut client).latency(node, &LatencyQuery::worst(1_000)).unwrap();
    serde_json::from_slice(&json.unwrap()).unwrap()
}

/// Work that outlasts the recorder's thresholds on any host.
fn start_another_node() {
    Node::start(tempfile::tempdir().unwrap().path(), 1, &[]).kill();
}

#[cfg_attr(not(feature = "glommio"), test)]
#[cfg_attr(
    feature = "glommio",
    expect(dead_code, reason = "only the built-in executor has pauses")
)]
fn a_stop_of_the_process_is_named_on_every_shard() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 2, &[]);
    let has_stopped = || {
        let report = report(node.client(), 0);
        [0, 1].map(|shard| report["paused"][shard]["causes_us"]["process_stopped"].is_u64())
    };
    assert_eq!(has_stopped(), [false; 2]);
    node.pause();
    start_another_node();
    node.resume();
    assert_eq!(has_stopped(), [true; 2]);
}

/// Also returns the leader of `t`, which needs all replicas, and that follower.
fn cluster_with_a_stopped_follower() -> (Cluster, usize, usize) {
    let cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, &[("min.insync.replicas", "3")]);
    cluster.wait_in_sync("t");
    let leader = cluster.leader("t", 0);
    let follower = (leader + 1) % 3;
    eventually("a leader that serves", || fetch_batches(&mut cluster.connect(leader), 0).ok());
    cluster.pause(follower);
    (cluster, leader, follower)
}

#[test]
fn a_record_names_the_follower_that_it_waited_for() {
    let (cluster, leader, follower) = cluster_with_a_stopped_follower();
    let [mut writer, mut reader] = [leader; 2].map(|it| cluster.connect(it));
    let write = std::thread::spawn(move || produce(&mut writer, "t", [0], &batch(10, None)));
    eventually("the commit", || fetch_batches(&mut reader, 0).ok().filter(|it| !it.is_empty()));
    assert_eq!(cluster.metric(leader, "produce_requests_total"), 0);
    cluster.resume(follower);
    assert_eq!(write.join().unwrap(), [0]);
    let record = &report(cluster.client(), leader)["records"][0];
    assert!(record["topic"] == "t" && record["offset"] == 0, "{record}");
    assert_eq!(record["follower"], follower + 1, "{record}");
}

#[test]
fn a_record_that_times_out_names_the_follower_that_lacks_it() {
    let (cluster, leader, follower) = cluster_with_a_stopped_follower();
    let request = produce_request("t", [0], &batch(10, None)).with_timeout_ms(1_000);
    cluster.connect(leader).call_up_to(&request, BY_NAME_MAX).unwrap();
    cluster.resume(follower);
    let record = &report(cluster.client(), leader)["records"][0];
    assert!(record["offset"].is_null() && record["follower"].is_u64(), "{record}");
}
