//! Maintenance and the leaders of single partitions, through the config resource of
//! `protocol::leadership`.
//!
//! Like elections and reassignments, changes need ALTER on the cluster, and reading needs DESCRIBE.

use cluster::{
    Change, LeaderMoveError, MaintenanceError, MaintenanceStatus, MetadataVoters,
    disable_maintenance, enable_maintenance, move_leader, operator_holds,
};
use metadata::{Image, NodeId, PartitionId};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult as Entry, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsResponse, IncrementalAlterConfigsResponse};
use protocol::{ErrorCode, leadership as keys};
use runtime::task::compute;
use security::Operation;

use super::access::outcome::{ApiError, Outcome, fields, invalid, wire};
use crate::request_context::{Cluster, RequestContext};

impl From<MaintenanceError> for ApiError {
    fn from(error: MaintenanceError) -> ApiError {
        let code = match error {
            MaintenanceError::Unknown { .. } => ErrorCode::BrokerIdNotRegistered,
            MaintenanceError::FormatVersion => ErrorCode::UnsupportedVersion,
            MaintenanceError::MetadataMajority { .. }
            | MaintenanceError::PartitionMajority { .. }
            | MaintenanceError::Restart { .. }
            | MaintenanceError::MinInSyncReplicas { .. } => ErrorCode::PolicyViolation,
        };
        ApiError::new(code, error.to_string())
    }
}

impl From<LeaderMoveError> for ApiError {
    fn from(error: LeaderMoveError) -> ApiError {
        let code = match error {
            // Clients retry UNKNOWN_TOPIC_OR_PARTITION, but the newest metadata has been checked.
            LeaderMoveError::Unknown | LeaderMoveError::NoReplica { .. } => {
                ErrorCode::InvalidRequest
            }
            LeaderMoveError::Moving { .. } => ErrorCode::ReassignmentInProgress,
            LeaderMoveError::Maintenance { .. }
            | LeaderMoveError::Pinned { .. }
            | LeaderMoveError::Unhealthy { .. } => ErrorCode::PolicyViolation,
        };
        ApiError::new(code, error.to_string())
    }
}

/// Describes the cluster's leadership, its pins, or what stopping one node would mean.
pub async fn describe(
    ctx: &RequestContext,
    requested: &DescribeConfigsResource,
) -> DescribeConfigsResponse {
    let found = entries(ctx, &requested.resource_name).await;
    let (code, message) = fields(&found);
    let result = DescribeConfigsResult::default()
        .with_resource_type(keys::RESOURCE_TYPE)
        .with_resource_name(requested.resource_name.clone())
        .with_error_code(code)
        .with_error_message(message)
        .with_configs(found.unwrap_or_default());
    DescribeConfigsResponse::default().with_results(vec![result])
}

async fn entries(ctx: &RequestContext, name: &str) -> Outcome<Vec<Entry>> {
    let cluster = ctx.cluster(Operation::Describe)?;
    let image = cluster.image();
    match name {
        "" => Ok(overview(&image)),
        keys::PINS => Ok(compute(move || pins(&image)).await),
        _ => {
            let node = node_id(name)?;
            if !image.nodes.contains_key(&node) {
                return Err(MaintenanceError::Unknown { node: node.0 }.into());
            }
            let own_obstacle = cluster.restart_obstacle(node).await;
            let (quorum, image) = (metadata_voters(&cluster).await?, cluster.image());
            Ok(compute(move || status(&image, &quorum, node, own_obstacle)).await)
        }
    }
}

fn entry(key: &str, value: impl ToString) -> Entry {
    Entry::default().with_name(wire(key)).with_value(Some(wire(&value.to_string())))
}

fn overview(image: &Image) -> Vec<Entry> {
    let mut entries = vec![entry(keys::FORMAT_VERSION, image.format_version().0)];
    let is_standalone = image.nodes.values().all(|node| node.peering.is_none());
    let leader = image.controller.or(is_standalone.then_some(image.node));
    entries.extend(leader.map(|leader| entry(keys::METADATA_LEADER, leader.0)));
    entries.extend(image.nodes_in_maintenance().map(|it| entry(keys::NODE_IN_MAINTENANCE, it.0)));
    entries
}

fn pins(image: &Image) -> Vec<Entry> {
    image.pinned_topics().map(|it| entry(&it.name, it.config.leader_racks.join(","))).collect()
}

fn status(
    image: &Image,
    quorum: &MetadataVoters,
    node: NodeId,
    own_obstacle: Option<MaintenanceError>,
) -> Vec<Entry> {
    let status = MaintenanceStatus::of(image, quorum, node);
    let mut entries = vec![
        entry(keys::MAINTENANCE, image.is_in_maintenance(node)),
        entry(keys::PARTITIONS_LED, status.partitions_led),
        entry(keys::LEADS_METADATA, status.leads_metadata),
        entry(keys::NEEDED_BY_QUORUM, status.is_needed_by_quorum),
    ];
    entries
        .extend(status.obstacle.or(own_obstacle).map(|obstacle| entry(keys::OBSTACLE, obstacle)));
    let intolerant = status.intolerant_partitions.into_iter();
    entries.extend(intolerant.map(|name| entry(keys::INTOLERANT_PARTITION, name)));
    entries
}

/// Enables or disables the maintenance of a node, or makes it the leader of a partition.
pub async fn alter(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> IncrementalAlterConfigsResponse {
    let (code, message) = fields(&perform(ctx, requested, validate_only).await);
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(keys::RESOURCE_TYPE)
        .with_resource_name(requested.resource_name.clone())
        .with_error_code(code)
        .with_error_message(message);
    IncrementalAlterConfigsResponse::default().with_responses(vec![response])
}

async fn perform(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> Outcome {
    let cluster = ctx.cluster(Operation::Alter)?;
    let node = node_id(&requested.resource_name)?;
    // One more than any operation has, so that a longer list is rejected.
    let given = requested.configs.iter().take(3).map(|it| (it.name.as_str(), it.value.as_deref()));
    match given.collect::<Vec<_>>()[..] {
        [(keys::MAINTENANCE, Some("true"))] => {
            if !cluster.image().is_in_maintenance(node)
                && let Some(obstacle) = cluster.restart_obstacle(node).await
            {
                return Err(obstacle.into());
            }
            let quorum = metadata_voters(&cluster).await?;
            commit(&cluster, validate_only, move |it| enable_maintenance(it, &quorum, node)).await
        }
        [(keys::MAINTENANCE, Some("false"))] => {
            commit(&cluster, validate_only, move |image| disable_maintenance(image, node)).await
        }
        [(keys::TOPIC, Some(topic)), (keys::PARTITION, Some(index))] => {
            let index = index.parse().map_err(|_| invalid("A partition is a number."))?;
            let (name, now_ms) = (topic.to_owned(), runtime::time::wall_clock_ms());
            let decide = move |image: &Image| {
                let Some(topic) = image.topic(&name) else {
                    return Change { records: Vec::new(), response: Err(LeaderMoveError::Unknown) };
                };
                let mut change = move_leader(image, PartitionId { topic: topic.id, index }, node);
                change.records.extend(operator_holds(image, &change.records, now_ms));
                change
            };
            commit(&cluster, validate_only, decide).await
        }
        _ => Err(invalid("Set maintenance to true or false, or give a topic and a partition.")),
    }
}

async fn commit<E: Into<ApiError> + Send + 'static>(
    cluster: &Cluster<'_>,
    validate_only: bool,
    decide: impl FnOnce(&Image) -> Change<Result<(), E>> + Send + 'static,
) -> Outcome {
    let decide = move |image: &Image| {
        let mut change = decide(image);
        change.records.retain(|_| !validate_only);
        change
    };
    cluster.change_metadata(decide).await?.map_err(Into::into)
}

fn node_id(name: &str) -> Outcome<NodeId> {
    name.parse().map(NodeId).map_err(|_| invalid("The resource name must be a node id."))
}

async fn metadata_voters(cluster: &Cluster<'_>) -> Outcome<MetadataVoters> {
    let report = cluster.quorum_report().await;
    let message = "no majority of the metadata voters responds; start those that are down";
    Ok(report.ok_or(ApiError::new(ErrorCode::NotController, message))?.metadata_voters())
}
