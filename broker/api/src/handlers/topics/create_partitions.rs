//! CreatePartitions (key 37): topics only ever grow (KIP-195).

use std::collections::BTreeMap;

use cluster::Change;
use groups::OFFSETS_TOPIC;
use metadata::{
    Image, MetadataRecord, PartitionRecord, PartitionRoom, Placer, SCHEMAS_TOPIC, Topic,
};
use protocol::ErrorCode;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use runtime::task::yield_if_slice_used;
use share::SHARE_STATE_TOPIC;
use transactions::TRANSACTIONS_TOPIC;

use super::assignment::{check_replicas, place, place_on};
use super::name::partitions_max;
use super::partition_limit::admit;
use super::{ApiError, NEW_PARTITIONS_MAX, leader_wait_timeout};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a CreatePartitions request.
pub async fn handle(
    ctx: RequestContext,
    mut request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let view = ctx.metadata();
    let (mut authorized, mut denied) = (Vec::new(), BTreeMap::new());
    for topic in std::mem::take(&mut request.topics) {
        yield_if_slice_used().await;
        let name = topic.name.clone();
        match view.authorize_topic(Operation::Alter, &name, topic) {
            Ok(topic) => authorized.push(topic),
            Err(denial) => drop(denied.insert(name, denial)),
        }
    }
    let names: Vec<_> = authorized.iter().map(|topic| topic.name.clone()).collect();
    let timeout = leader_wait_timeout(request.timeout_ms);
    let grow = move |image: &Image, topics| decide(image, &request.with_topics(topics));
    let result = |name| CreatePartitionsTopicResult::default().with_name(name);
    let mut results = ctx.change_metadata(authorized, grow).await.unwrap_or_else(|error| {
        let api_error = ApiError::new(error.code(), error.to_string());
        names.into_iter().map(|name| with_outcome(result(name), Err(api_error.clone()))).collect()
    });
    let view = ctx.metadata();
    let grown = results.iter().filter(|topic| topic.error_code == 0);
    let grown = grown.filter_map(|topic| view.topic(Operation::Describe, &topic.name).ok());
    let grown: Vec<_> = grown.map(|topic| topic.id).collect();
    ctx.wait_for_leaders(&grown, timeout).await;
    results.extend(denied.into_iter().map(|(name, denied)| {
        result(name).with_error_code(denied.code().code()).with_error_message(None)
    }));
    CreatePartitionsResponse::default().with_results(results)
}

/// Validates a request and returns its metadata records and results.
pub(super) fn decide(
    image: &Image,
    request: &CreatePartitionsRequest,
) -> Change<Vec<CreatePartitionsTopicResult>> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in &request.topics {
        *counts.entry(&topic.name).or_default() += 1;
    }
    let (mut placer, mut on_nodes) = (Placer::new(image), PartitionRoom::new(image));
    let (mut records, mut results, mut room) = (Vec::new(), Vec::new(), NEW_PARTITIONS_MAX);
    for requested in &request.topics {
        let plan = match counts.get_mut(&**requested.name) {
            Some(1) => plan(image, &mut placer, requested, &mut room).and_then(|plan| {
                admit(&mut on_nodes, &placer, &plan.1)?;
                Ok(plan)
            }),
            Some(0) | None => continue,
            Some(count) => {
                *count = 0; // A duplicate topic gets one result.
                Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
            }
        };
        let result = CreatePartitionsTopicResult::default().with_name(requested.name.clone());
        results.push(with_outcome(
            result,
            plan.map(|(topic, partitions)| {
                if !request.validate_only {
                    let topic = topic.id;
                    records.push(MetadataRecord::AddPartitions { topic, partitions });
                }
            }),
        ));
    }
    if !records.is_empty() {
        records.splice(0..0, placer.take_created());
    }
    Change { records, response: results }
}

fn with_outcome(
    result: CreatePartitionsTopicResult,
    outcome: Result<(), ApiError>,
) -> CreatePartitionsTopicResult {
    match outcome {
        Ok(()) => result.with_error_message(None),
        Err(api_error) => result
            .with_error_code(api_error.error.code())
            .with_error_message(api_error.wire_message()),
    }
}

fn plan<'a>(
    image: &'a Image,
    placer: &mut Placer<'_>,
    requested: &CreatePartitionsTopic,
    room: &mut usize,
) -> Result<(&'a Topic, Vec<PartitionRecord>), ApiError> {
    let topic = image.visible_topic(&requested.name).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            "This server does not host this topic-partition.",
        )
    })?;
    if topic.is_read_only() {
        let message = "A read-only copy has the partitions of its source until it is promoted.";
        return Err(ApiError::new(ErrorCode::PolicyViolation, message));
    }
    let added = check_count(topic, requested.count)?;
    if let Some(lists) = &requested.assignments
        && lists.len() != added
    {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {added} additional partition(s), but only {} assignment(s) were \
                 specified.",
                lists.len()
            ),
        ));
    }
    placer.begin_topic(Some(topic));
    let replicas = image.placement(topic, 0).map_or(1, |placement| placement.replicas.len());
    *room = room.checked_sub(added).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownServerError,
            "Excessively large number of partitions per request.",
        )
    })?;
    let partitions: Result<Vec<_>, _> = match &requested.assignments {
        None => (0..added).map(|_| place(image, placer, replicas)).collect(),
        Some(lists) => {
            let place = lists.iter().map(|list| {
                check_replicas(image, &list.broker_ids, Some(replicas))?;
                place_on(placer, &list.broker_ids)
            });
            place.collect()
        }
    };
    Ok((topic, partitions?))
}

/// Validates the new partition count and returns the number of partitions to add.
fn check_count(topic: &Topic, count: i32) -> Result<usize, ApiError> {
    let now = topic.partitions.len();
    let message = match usize::try_from(count) {
        Ok(count) if count > now && *topic.name == *OFFSETS_TOPIC => format!(
            "The topic {OFFSETS_TOPIC} must keep its {now} partition(s): groups are assigned by \
             partition count, so committed offsets would no longer be found."
        ),
        Ok(count) if count > now && *topic.name == *TRANSACTIONS_TOPIC => format!(
            "The topic {TRANSACTIONS_TOPIC} must keep its {now} partition(s): transactional ids \
             are assigned by partition count, so open transactions would no longer be found."
        ),
        Ok(count) if count > now && *topic.name == *SHARE_STATE_TOPIC => format!(
            "The topic {SHARE_STATE_TOPIC} must keep its {now} partition(s): share groups are \
             assigned by partition count, so their progress would no longer be found."
        ),
        Ok(count) if count > now && *topic.name == *SCHEMAS_TOPIC => format!(
            "The topic {SCHEMAS_TOPIC} must keep its {now} partition(s): a schema registry works \
             only with one, and partitions cannot be removed."
        ),
        Ok(count) if count > now && count > partitions_max(&topic.name) => format!(
            "The name of topic {} is too long for more than {} partition(s): the name of a \
             partition's directory is limited to 255 characters.",
            topic.name,
            partitions_max(&topic.name)
        ),
        Ok(count) if count > now => return Ok(count - now),
        Ok(count) if count == now => format!("Topic already has {now} partition(s)."),
        _ => format!(
            "The topic {} currently has {now} partition(s); {count} would not be an increase.",
            topic.name
        ),
    };
    Err(ApiError::new(ErrorCode::InvalidPartitions, message))
}
