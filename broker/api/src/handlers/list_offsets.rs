//! ListOffsets (key 2): offsets by timestamp, and the special timestamps.
//!
//! Source: Kafka's `ReplicaManager.fetchOffset`, KIP-405, KIP-734, KIP-1005, KIP-1075. A special
//! timestamp that the request version does not support, or an unknown negative one, gets
//! UNSUPPORTED_VERSION. A duplicate partition gets one INVALID_REQUEST. Duplicate topics are merged
//! in the response, and a topic without partitions is omitted.

use metadata::LeaderEpoch;
use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::api::CONFIRM_LEADER_TAG;
use protocol::messages::list_offsets_request::ListOffsetsPartition;
use protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};
use replica::{FoundOffset, LookupError, timestamp};
use runtime::task::yield_if_slice_used;

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext, TopicError};

/// First version that returns the leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;
/// The replica id with which a tool asks any replica about its own log, at no isolation level.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// Handles a ListOffsets request.
pub async fn handle(ctx: RequestContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
    if let Some(field) = request.unknown_tagged_fields.get(&protocol::claim::TAG.into()) {
        return super::claims::handle(ctx, field.clone()).await;
    }

    let (version, isolation) = (ctx.version(), request.isolation_level);
    let view = ctx.metadata();
    let requested_topics = by_name(&request).await;
    let mut queries = Vec::new();
    let mut topics = Vec::with_capacity(requested_topics.len());
    for (t, (name, requested_partitions)) in requested_topics.into_iter().enumerate() {
        yield_if_slice_used().await;
        let known = view.topic(Operation::Describe, name);
        let mut partitions = Vec::with_capacity(requested_partitions.len());
        for (p, (index, (requested, times))) in requested_partitions.into_iter().enumerate() {
            yield_if_slice_used().await;
            let rejected = if let Err(denied @ TopicError::Denied) = known {
                Some(denied.code())
            } else if times > 1 {
                Some(ErrorCode::InvalidRequest)
            } else if !is_served_timestamp(requested.timestamp, version) {
                Some(ErrorCode::UnsupportedVersion)
            } else if !(0..=1).contains(&isolation) {
                Some(ErrorCode::UnknownServerError)
            } else {
                None
            };
            let partition = known.ok().and_then(|topic| topic.partition(index));
            let error = match (rejected, partition) {
                (Some(code), _) => code,
                (None, None) => ErrorCode::UnknownTopicOrPartition,
                (None, Some(partition)) => {
                    let query = (requested.timestamp, LeaderEpoch(requested.current_leader_epoch));
                    queries.push((partition, ((t, p), query)));
                    ErrorCode::None
                }
            };
            partitions.push(partition_result(index, error, FoundOffset::NONE));
        }
        let topic = ListOffsetsTopicResponse::default().with_name(name.clone());
        topics.push(topic.with_partitions(partitions));
    }
    let read_committed = isolation == 1;
    let is_debugging = request.replica_id.0 == DEBUGGING_REPLICA_ID;
    let confirms = request.unknown_tagged_fields.contains_key(&CONFIRM_LEADER_TAG.into());
    let found = ctx.scatter(queries, move |replicas, parts| async move {
        let mut found = Vec::with_capacity(parts.len());
        let to_confirm = Vec::from_iter(parts.iter().take_while(|_| confirms).map(|(id, _)| *id));
        let unconfirmed = replicas.lookups.unconfirmed(&to_confirm).await;
        for (id, (place, (timestamp, epoch))) in parts {
            yield_if_slice_used().await;
            let offset = match unconfirmed.contains(&id) {
                true => Err(LookupError::NotLeader),
                false if is_debugging => {
                    replicas.lookups.list_replica_offset(id, timestamp, epoch).await
                }
                false => replicas.lookups.list_offset(id, timestamp, epoch, read_committed).await,
            };
            found.push((place, offset));
        }
        found
    });
    for ((t, p), found) in found.await {
        yield_if_slice_used().await;
        let slot = &mut topics[t].partitions[p];
        *slot = match found {
            Ok(found) => {
                let has_epoch = version >= LEADER_EPOCH_FROM;
                let leader_epoch = if has_epoch { found.leader_epoch } else { LeaderEpoch::NONE };
                let found = FoundOffset { leader_epoch, ..found };
                partition_result(slot.partition_index, ErrorCode::None, found)
            }
            Err(e) => partition_result(slot.partition_index, e.code(), FoundOffset::NONE),
        };
    }
    ListOffsetsResponse::default().with_topics(topics)
}

/// Each partition's first entry in the request, and its number of entries.
type RequestedPartitions<'a> = BTreeMap<i32, (&'a ListOffsetsPartition, u32)>;

async fn by_name(request: &ListOffsetsRequest) -> BTreeMap<&TopicName, RequestedPartitions<'_>> {
    let mut topics: BTreeMap<&TopicName, RequestedPartitions<'_>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let partitions = topics.entry(&topic.name).or_default();
        for requested in &topic.partitions {
            yield_if_slice_used().await;
            partitions.entry(requested.partition_index).or_insert((requested, 0)).1 += 1;
        }
    }
    topics
}

fn partition_result(
    index: i32,
    error: ErrorCode,
    found: FoundOffset,
) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(error.code())
        .with_timestamp(found.timestamp)
        .with_offset(found.offset.0)
        .with_leader_epoch(found.leader_epoch.0)
}

fn is_served_timestamp(requested: i64, version: i16) -> bool {
    match requested {
        0.. | timestamp::LATEST | timestamp::EARLIEST => true,
        timestamp::MAX => version >= 7,
        timestamp::EARLIEST_LOCAL => version >= 8,
        timestamp::LATEST_TIERED => version >= 9,
        timestamp::EARLIEST_PENDING_UPLOAD => version >= 11,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_special_timestamp_is_served_from_its_version_on() {
        for (requested, first) in [(0, 1), (-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11)] {
            for version in 1..=11 {
                assert_eq!(
                    is_served_timestamp(requested, version),
                    version >= first,
                    "{requested}"
                );
            }
        }
        assert!(!is_served_timestamp(-7, 11));
    }
}
