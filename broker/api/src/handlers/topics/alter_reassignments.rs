//! AlterPartitionReassignments (key 45): changes the replicas of partitions (KIP-455; KIP-860 for
//! the replication factor).
//!
//! Responds once the reassignments are in the metadata log; `cluster/reassignment` executes them. A
//! target equal to the partition's current replicas cancels an ongoing reassignment. Source: Kafka's
//! `ReplicationControlManager.alterPartitionReassignments`.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{Change, check_spares_maintenance, operator_holds};
use metadata::{
    BalancerRecord, FormatVersion, Image, MetadataRecord, NodeId, PartitionId, PartitionRoom,
    Placer, RaftGroupId, RedundancyRecord,
};
use protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
};
use protocol::{ErrorCode, StrBytes};

use super::ApiError;
use super::assignment::check_replicas;
use super::balancing::needs_version_5;
use super::reassignment_pieces::{Piece, join, pieces};
use crate::error_codes::KafkaCode;
use crate::request_context::{Denied, Operation, RequestContext};

/// Handles an AlterPartitionReassignments request.
pub async fn handle(
    ctx: RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => return deny(&request, denied),
    };
    let now_ms = runtime::time::wall_clock_ms();
    let mut response: Option<AlterPartitionReassignmentsResponse> = None;
    for Piece { request, continues_topic } in pieces(request) {
        let alter = move |image: &Image| {
            let mut change = decide(image, &request);
            change.records.extend(operator_holds(image, &change.records, now_ms));
            change
        };
        match (cluster.change_metadata(alter).await, &mut response) {
            (Ok(first), None) => response = Some(first),
            (Ok(next), Some(response)) => join(response, next, continues_topic),
            // Repeating the request keeps the reassignments of the earlier pieces.
            (Err(error), _) => {
                return AlterPartitionReassignmentsResponse::default()
                    .with_error_code(error.code().code())
                    .with_error_message(Some(StrBytes::from_string(error.to_string())));
            }
        }
    }
    response.unwrap_or_default()
}

fn deny(
    request: &AlterPartitionReassignmentsRequest,
    denied: Denied,
) -> AlterPartitionReassignmentsResponse {
    let partition = |requested: &ReassignablePartition| {
        ReassignablePartitionResponse::default()
            .with_partition_index(requested.partition_index)
            .with_error_code(denied.code().code())
            .with_error_message(denied.wire_message())
    };
    let topics = request.topics.iter().map(|topic| {
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(topic.partitions.iter().map(partition).collect())
    });
    AlterPartitionReassignmentsResponse::default()
        .with_error_code(denied.code().code())
        .with_error_message(denied.wire_message())
        .with_responses(topics.collect())
}

/// The change to a partition's reassignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    /// Keep the ongoing reassignment.
    Keep,
    /// Cancel the ongoing reassignment, if any.
    Cancel,
    /// Reassign the partition to this Raft group.
    To(RaftGroupId),
}

/// What a request says about one partition, besides its replicas.
#[derive(Clone, Copy)]
struct Options {
    shard: Option<usize>,
    allows_other_factor: bool,
    first_leads: bool,
}

/// Validates a request and returns its metadata records and response. For a duplicate partition the
/// last entry wins.
pub(super) fn decide(
    image: &Image,
    request: &AlterPartitionReassignmentsRequest,
) -> Change<AlterPartitionReassignmentsResponse> {
    let allow = request.allow_replication_factor_change;
    let first_leads = protocol::balancing::first_leads(request);
    let (mut placer, mut room) = (Placer::new(image), PartitionRoom::new(image));
    // The request guard has validated the field.
    let mut shards = protocol::balancing::shards(request).unwrap_or_default().into_iter();
    let mut plans: BTreeMap<PartitionId, Plan> = BTreeMap::new();
    let mut factors = Vec::new();
    let mut responses = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let shard = shards.next().and_then(|shard| usize::try_from(shard).ok());
            let options = Options { shard, allows_other_factor: allow, first_leads };
            let outcome = plan(image, &mut placer, &mut room, &topic.name, requested, options);
            let response = ReassignablePartitionResponse::default()
                .with_partition_index(requested.partition_index)
                .with_error_message(None);
            partitions.push(match outcome {
                Ok((id, plan)) => {
                    plans.insert(id, plan);
                    if let (Some(list), None) = (&requested.replicas, shard) {
                        let list: Vec<NodeId> = list.iter().map(|node| NodeId(node.0)).collect();
                        factors.extend(RedundancyRecord::for_assignment(image, id, &list));
                    }
                    response
                }
                Err(api_error) => response
                    .with_error_code(api_error.error.code())
                    .with_error_message(error_message(api_error)),
            });
        }
        let response = ReassignableTopicResponse::default().with_name(topic.name.clone());
        responses.push(response.with_partitions(partitions));
    }
    // `QuorumController` returns a default response to an empty request, without echoing
    // `allow_replication_factor_change`.
    let response = match request.topics.is_empty() {
        true => AlterPartitionReassignmentsResponse::default()
            .with_error_message(Some(StrBytes::from_static_str(""))),
        false => AlterPartitionReassignmentsResponse::default()
            .with_allow_replication_factor_change(allow)
            .with_error_message(None)
            .with_responses(responses),
    };
    factors.dedup();
    Change { records: [records(image, &mut placer, &plans), factors].concat(), response }
}

/// The error message to send. Kafka sends none with NO_REASSIGNMENT_IN_PROGRESS.
fn error_message(api_error: ApiError) -> Option<StrBytes> {
    let has_none = api_error.error == ErrorCode::NoReassignmentInProgress;
    api_error.wire_message().filter(|_| !has_none)
}

fn records(
    image: &Image,
    placer: &mut Placer<'_>,
    plans: &BTreeMap<PartitionId, Plan>,
) -> Vec<MetadataRecord> {
    let wanted = plans.values().filter_map(|plan| match plan {
        Plan::To(group) => Some(*group),
        Plan::Keep | Plan::Cancel => None,
    });
    let wanted: BTreeSet<RaftGroupId> = wanted.collect();
    let mut records = placer.take_created();
    records.retain(|record| match record {
        MetadataRecord::CreateRaftGroup { group, .. }
        | MetadataRecord::Balancer(BalancerRecord::FirstLeader { group, .. }) => {
            wanted.contains(group)
        }
        _ => true,
    });
    for (&PartitionId { topic, index }, plan) in plans {
        let reassignments = image.reassignment_of(PartitionId { topic, index }).is_some();
        if reassignments && *plan != Plan::Keep {
            records.push(MetadataRecord::CancelReassignment { topic, index });
        }
        if let Plan::To(to) = *plan {
            records.push(MetadataRecord::BeginReassignment { topic, index, to, id: 0 });
        }
    }
    records
}

fn plan(
    image: &Image,
    placer: &mut Placer<'_>,
    room: &mut PartitionRoom<'_>,
    name: &str,
    requested: &ReassignablePartition,
    Options { shard, allows_other_factor, first_leads }: Options,
) -> Result<(PartitionId, Plan), ApiError> {
    let unknown = |message| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic = image.visible_topic(name);
    let topic = topic.ok_or_else(|| {
        unknown(format!("Unable to find a topic named {}.", super::echoed_name(name)))
    })?;
    let index = requested.partition_index;
    let id = PartitionId { topic: topic.id, index };
    let from = image
        .group_of(id)
        .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
    if let Some(NodeId(node)) = image.unclean.elected(id) {
        let message = format!("The partition has an unclean election in progress, on node {node}.");
        return Err(ApiError::new(ErrorCode::ReassignmentInProgress, message));
    }
    let Some(list) = &requested.replicas else {
        let shown = image.reassignment(id).filter(|r| r.is_reported());
        return shown.map(|_| (id, Plan::Cancel)).ok_or_else(|| {
            let message = "No partition reassignment is in progress.";
            ApiError::new(ErrorCode::NoReassignmentInProgress, message)
        });
    };
    check_replicas(image, list, None)?;
    if !allows_other_factor {
        check_factor(image, id, from, list)?;
    }
    let target: Vec<NodeId> = list.iter().map(|node| NodeId(node.0)).collect();
    if let Some(shard) = shard {
        check_shard(image, &target, shard)?;
    }
    let is_target =
        |group| image.voters(group) == target && shard.is_none_or(|it| it == image.slot_of(group));
    if is_target(from) {
        return Ok((id, Plan::Cancel));
    }
    if image.reassignment_of(id).is_some_and(|moving| is_target(moving.to)) {
        return Ok((id, Plan::Keep));
    }
    let min_insync_replicas = topic.config.min_insync_replicas as usize;
    check_spares_maintenance(image, image.voters(from), &target, min_insync_replicas)
        .map_err(|error| ApiError::new(ErrorCode::InvalidReplicaAssignment, error.to_string()))?;
    let moving = image.reassignment_of(id).map_or(&[][..], |moving| image.voters(moving.to));
    let is_added = |node: &NodeId| !image.voters(from).contains(node) && !moving.contains(node);
    room.add(target.iter().copied().filter(is_added))?;
    placer.begin_topic(Some(topic));
    let is_pinned = !topic.config.leader_racks.is_empty();
    let leader = wanted_leader(image, from, &target, first_leads).filter(|_| !is_pinned);
    let to = match (shard, leader) {
        (Some(shard), _) => placer.place_in_slot(from, &target, shard),
        (None, Some(leader)) => placer.place_under(from, &target, leader),
        (None, None) => placer.place_reassignment(from, &target),
    };
    let to = to.ok_or_else(|| {
        let message = format!("No raft group can have the voters {list:?}.");
        ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
    })?;
    Ok((id, Plan::To(to)))
}

/// The node that is to lead a partition of group `from` on `target`, if no automatic rebalancing will
/// decide that. As in Kafka, a leader that remains a replica leads until an election is requested.
fn wanted_leader(
    image: &Image,
    from: RaftGroupId,
    target: &[NodeId],
    first_leads: bool,
) -> Option<NodeId> {
    if image.defaults().prefers_leaders() || image.format_version() < FormatVersion::V15 {
        return None;
    }
    let leader = if first_leads { target[0] } else { image.groups.get(&from)?.leader? };
    let can_lead =
        target.contains(&leader) && image.is_live(leader) && !image.is_in_maintenance(leader);
    can_lead.then_some(leader)
}

/// Validates the shard that Millrace's tagged field names ([`protocol::balancing`]).
fn check_shard(image: &Image, target: &[NodeId], shard: usize) -> Result<(), ApiError> {
    let shards = image.slot_count(target);
    let message = if image.format_version() < FormatVersion::V5 {
        needs_version_5("A move between shards")
    } else if shard >= shards {
        format!("There is no shard {shard}; the largest of the target nodes has {shards}.")
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
}

/// Source: `ReplicationControlManager.validatePartitionReplicationFactorUnchanged`.
fn check_factor(
    image: &Image,
    id: PartitionId,
    from: RaftGroupId,
    list: &[BrokerId],
) -> Result<(), ApiError> {
    let group = image.reassignment_of(id).map_or(from, |moving| moving.to);
    let now = image.voters(group).len();
    if now == list.len() {
        return Ok(());
    }
    let message = format!("The replication factor is changed from {now} to {}", list.len());
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}
