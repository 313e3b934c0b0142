//! The gateway of one node writes to the leaders on all, through failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

use serde_json::json;

use super::consumers::fixture::{Instance, V2};
use super::events::source::Source;
use super::http::{Http, NDJSON, padded, stored, values};
use super::upload::Upload;
use crate::node::cluster::Cluster;
use crate::node::eventually;

const LINES: u32 = 20;
const WRITERS: u32 = 4;

fn start() -> Cluster {
    Cluster::start_with(|_| "millrace.gateway.listen=127.0.0.1:0\n".to_owned())
}

fn start_with_1_gib() -> Cluster {
    Cluster::start_with(|_| {
        "millrace.gateway.listen=127.0.0.1:0\nmillrace.memory.bytes=1073741824\n".to_owned()
    })
}

fn gateway_of(cluster: &Cluster, node: usize) -> Http {
    let url = cluster.running[node].as_ref().unwrap().http_url("gateway").unwrap();
    Http::at(url).with("Content-Type", NDJSON)
}

#[test]
fn each_acknowledged_line_is_stored_once_through_the_loss_of_a_leader() {
    let mut cluster = start();
    cluster.create("t", 6);
    cluster.wait_in_sync("t");
    let victim = cluster.leader("t", 0);
    let http = gateway_of(&cluster, (victim + 1) % 3);
    let (next, succeeded, is_done) = (AtomicU32::new(0), AtomicU32::new(0), AtomicBool::new(false));
    let write = || {
        let mut statuses = Vec::new();
        while !is_done.load(Relaxed) {
            let request = next.fetch_add(1, Relaxed);
            let lines = (0..LINES).map(|it| format!("{{\"n\":{}}}\n", request * LINES + it));
            let status =
                http.send("POST /topics/t/records?key=n", lines.collect::<String>()).status;
            succeeded.fetch_add(u32::from(status == 200), Relaxed);
            statuses.push((request, status));
        }
        statuses
    };
    let progress = || {
        let target = succeeded.load(Relaxed) + 40;
        eventually("acknowledgements", || (succeeded.load(Relaxed) >= target).then_some(()));
    };
    let statuses: Vec<(u32, u16)> = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS).map(|_| scope.spawn(write)).collect();
        let _stop = Stop(&is_done);
        progress();
        cluster.pause(victim);
        progress();
        cluster.resume(victim);
        progress();
        cluster.kill(victim);
        progress();
        is_done.store(true, Relaxed);
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });

    let mut counts = BTreeMap::<&str, u32>::new();
    let records = stored(cluster.client(), "t");
    values(&records).into_iter().for_each(|value| *counts.entry(value).or_default() += 1);
    for (request, status) in statuses {
        let allowed = match status {
            200 => 1..=1,
            503 => 0..=0,
            504 => 0..=1,
            other => panic!("status {other}"),
        };
        for number in (0..LINES).map(|it| request * LINES + it) {
            let count = counts.get(format!("{{\"n\":{number}}}").as_str()).unwrap_or(&0);
            assert!(
                allowed.contains(count),
                "line {number} has status {status} and {count} copies"
            );
        }
    }
}

/// Ends the writers also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn without_a_majority_no_request_succeeds_and_the_excess_gets_retry_after() {
    let mut cluster = Cluster::start_with(|_| {
        "millrace.gateway.listen=127.0.0.1:0\nmillrace.memory.bytes=268435456\n".to_owned()
    });
    cluster.create("t", 1);
    let http = gateway_of(&cluster, 0);
    http.call("POST /topics/t/records", "0");
    cluster.kill(1);
    cluster.kill(2);
    let replies: Vec<_> = std::thread::scope(|scope| {
        let send = |_| scope.spawn(|| http.send("POST /topics/t/records", padded("1", 2_000_000)));
        let senders: Vec<_> = (0..30).map(send).collect();
        senders.into_iter().map(|sender| sender.join().unwrap()).collect()
    });
    for reply in &replies {
        assert!([429, 503, 504].contains(&reply.status), "{}", reply.json);
        assert_eq!(reply.head.contains("retry-after: "), reply.status != 504, "{}", reply.head);
    }
    assert!(replies.iter().any(|reply| reply.status == 429));
}

#[test]
fn a_poll_after_a_pause_reads_all_leaders_and_small_polls_serve_them_in_turn() {
    let cluster = start();
    cluster.create_with("t", 3, 1);
    let http = gateway_of(&cluster, 0);
    for partition in 0..3 {
        http.call(&format!("POST /topics/t/records?partition={partition}"), "1\n".repeat(10));
    }
    let assigned = || {
        let instance = Instance::create(&http.with("Content-Type", V2), json!({}));
        let all = [0, 1, 2].map(|it| json!({ "topic": "t", "partition": it }));
        eventually("the group's coordinator", || {
            (instance.send("POST /assignments", json!({ "partitions": all })).status == 204)
                .then_some(())
        });
        instance
    };
    assert_eq!(assigned().poll("timeout=25000").len(), 30);
    let instance = assigned();
    let partition = |_| instance.poll("timeout=25000&max_bytes=1")[0]["partition"].as_i64();
    assert_eq!((0..3).map(partition).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn requests_for_a_topic_that_is_down_leave_room_for_a_healthy_one() {
    let mut cluster = Cluster::start_with(|_| {
        "millrace.gateway.listen=127.0.0.1:0\nmillrace.memory.bytes=268435456\n".to_owned()
    });
    cluster.create("healthy", 1);
    cluster.create_with("down", 1, 1);
    let victim = cluster.leader("down", 0);
    let http = gateway_of(&cluster, (victim + 1) % 3);
    cluster.kill(victim);
    let write = || http.send("POST /topics/healthy/records", "1").status;
    eventually("a leader", || (write() == 200).then_some(()));
    let begin = |_| {
        let mut upload = Upload::begin(&http, "POST /topics/down/records");
        upload.send("1");
        upload.send("");
        upload
    };
    let _waiting: Vec<_> = (0..60).map(begin).collect();
    assert_eq!([(); 5].map(|()| write()), [200; 5]);
}

#[test]
fn a_leader_does_not_send_a_batch_to_each_viewer_before_that_has_memory_for_it() {
    let cluster = start_with_1_gib();
    cluster.create_with("t", 1, 1);
    let leader = cluster.leader("t", 0);
    let (http, other) = (gateway_of(&cluster, leader), (leader + 1) % 3);
    let url = cluster.running[other].as_ref().unwrap().http_url("gateway").unwrap();
    eventually("the topic", || {
        (Http::at(url).send("GET /topics/t/partitions/0/offsets", "").status == 200).then_some(())
    });
    let mut viewers = [(); 60].map(|()| Source::connect(url, "", &[]).started());
    http.call("POST /topics/t/records", "7");
    viewers.iter_mut().for_each(|viewer| assert_eq!(viewer.texts(1), ["7"]));
    // A paused gateway gets only the responses that it has asked for in advance.
    cluster.pause(other);
    http.call("POST /topics/t/records", padded("\"", 100_000) + "\"");
    let sent_bytes = cluster.metric(leader, "fetch_bytes_total");
    cluster.resume(other);
    assert!(sent_bytes < 10 * 100_000, "{sent_bytes}");
}

#[test]
fn viewers_of_many_partitions_of_another_node_leave_most_of_its_peer_calls_free() {
    let cluster = start_with_1_gib();
    cluster.create_with("t", 480, 1);
    let http = gateway_of(&cluster, 0);
    let of_peer: Vec<i64> = eventually("the leaders", || {
        let partitions = http.send("GET /topics/t/partitions", "").json;
        let of_peer = partitions.as_array()?.iter().filter(|it| it["leader"] == 2);
        let of_peer: Vec<_> = of_peer.filter_map(|it| it["partition"].as_i64()).collect();
        (of_peer.len() > 150).then_some(of_peer)
    });
    for partition in &of_peer {
        let request = format!("GET /topics/t/partitions/{partition}/offsets");
        eventually("the partition", || (http.send(&request, "").status == 200).then_some(()));
    }
    // A request counts when it begins, and a fetch also when it ends.
    let begun = || {
        let [all, ended] =
            ["requests_total", "fetch_requests_total"].map(|it| cluster.metric(1, it));
        all as i64 - ended as i64
    };
    let (before, url) =
        (begun(), cluster.running[0].as_ref().unwrap().http_url("gateway").unwrap());
    let open = |it: &i64| Source::connect(url, &format!("partition={it}"), &[]).started();
    let mut viewers: Vec<_> = of_peer.iter().map(open).collect();
    for (viewer, partition) in viewers.iter_mut().zip(&of_peer).step_by(10) {
        http.call(&format!("POST /topics/t/records?partition={partition}"), "7");
        assert_eq!(viewer.texts(1), ["7"]);
    }
    // The other requests are each viewer's lookup of its first offset, and the writes.
    let waiting = begun() - before - (viewers.len() + viewers.len().div_ceil(10)) as i64;
    assert!(waiting < 128, "{waiting} of {}", viewers.len());
}
