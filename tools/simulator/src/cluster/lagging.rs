//! Scenario: a replica restarts far behind, and a second replica stops before it has caught up.
//!
//! The group then needs the lagging replica for its majority. With bit rot, the only replica that
//! it can copy from is corrupt in one partition, which must not hold up the group's other
//! partitions.

use super::client::Client;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::produce::Producer;
use super::progress::{self, Trouble};
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, bulk, faults, isr, lasting, liveness};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// Longer than it takes to fence the node.
const DOWNTIME: Duration = Duration::from_secs(7);
const BACKLOG_BYTES: usize = 400 << 10;

pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::LaggingReplica) {
        return Ok(());
    }
    isr::wait_until_full(cluster).await?;
    let source = cluster.plan.weak_node();
    let Some((at, [lagging, second])) = partition_on(cluster, source).await else { return Ok(()) };
    cluster.nodes[lagging].kill();
    let _ = timeout(DOWNTIME, build_backlog(cluster, &at)).await;
    if cluster.below(3) > 0 {
        // A restart discards the Raft entries kept for the lagging replica: it must copy segments.
        for node in [source, second] {
            faults::stop(cluster, &cluster.nodes[node]).await;
            cluster.start(node);
        }
        sleep(Duration::from_secs(2)).await;
    }
    if cluster.has(Feature::BitRot) {
        lasting::corrupt(cluster, &at);
    }
    cluster.start(lagging);
    if cluster.below(2) == 0 {
        // A slow catch-up gives the ISR monitor time to see a replica that rejoins too early.
        let registered = async {
            while !cluster.is_ready(lagging) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let _ = timeout(DOWNTIME, registered).await;
        cluster.nodes[lagging].with_disk(|disk| disk.faults_mut().stall = 1.0);
        sleep(Duration::from_millis(cluster.below(6_000))).await;
        faults::clear_faults(cluster);
    }
    cluster.nodes[second].kill();
    cluster.mark("a majority depended on a lagging replica");
    progress::check(cluster, &Trouble::on(second)).await;
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await
}

/// A partition with three replicas, one of them on `node`, and its other two nodes. A tiered one
/// is preferred.
async fn partition_on(cluster: &Rc<Cluster>, node: usize) -> Option<(TopicPartition, [usize; 2])> {
    let mut client = Client::new(cluster);
    let mut candidates = Vec::new();
    let partitions = cluster.partitions.borrow().clone();
    for at in partitions.into_iter().filter(|at| cluster.plan.is_replicated(at)) {
        let mut others = PartitionView::from_node(&mut client, node, &at).await?.replicas;
        let count = others.len();
        others.retain(|other| *other != node);
        if let (3, &[one, other]) = (count, &others[..]) {
            candidates.extend([(at.clone(), [one, other]), (at, [other, one])]);
        }
    }
    // Its copy must bring the remote segments, whose records the source no longer has.
    if candidates.iter().any(|(at, _)| TopicKind::of(&at.0) == TopicKind::Tiered) {
        candidates.retain(|(at, _)| TopicKind::of(&at.0) == TopicKind::Tiered);
    }
    cluster.pick(&candidates).cloned()
}

/// Writes until the future is dropped.
async fn build_backlog(cluster: &Rc<Cluster>, at: &TopicPartition) {
    let mut producer = Producer::plain(Client::new(cluster));
    for at in bulk::partitions(cluster).iter().take(3) {
        bulk::write(cluster, at, BACKLOG_BYTES, Duration::from_secs(1)).await;
    }
    loop {
        producer.probe(at).await;
        producer.probe(&cluster.any_partition()).await;
        sleep(Duration::from_millis(150)).await;
    }
}
