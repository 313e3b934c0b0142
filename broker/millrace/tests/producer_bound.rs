//! The bound on idempotent producer state never lets a retried batch be stored twice.

use std::ops::Range;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;

use crate::node::cluster::Cluster;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, known, name, produce};
use crate::node::{Node, eventually};

const BOUND: &str = "millrace.producer.ids.max=40";

/// Sends the first batch of each producer to partition 0.
fn send(connection: &mut Connection, producers: Range<i64>) -> Vec<ErrorCode> {
    producers.map(|id| known(produce(connection, "t", [0], &batch(10, Some(id)))[0])).collect()
}

fn end_offset(connection: &mut Connection) -> i64 {
    let response = connection.call_up_to(&fetch("t", 0..1), BY_NAME_MAX).expect("a response");
    response.responses[0].partitions[0].high_watermark
}

/// Of 100 producers, the first 40 are stored once and the others are rejected.
fn assert_bounded_without_duplicates(connection: &mut Connection) {
    let codes = send(connection, 0..100);
    assert_eq!(codes[..40], [ErrorCode::None; 40]);
    assert_eq!(codes[40..], [ErrorCode::NotEnoughReplicas; 60]);
    assert_eq!(end_offset(connection), 40);
}

#[test]
fn at_the_bound_new_producers_are_rejected_and_retries_recognised_across_restarts() {
    let data = tempfile::tempdir().unwrap();
    let (node, log) = Node::start_listening(data.path(), 1, &[BOUND]);
    create(&node, "t", 1, &[("retention.ms", "-1")]);
    assert_bounded_without_duplicates(&mut node.connect());
    assert_bounded_without_duplicates(&mut node.connect());
    log.wait_for("rejecting new idempotent producers");
    node.kill();
    // From the WAL, then from a checkpoint.
    for _ in 0..2 {
        let node = Node::start(data.path(), 1, &[BOUND]);
        assert_bounded_without_duplicates(&mut node.connect());
        assert!(node.stop().success());
    }
    let node = Node::start(data.path(), 1, &["millrace.producer.ids.max=4"]);
    assert_bounded_without_duplicates(&mut node.connect());
    assert_eq!(produce(&mut node.connect(), "t", [0], &batch(10, None)), [0], "not idempotent");
}

#[test]
fn a_new_leader_recognises_retries_and_keeps_the_bound() {
    let mut cluster = Cluster::start_with(|_| format!("{BOUND}\n"));
    cluster.create_configured("t", 1, 3, &[("retention.ms", "-1")]);
    let write_all = |cluster: &Cluster| {
        eventually("all 40 are acknowledged", || {
            let mut connection = cluster.connect(cluster.leader("t", 0));
            (send(&mut connection, 0..40) == [ErrorCode::None; 40]).then_some(connection)
        })
    };
    let codes = send(&mut write_all(&cluster), 40..100);
    assert!(!codes.contains(&ErrorCode::None), "{codes:?}");
    cluster.kill(cluster.leader("t", 0));
    assert_bounded_without_duplicates(&mut write_all(&cluster));
}

#[test]
fn state_older_than_the_retry_window_makes_room_and_is_logged() {
    let data = tempfile::tempdir().unwrap();
    let settings = [BOUND, "millrace.producer.retry.window.ms=1", "millrace.log.level=info"];
    let (node, log) = Node::start_listening(data.path(), 1, &settings);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    for id in 0..200 {
        eventually("the producer is admitted", || {
            (send(&mut connection, id..id + 1) == [ErrorCode::None]).then_some(())
        });
    }
    let topic = TopicRequest::default().with_name(name("t")).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = connection.call(&request).expect("a response");
    let states = response.topics[0].partitions[0].active_producers.len();
    assert!((1..=40).contains(&states), "{states} states");
    log.wait_for("evicted idle producer state");
}

#[test]
fn a_topic_that_fills_the_bound_is_named_and_leaves_room_for_another() {
    let data = tempfile::tempdir().unwrap();
    let node = Node::start(data.path(), 1, &[BOUND]);
    for topic in ["t", "other"] {
        create(&node, topic, 1, &[("retention.ms", "-1")]);
    }
    assert_bounded_without_duplicates(&mut node.connect());
    assert_eq!(produce(&mut node.connect(), "other", [0], &batch(10, Some(200))), [0]);
    crate::access::pools::wait_for_warning(&node, r#"holder is topic "t" (100%)"#);
}
