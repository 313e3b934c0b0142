//! Moves partitions between shards, and lets the balancer move them, while everything else runs.
//!
//! The checks are those of any reassignment: no record is lost, and every move ends after healing.
//! The balancer is then switched off, because the last checks expect replicas to stay.

use super::Cluster;
use super::client::Client;
use crate::shard_moves;
use crate::shared::{RETRY_PAUSE, text};
use crate::workload::Requester;
use protocol::balancing::Query;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use runtime::time::sleep;
use std::rc::Rc;

const BROKER_RESOURCE: i8 = 4;

/// A balancer that acts within the short time of a run, and on the smallest imbalance.
pub const PROPERTIES: [(&str, u64); 5] = [
    ("millrace.balancer.interval.ms", 150),
    ("millrace.balancer.threshold.percent", 1),
    ("millrace.balancer.bytes.per.second", 1 << 20),
    ("millrace.balancer.cooldown.ms", 1_000),
    ("millrace.balancer.operator.hold.ms", 500),
];

/// Runs until the cluster is quiet.
pub async fn run(cluster: Rc<Cluster>) {
    let (mut client, seed) = (Client::new(&cluster), cluster.plan.seed);
    set_mode(&mut client, "auto").await;
    for nth in 0.. {
        sleep(2 * shard_moves::pause(seed, nth)).await;
        mark_moves(&cluster);
        if cluster.quiet.get() {
            break;
        }
        let request = shard_moves::request(seed, nth, client.metadata().await);
        if let Some(code) = shard_moves::unexpected_error(&client.send_to_any(&request).await) {
            cluster.violation(format!("a move between shards failed with error {code}"));
        }
    }
    set_mode(&mut client, "off").await;
}

/// Whether a node reports any move, including those that Kafka's API does not list.
pub async fn is_moving(client: &mut Client, node: usize) -> bool {
    let request = Query::Progress.request();
    [super::Feature::Balancing, super::Feature::PlannedWork]
        .iter()
        .any(|it| client.cluster.has(*it))
        && client.send_request(node, &request).await.is_ok_and(|it| shard_moves::is_moving(&it))
}

async fn set_mode(client: &mut Client, mode: &str) {
    let config = AlterableConfig::default().with_name(text("millrace.balancer.mode"));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER_RESOURCE)
        .with_configs(vec![config.with_value(Some(text(mode)))]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    // Rejected until the format version is finalized.
    while client.send_to_any(&request).await.responses[0].error_code != 0 {
        sleep(10 * RETRY_PAUSE).await;
    }
}

fn mark_moves(cluster: &Cluster) {
    let incarnations = cluster.incarnations.borrow();
    let shards = || incarnations.iter().flatten().flat_map(|node| node.metrics.shards.iter());
    for (count, what) in [
        (shards().map(|it| it.shard_moves.get()).sum::<u64>(), "a partition moved between shards"),
        (shards().map(|it| it.balancer_moves.get()).sum(), "the balancer moved a partition"),
        (
            shards().map(|it| it.balancer_moves_cancelled.get()).sum(),
            "the balancer cancelled a move",
        ),
    ] {
        if count > 0 {
            cluster.mark(what);
        }
    }
}
