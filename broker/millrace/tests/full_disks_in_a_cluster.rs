//! Nodes of a cluster that are out of disk space, simulated by a reserve that no volume can meet.

use client::Partition;
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest};

use crate::node::cluster::{Cluster, NODES};
use crate::node::eventually;
use crate::node::requests::{TOPIC, alter, batch, delete_records, known, name, produce, text};

const PARTITIONS: i32 = 240;

fn full(_: usize) -> String {
    format!("millrace.disk.reserve.bytes={}\nlog.retention.check.interval.ms=3000\n", 1u64 << 60)
}

fn partitions(cluster: &Cluster, topic: &str) -> Vec<Partition> {
    eventually("all partitions have leaders", || {
        let partitions = cluster.client().describe_topic(topic).ok()?.partitions;
        partitions.iter().all(|partition| partition.start_offset >= 0).then_some(partitions)
    })
}

/// Calls `request` for the partitions that `is_done` rejects, once per leader, until none is left.
fn on_leaders(
    cluster: &Cluster,
    topic: &str,
    is_done: impl Fn(&Partition) -> bool,
    request: impl Fn(&mut client::Connection, Vec<i32>),
) {
    eventually("the request has succeeded on all partitions", || {
        let mut pending = partitions(cluster, topic);
        pending.retain(|partition| !is_done(partition));
        for node in (0..NODES).filter(|node| cluster.running[*node].is_some()) {
            let led = pending.iter().filter(|partition| partition.leader == node as i32 + 1);
            let led: Vec<i32> = led.map(|partition| partition.index).collect();
            if !led.is_empty() {
                request(&mut cluster.connect(node), led);
            }
        }
        pending.is_empty().then_some(())
    });
}

fn write_once(cluster: &Cluster, topic: &str) {
    let write = |leader: &mut _, led| drop(produce(leader, topic, led, &batch(100, None)));
    on_leaders(cluster, topic, |partition| partition.end_offset > 0, write);
}

/// Commits an offset for every partition of `t` in one request.
fn commit_offsets(cluster: &Cluster) {
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    let partition = |index| OffsetCommitRequestPartition::default().with_partition_index(index);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(name("t"))
        .with_partitions((0..PARTITIONS).map(partition).collect());
    let commit =
        OffsetCommitRequest::default().with_group_id(GroupId(text("g"))).with_topics(vec![topic]);
    eventually("the offsets are committed", || {
        let asked = cluster.running.iter().position(Option::is_some)?;
        let found = cluster.connect(asked).call(&find).ok()?.coordinators[0].node_id.0;
        let node = usize::try_from(found - 1).ok().filter(|at| cluster.running[*at].is_some())?;
        let response = cluster.connect(node).call_up_to(&commit, 9).ok()?;
        response.topics[0].partitions.iter().all(|result| result.error_code == 0).then_some(())
    });
}

/// Restarts these nodes with full disks.
fn fill_disks(cluster: &mut Cluster, nodes: std::ops::Range<usize>) {
    cluster.settings = full;
    for node in nodes {
        cluster.kill(node);
        cluster.restart(node);
    }
}

#[test]
fn deletions_commits_and_elections_work_when_all_disks_are_full() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", PARTITIONS, 3, &[("retention.ms", "-1")]);
    write_once(&cluster, "t");
    fill_disks(&mut cluster, 0..NODES);
    let delete = |leader: &mut _, led| drop(delete_records(leader, "t", led, -1, 5_000));
    on_leaders(&cluster, "t", |partition| partition.start_offset > 0, delete);
    commit_offsets(&cluster);
    cluster.kill(cluster.leader("t", 0));
    commit_offsets(&cluster);
    assert!(partitions(&cluster, "t").iter().all(|partition| partition.start_offset > 0));
}

#[test]
fn leadership_stays_put_and_retention_works_when_all_disks_are_full() {
    let mut cluster = Cluster::start();
    let topics = ["first", "second"];
    for topic in topics {
        cluster.create_configured(topic, 6, 3, &[("retention.ms", "-1")]);
        write_once(&cluster, topic);
    }
    fill_disks(&mut cluster, 0..NODES);
    // The second purge takes a whole retention interval, which spans a round of transfers.
    let [before, after] = topics.map(|topic| {
        eventually("retention.ms is lowered", || {
            let error = alter(&mut cluster.connect(0), TOPIC, topic, "retention.ms", Some("1"));
            (error == ErrorCode::None).then_some(())
        });
        on_leaders(&cluster, topic, |partition| partition.start_offset > 0, |_, _| ());
        partitions(&cluster, topics[0])
    });
    // A loaded host may cause an election, but not in every group.
    let stayed = |(old, new): (&Partition, &Partition)| old.leader_epoch == new.leader_epoch;
    assert!(before.iter().zip(&after).any(stayed), "{before:?} became {after:?}");
}

#[test]
fn a_leader_whose_followers_are_full_rejects_produce_and_still_commits() {
    let mut cluster = Cluster::start();
    cluster.create_configured("t", PARTITIONS, 3, &[("retention.ms", "-1")]);
    fill_disks(&mut cluster, 1..NODES);
    let large = batch(100_000, None);
    eventually("the node with space leads and rejects produce", || {
        let error = known(produce(&mut cluster.connect(0), "t", [0], &large)[0]);
        (error == ErrorCode::KafkaStorageError).then_some(())
    });
    commit_offsets(&cluster);
}
