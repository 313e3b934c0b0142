//! The flight recorder names what a record waited for.

use client::{Client, Health, LatencyQuery};
use protocol::messages::ProduceRequest;
use security::QuotaEntity;
use serde_json::{Value, json};

use crate::access::guarded::{GUEST, Wire};
use crate::node::cluster::Cluster;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, produce, produce_request};
use crate::node::segments::fetch_batches;
use crate::node::{Node, eventually};

fn report(mut client: Client, index: usize) -> Value {
    // A node that was paused may be fenced, and the client would then ask another node.
    let node = index as i32 + 1;
    eventually("the node is live", || {
        client.live_nodes().unwrap().iter().any(|it| it.id == node).then_some(())
    });

    let json = Health::of(&mut client).latency(node, &LatencyQuery::worst(1_000)).unwrap();
    serde_json::from_slice(&json.unwrap()).unwrap()
}

/// The report of `millrace debug latency`, over the nodes with these indexes.
fn joined_report(cluster: &Cluster, nodes: &[usize]) -> Value {
    let of_node = |index: &usize| report(cluster.client(), *index);
    cli::latency_report(&Vec::from_iter(nodes.iter().map(of_node)), json!([]), 1_000)
}

fn record_at<'a>(report: &'a Value, topic: &str, offset: i64) -> &'a Value {
    let mut records = report["records"].as_array().unwrap().iter();
    let found = records.find(|it| it["topic"] == topic && it["offset"] == offset);
    found.unwrap_or_else(|| panic!("offset {offset} of {topic} is not in {report}"))
}

/// The cause with the most time, of those that do not depend on how busy this host is.
fn main_stage(record: &Value) -> &str {
    let stages = ["follower", "quota", "validation", "earlier_batch", "earlier_requests", "other"];
    stages.into_iter().max_by_key(|stage| record["causes_us"][*stage].as_u64()).unwrap()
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

/// Also returns the leader of `t`.
fn cluster_with_a_topic(configs: &[(&str, &str)]) -> (Cluster, usize) {
    let cluster = Cluster::start();
    cluster.create_configured("t", 1, 3, configs);
    cluster.wait_in_sync("t");
    let leader = cluster.leader("t", 0);
    eventually("a leader that serves", || fetch_batches(&mut cluster.connect(leader), 0).ok());
    (cluster, leader)
}

/// Also returns the leader of `t`, which needs all replicas, and that follower.
fn cluster_with_a_stopped_follower() -> (Cluster, usize, usize) {
    let (cluster, leader) = cluster_with_a_topic(&[("min.insync.replicas", "3")]);
    let follower = (leader + 1) % 3;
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

#[cfg_attr(not(feature = "glommio"), test)]
#[cfg_attr(
    feature = "glommio",
    expect(dead_code, reason = "only the built-in executor has pauses")
)]
fn a_slow_follower_is_named_with_its_own_cause() {
    let (cluster, leader, follower) = cluster_with_a_stopped_follower();
    let request = produce_request("t", [0], &batch(10, None)).with_timeout_ms(1_000);
    cluster.connect(leader).call_up_to(&request, BY_NAME_MAX).unwrap();
    cluster.resume(follower);

    let report = joined_report(&cluster, &[leader, follower]);
    let record = &report["nodes"][0]["records"][0];
    assert_eq!(record["follower_cause"], "process_stopped", "{report}");
}

#[test]
fn a_throttled_record_names_the_quota_and_not_a_follower() {
    let (cluster, leader) = cluster_with_a_topic(&[]);
    let entity = QuotaEntity::from_components([("client-id", Some("feed"))]).unwrap();
    let set_quota = |limit| {
        cluster.client().access().alter_quotas(&entity, &[("producer_byte_rate", limit)]).unwrap();
    };
    let request = produce_request("t", [0], &batch(3_700, None));
    let mut wire = Wire::open(GUEST, &cluster.address(leader));
    wire.client_id = "feed";
    set_quota(Some(1.0));
    eventually("a throttle", || {
        (wire.call(BY_NAME_MAX, &request).throttle_time_ms > 0).then_some(())
    });

    wire.send(BY_NAME_MAX, &request);
    // A timeout on another connection, so that the mute outlasts all else that the record waits for.
    let mut poll = fetch("t", 0..1).with_min_bytes(i32::MAX);
    poll.max_wait_ms = 2_000;
    cluster.connect(leader).call_up_to(&poll, BY_NAME_MAX).unwrap();
    set_quota(None);
    let response = wire.receive::<ProduceRequest>(BY_NAME_MAX).unwrap();

    let offset = response.responses[0].partition_responses[0].base_offset;
    let report = joined_report(&cluster, &[leader]);
    let record = record_at(&report["nodes"][0], "t", offset);
    assert_eq!(main_stage(record), "quota", "{record}");
    assert_eq!(report["nodes"][0]["throttles"][0]["topic"], "t", "{report}");
    assert_eq!(report["summary"]["causes"][0]["cause"], "quota", "{report}");
}

/// A batch that takes gzip far longer than a commit takes, because its text has many short matches.
fn batch_that_is_slow_to_compress() -> Vec<u8> {
    let mut state = 1_u32;
    let letter = |_| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        b'a' + (state >> 30) as u8
    };
    let mut builder = record::BatchBuilder::new();
    builder.push(1_000, None, Some(&Vec::from_iter((0..900_000).map(letter))), &[]).unwrap();
    builder.finish().unwrap().to_vec()
}

const GZIP: [(&str, &str); 2] = [("compression.type", "gzip"), ("compression.gzip.level", "9")];

#[test]
fn the_leaders_recompression_is_named_and_not_a_follower() {
    let (cluster, leader) = cluster_with_a_topic(&GZIP);
    let large = batch_that_is_slow_to_compress();
    assert_eq!(produce(&mut cluster.connect(leader), "t", [0], &large), [0]);
    let report = report(cluster.client(), leader);
    assert_eq!(main_stage(record_at(&report, "t", 0)), "validation", "{report}");
}

#[test]
fn a_record_names_the_large_batch_that_was_ahead_of_it() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[]);
    create(&node, "t", 1, &GZIP);
    create(&node, "first", 1, &[]);
    let large = batch_that_is_slow_to_compress();
    // A second keeps one record of a topic, and a request is listed under its first topic.
    let mut behind = produce_request("first", [0], &batch(10, None));
    behind.topic_data.extend(produce_request("t", [0], &batch(10, None)).topic_data);

    let mut wire = Wire::open(GUEST, &node.address);
    wire.send(BY_NAME_MAX, &produce_request("t", [0], &large));
    wire.send(BY_NAME_MAX, &behind);
    (0..2).for_each(|_| drop(wire.receive::<ProduceRequest>(BY_NAME_MAX).unwrap()));

    let report = report(node.client(), 0);
    let record = record_at(&report, "first", 0);
    assert_eq!(main_stage(record), "earlier_batch", "{record}");
    assert_eq!(record["earlier_batch_bytes"], large.len(), "{record}");
}

#[test]
fn a_killed_leader_is_listed_as_an_election_by_its_successor() {
    let (mut cluster, leader) = cluster_with_a_topic(&[]);
    assert_eq!(produce(&mut cluster.connect(leader), "t", [0], &batch(10, None)), [0]);
    cluster.kill(leader);

    let serves =
        |node: &usize| produce(&mut cluster.connect(*node), "t", [0], &batch(10, None)) == [0];
    let successor = eventually("a new leader", || (0..3).filter(|it| *it != leader).find(serves));
    let report = joined_report(&cluster, &[successor]);
    let mut elections = report["nodes"][0]["elections"].as_array().unwrap().iter();
    assert!(
        elections.any(|it| it["topic"] == "t" && it["previous_leader"] == leader + 1),
        "{report}"
    );
}
