//! `Last-Event-ID` resumes without a gap or a duplicate, or the stream says why it cannot.

use client::Partitions;
use serde_json::json;

use super::source::Source;
use crate::gateway::consumers::fixture::{Instance, partition, start, write};
use crate::gateway::http::Http;
use crate::node::cluster::Cluster;
use crate::node::eventually;
use crate::node::records::{self, create};
use crate::node::requests::delete_records;

#[test]
fn a_client_that_reconnects_after_every_event_gets_each_record_once() {
    let (_data, node) = start(&[]);
    create(&node, "t", 4, &[]);
    records::write(&node, "t", 0, 1_000, 1_000);
    let (mut source, mut numbers) = (Source::open(&node, "from=beginning"), Vec::new());
    while numbers.len() < 1_000 {
        source = source.resume(&node, "from=beginning").started();
        let event = source.records(1);
        assert!(event.len() < 200, "an event is bounded");
        numbers.extend(event.iter().map(|it| it["key"].as_str().unwrap().parse::<u32>().unwrap()));
    }
    numbers.sort();
    assert_eq!(numbers, (0..1_000).collect::<Vec<_>>());
}

#[test]
fn a_stream_resumes_before_its_first_record_and_follows_added_partitions() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    write(node.client(), "t", 0, &["old"]);
    let id = Source::open(&node, "").last_id;
    let grow = |count| Partitions::of(&mut node.client()).create("t", count, false).unwrap();
    grow(2);
    write(node.client(), "t", 0, &["a"]);
    write(node.client(), "t", 1, &["b"]);
    let mut source = Source::open(&node, &format!("last_event_id={id}"));
    assert_eq!(source.texts(2), ["a", "b"]);
    grow(3);
    write(node.client(), "t", 2, &["c"]);
    assert_eq!(source.texts(1), ["c"]);
    let mut source = source.resume(&node, &format!("last_event_id={id}")).started();
    write(node.client(), "t", 1, &["d"]);
    assert_eq!(source.texts(1), ["d"], "the header is newer than the parameter");
}

#[test]
fn a_browser_that_reconnects_to_a_full_node_is_told_to_try_again() {
    let (_data, node) = start(&["millrace.memory.bytes=268435456"]);
    create(&node, "t", 1, &[]);
    let (url, first) = (node.http_url("gateway"), Source::open(&node, ""));
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", &first.last_id)];
    assert!(Source::connect(&url, "format=x&other", &headers).head.contains(" 400 "));
    let others = (0..512).map(|_| Source::connect(&url, "", &[]));
    let _held: Vec<_> = others.take_while(|it| !it.head.contains(" 429 ")).collect();
    let mut deferred = Source::connect(&url, "", &headers);
    assert!(deferred.head.contains(" 200 "), "{}", deferred.head);
    assert!(deferred.head.contains("text/event-stream"), "{}", deferred.head);
    assert_eq!(deferred.line().unwrap(), "retry: 1000");
    assert!(deferred.line().unwrap().starts_with(r#": {"error_code":429"#));
    assert_eq!(deferred.line(), None, "an event could clear the last id");
    assert!(Source::connect(&url, "", &headers[..1]).head.contains(" 429 "));
}

#[test]
fn removed_records_and_a_recreated_topic_are_reported() {
    let (_data, node) = start(&[]);
    create(&node, "t", 1, &[]);
    let before = Source::open(&node, "");
    write(node.client(), "t", 0, &["a", "b", "c"]);
    delete_records(&mut node.connect(), "t", [0], 2, 10_000);
    let mut source = before.resume(&node, "").started();
    let partitions = json!([{ "partition": 0, "from": 0, "to": 2 }]);
    assert_eq!(
        source.expect("reset"),
        json!({ "reason": "out_of_range", "partitions": partitions })
    );
    assert_eq!(source.texts(1), ["c"]);

    node.client().delete_topic("t").unwrap();
    assert_eq!(source.expect("failure")["error_code"], 40401);
    assert_eq!(source.line(), None);
    create(&node, "t", 1, &[]);
    write(node.client(), "t", 0, &["w", "x", "y", "z"]);
    let mut source = source.resume(&node, "");
    assert_eq!(source.expect("reset"), json!({ "reason": "recreated" }));
    assert_eq!(source.texts(4), ["w", "x", "y", "z"]);
}

#[test]
fn a_stream_survives_the_loss_of_a_leader_and_resumes_on_another_node() {
    let mut cluster = Cluster::start_with(|_| "millrace.gateway.listen=127.0.0.1:0\n".to_owned());
    cluster.create("t", 3);
    let failing = cluster.leader("t", 0);
    let [first, second] = [1, 2].map(|step| {
        let node = cluster.running[(failing + step) % 3].as_ref().unwrap();
        node.http_url("gateway").unwrap().to_owned()
    });
    let fill = |cluster: &Cluster, value: &str| {
        (0..3).for_each(|index| write(cluster.client(), "t", index, &[value]));
    };
    fill(&cluster, "a");
    cluster.wait_in_sync("t");
    let mut source = Source::connect(&first, "from=beginning", &[]).started();
    assert_eq!(source.texts(3), ["a"; 3]);
    cluster.kill(failing);
    fill(&cluster, "b");
    assert_eq!(source.texts(3), ["b"; 3]);
    fill(&cluster, "c");
    let mut resumed = Source::connect(&second, "", &[("Last-Event-ID", &source.last_id)]).started();
    assert_eq!(resumed.texts(3), ["c"; 3]);
}

#[test]
fn a_node_that_is_cut_off_ends_its_streams_and_fails_polls() {
    let mut cluster = Cluster::start_with(|_| "millrace.gateway.listen=127.0.0.1:0\n".to_owned());
    cluster.create("t", 1);
    let leader = cluster.leader("t", 0);
    let url = cluster.running[leader].as_ref().unwrap().http_url("gateway").unwrap().to_owned();
    let instance = Instance::create(&Http::at(&url), json!({}));
    let assign = || instance.send("POST /assignments", partition("t", 0)).status == 204;
    eventually("the assignment", || assign().then_some(()));
    let mut source = Source::connect(&url, "", &[]).started();
    [1, 2].into_iter().for_each(|step| cluster.kill((leader + step) % 3));
    let failure = eventually("a failed poll", || {
        Some(instance.send("GET /records", "")).filter(|reply| reply.status != 200)
    });
    for failure in [failure.json, source.expect("failure")] {
        assert_eq!(failure["error_code"], 503);
        assert!(failure["message"].as_str().unwrap().contains("cut off"), "{failure}");
    }
    assert_eq!(source.line(), None);
}
