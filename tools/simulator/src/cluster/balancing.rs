//! Moves partitions between shards, and lets the balancer move them, while everything else runs.
//!
//! The checks are those of any reassignment: no record is lost, and every move ends after healing.
//! The balancer is then switched off, because the last checks expect replicas to stay.

use super::client::Client;
use super::{Cluster, choice};
use crate::shared::{RETRY_PAUSE, text};
use protocol::ErrorCode;
use protocol::balancing::{self, Query};
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    IncrementalAlterConfigsRequest, MetadataResponse,
};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

const BROKER_RESOURCE: i8 = 4;
/// Some nodes have fewer, and reject the request.
const SHARDS: u64 = 3;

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
        sleep(Duration::from_millis(2 * choice(seed, &format!("pause before move {nth}"), 2_000)))
            .await;
        mark_moves(&cluster);
        if cluster.quiet.get() {
            break;
        }
        let request = draw_moves(seed, nth, client.metadata().await);
        if let Some(code) = unexpected_error(&client.send_to_any(&request).await) {
            cluster.violation(format!("a move between shards failed with error {code}"));
        }
    }
    set_mode(&mut client, "off").await;
}

/// Moves about a third of all partitions, those of internal topics too, to random shards.
fn draw_moves(
    seed: u64,
    nth: u64,
    metadata: MetadataResponse,
) -> AlterPartitionReassignmentsRequest {
    let (mut request, mut shards) = (AlterPartitionReassignmentsRequest::default(), Vec::new());
    request.allow_replication_factor_change = false;
    for topic in metadata.topics {
        let mut moved = ReassignableTopic::default().with_name(topic.name.unwrap_or_default());
        for partition in topic.partitions {
            let label = format!("move {nth} of {:?} {}", moved.name, partition.partition_index);
            if let shard @ 0..SHARDS = choice(seed, &label, 3 * SHARDS) {
                let wanted = ReassignablePartition::default()
                    .with_partition_index(partition.partition_index);
                moved.partitions.push(wanted.with_replicas(Some(partition.replica_nodes)));
                shards.push(shard as i16);
            }
        }
        request.topics.push(moved);
    }
    balancing::set_shards(&mut request, &shards);
    request
}

/// The first error of a response that stale metadata or a fault does not explain.
fn unexpected_error(response: &AlterPartitionReassignmentsResponse) -> Option<i16> {
    use ErrorCode::{InvalidReplicaAssignment, InvalidReplicationFactor, UnknownTopicOrPartition};
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut codes = partitions.map(|it| it.error_code).chain([response.error_code]);
    codes.find(|code| match ErrorCode::from_code(*code) {
        Some(ErrorCode::None | InvalidReplicaAssignment) => false,
        Some(InvalidReplicationFactor | UnknownTopicOrPartition) => false,
        error => !error.is_some_and(|error| error.is_retriable()),
    })
}

/// Whether a node reports any move, including those that Kafka's API does not list.
pub async fn is_moving(client: &mut Client, node: usize) -> bool {
    let request = Query::Progress.request();
    [super::Feature::Balancing, super::Feature::PlannedWork, super::Feature::Classes]
        .iter()
        .any(|it| client.cluster.has(*it))
        && client.send_request(node, &request).await.is_ok_and(|it| {
            balancing::result(&it).is_some_and(|json| json[..] != br#"{"moving":0}"#[..])
        })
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
