//! Lag and logs on three nodes, through a failover and the loss of the majority.

use std::process::Command;

use client::Connection;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};

use super::observed::{KEEP_FOR_EVER, Page, append, commit};
use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::process::{CapturedLog, binary};
use crate::node::requests::name;
use crate::share_groups::consumer::{ACCEPT, Consumer, configure, heartbeat};

fn running(cluster: &Cluster) -> impl Iterator<Item = usize> {
    (0..NODES).filter(|node| cluster.running[*node].is_some())
}

fn scrape_all(cluster: &Cluster, path: &str) -> Page {
    Page::parse(&running(cluster).map(|node| cluster.http(node, path).1).collect::<String>())
}

fn wait_for_lag(cluster: &Cluster, group: &str, lag: (f64, i64)) {
    let has_lag = || (scrape_all(cluster, "/metrics").lag(group) == Some(lag)).then_some(());
    eventually(&format!("lag {lag:?} of {group}"), has_lag);
}

/// Moves partition 0, which has one replica, to the next node.
fn reassign(cluster: &Cluster, topic: &str) {
    let to = BrokerId(((cluster.leader(topic, 0) + 1) % NODES + 1) as i32);
    let partition = ReassignablePartition::default().with_replicas(Some(vec![to]));
    let topic =
        ReassignableTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    eventually("a reassignment", || {
        let response = cluster.connect(0).call(&request).ok()?;
        (response.responses.first()?.partitions[0].error_code == 0).then_some(())
    });
}

#[test]
fn each_figure_is_reported_once_and_the_log_follows_a_failover_and_a_lost_majority() {
    let mut cluster = Cluster::start_with(|_| {
        "millrace.log.level=info\nshare.coordinator.state.topic.num.partitions=2".to_owned()
    });
    let stderr = cluster.running.iter_mut().flatten().filter_map(|node| node.stderr.take());
    let logs: Vec<CapturedLog> = stderr.map(CapturedLog::of).collect();
    let nodes: &mut [Connection] = &mut [0, 1, 2].map(|node| cluster.connect(node));

    // With one replica each, two of these partitions are unknown to any coordinator's node.
    cluster.create_configured("spread", 3, 1, &[KEEP_FOR_EVER]);
    assert_eq!([0, 1, 2].map(|it| 1 << cluster.leader("spread", it)).iter().sum::<i32>(), 0b111);
    for partition in 0..3 {
        append(nodes, "spread", partition, 10);
        commit(nodes, &format!("only-{partition}"), ("spread", partition), 6);
        commit(nodes, "all", ("spread", partition), 5 + i64::from(partition));
    }
    wait_for_lag(&cluster, "all", (12.0, 5));
    (0..3).for_each(|partition| wait_for_lag(&cluster, &format!("only-{partition}"), (4.0, 6)));

    cluster.create_configured("t", 1, 3, &[KEEP_FOR_EVER]);
    append(nodes, "t", 0, 10);
    configure(&mut nodes[cluster.leader("t", 0)], "share.auto.offset.reset", "earliest");
    heartbeat(nodes, 0);
    let mut member = Consumer::new(cluster.connect(cluster.leader("t", 0)), "m");
    member.acquire();
    member.acknowledge(&[(0, 2, ACCEPT), (5, 6, ACCEPT)]);
    wait_for_lag(&cluster, "g", (5.0, 3));
    eventually("one leader's figures", || {
        let (page, kafka) =
            (scrape_all(&cluster, "/metrics"), scrape_all(&cluster, "/metrics/kafka"));
        let topic = |name| page.sum(&format!("topic_{name}{{topic=\"t\"}}"));
        let counts = ["records_in_total", "records_out_total", "end_offset"].map(topic);
        let offsets = kafka.sum("kafka_topic_partition_current_offset{topic=\"spread\"");
        let is_replicated = topic("replica_size_bytes") == 3.0 * topic("size_bytes");
        (counts == [10.0; 3] && offsets == 30.0 && is_replicated).then_some(())
    });

    reassign(&cluster, "spread");
    logs[0].wait_for("reassignment started topic=\"spread\" partition=0");
    logs[0].wait_for("reassignment completed topic=\"spread\" partition=0");
    wait_for_lag(&cluster, "all", (12.0, 5));
    let appended = scrape_all(&cluster, "/metrics").sum("topic_records_in_total{topic=\"spread\"}");
    assert!(appended >= 30.0, "a counter decreased to {appended} when its replica left");

    let coordinator = commit(nodes, "moved", ("t", 0), 8);
    cluster.kill(coordinator);
    wait_for_lag(&cluster, "moved", (2.0, 8));
    let (second, last) = ((coordinator + 1) % NODES, (coordinator + 2) % NODES);
    logs[last].wait_for(&format!("node fenced node={}", coordinator + 1));
    logs[last].wait_for("partition leader elected");
    cluster.kill(second);
    logs[last].wait_for("partitions have no reachable leader");
    logs[last].wait_for("no metadata leader: a majority of the voters is down");
    let offline = "kafka_controller_kafkacontroller_offlinepartitionscount";
    eventually("offline partitions on the survivor", || {
        (scrape_all(&cluster, "/metrics/kafka").sum(offline) > 0.0).then_some(())
    });
    let mut top = Command::new(binary());
    let top = top.args(["top", "--interval", "1ms", "-b", &cluster.bootstrap()]).output().unwrap();
    let printed = String::from_utf8_lossy(&top.stdout);
    for part in ["nodes: 1,", "WARNING: no majority", "not respond", "without a working leader"] {
        assert!(printed.contains(part), "no {part} in {top:?}");
    }
    cluster.restart(second);
    logs[last].wait_for("partitions have a reachable leader again");
    logs[last].wait_for(&format!("node registered node={}", second + 1));
}
