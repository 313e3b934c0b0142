//! OffsetFetch (key 9). Versions up to 7 query one group; later versions query several, each on its
//! own shard. All offsets of a group are listed once, however often they are requested; otherwise a
//! small request could cause an arbitrarily large response.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use group_coordinator::{CommittedOffset, GroupError, OffsetFetchTopic, Request, Response};
use metadata::TopicId;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::{collect_sliced, yield_if_slice_used};

use super::convert::{nullable_text, query_each, text, topic_name, unexpected_response, wire};
use crate::error_codes::KafkaCode;
use crate::request_context::{MetadataView, Operation, RequestContext, Resource, TopicError};

/// First version that asks about several groups.
const BATCHED_FROM: i16 = 8;
/// First version in which topics are named by id.
const TOPIC_IDS_FROM: i16 = 10;
/// First version with an error code for the whole group.
const GROUP_ERROR_FROM: i16 = 2;

/// With more bytes of metadata, a response for named partitions counts as a listing.
const UNLISTED_METADATA_BYTES_MAX: usize = 32 << 10;

/// Handles an OffsetFetch request.
pub async fn handle(ctx: RequestContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let metadata_bytes = Cell::new(0);
    if ctx.version() >= BATCHED_FROM {
        if request.groups.len() > 1 {
            ctx.reserve_listing().await;
        }
        let mut listed = BTreeSet::new();
        let groups = request.groups.into_iter();
        let groups =
            groups.filter(|group| group.topics.is_some() || listed.insert(group.group_id.clone()));
        let groups = query_each(groups, |group| {
            fetch_group(&ctx, group, request.require_stable, &metadata_bytes)
        })
        .await;
        return OffsetFetchResponse::default().with_groups(groups);
    }
    let topics = request.topics.map(|topics| {
        let same = |topic: protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name)
                .with_partition_indexes(topic.partition_indexes)
        };
        topics.into_iter().map(same).collect::<Vec<_>>()
    });
    let requested = topics.clone();
    let group =
        OffsetFetchRequestGroup::default().with_group_id(request.group_id).with_topics(topics);
    let fetched = fetch_group(&ctx, group, request.require_stable, &metadata_bytes).await;
    as_single(ctx.version(), fetched, requested).await
}

/// Converts a per-group result into the single-group response of older versions.
async fn as_single(
    version: i16,
    fetched: OffsetFetchResponseGroup,
    requested: Option<Vec<OffsetFetchRequestTopics>>,
) -> OffsetFetchResponse {
    if fetched.error_code != 0 && version < GROUP_ERROR_FROM {
        let partition = |index: &i32| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(*index)
                .with_committed_offset(-1)
                .with_metadata(Some(StrBytes::default()))
                .with_error_code(fetched.error_code)
        };
        let topic = |topic: &OffsetFetchRequestTopics| {
            OffsetFetchResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(topic.partition_indexes.iter().map(partition).collect())
        };
        let topics = requested.iter().flatten().map(topic).collect();
        return OffsetFetchResponse::default().with_topics(topics);
    }
    let partition = |p: OffsetFetchResponsePartitions| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(p.partition_index)
            .with_committed_offset(p.committed_offset)
            .with_committed_leader_epoch(p.committed_leader_epoch)
            .with_metadata(p.metadata)
            .with_error_code(p.error_code)
    };
    let topic = |topic: OffsetFetchResponseTopics| {
        OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(topic.partitions.into_iter().map(partition).collect())
    };
    OffsetFetchResponse::default()
        .with_error_code(fetched.error_code)
        .with_topics(collect_sliced(fetched.topics.into_iter().map(topic)).await)
}

/// `metadata_bytes` adds up the metadata of the partitions that the whole request names.
async fn fetch_group(
    ctx: &RequestContext,
    request: OffsetFetchRequestGroup,
    require_stable: bool,
    metadata_bytes: &Cell<usize>,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(request.group_id.clone());
    let group = match ctx.group(Operation::Describe, &request.group_id) {
        Ok(group) => group,
        Err(denied) => return response.with_error_code(denied.code().code()),
    };
    if request.topics.is_none() {
        ctx.reserve_listing().await;
    }
    let (by_id, view) = (ctx.version() >= TOPIC_IDS_FROM, ctx.metadata());
    let requested: Option<Vec<_>> = match request.topics {
        Some(topics) => {
            Some(collect_sliced(topics.into_iter().map(|it| resolve(&view, it, by_id))).await)
        }
        None => None,
    };
    let known =
        requested.as_ref().map(|topics| topics.iter().filter_map(RequestedTopic::query).collect());
    let query = group_coordinator::OffsetFetchRequest {
        group_id: text(&request.group_id),
        require_stable: require_stable && !runtime::Mutant::UnstableOffsetsFetched.is_on(),
        member_id: nullable_text(&request.member_id),
        member_epoch: request.member_epoch,
        topics: known,
    };
    let fetched = match group.call(Request::OffsetFetch(query)).await {
        Ok(Response::OffsetFetch(fetched)) => fetched,
        Ok(other) => unexpected_response(&other),
        Err(error) => return response.with_error_code(client_error(error).code().code()),
    };
    if let Some(error) = fetched.error {
        return response.with_error_code(client_error(error).code().code());
    }
    if requested.is_some() {
        // The coordinator's results share their metadata; the response has a copy for each repeat
        // of a partition.
        let offsets = fetched.topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.1);
        let bytes: usize = offsets.filter_map(|it| it.metadata.as_deref()).map(str::len).sum();
        if metadata_bytes.get() + bytes > ctx.memory().listing_bytes_max() {
            return response.with_error_code(ErrorCode::InvalidRequest.code());
        }
        metadata_bytes.set(metadata_bytes.get() + bytes);
        if bytes > UNLISTED_METADATA_BYTES_MAX {
            ctx.reserve_listing().await;
        }
    }
    let mut fetched = fetched.topics.into_iter();
    let mut topics = Vec::new();
    match requested {
        Some(requested) => {
            for topic in requested {
                topics.push(topic.response(&mut fetched).await);
                yield_if_slice_used().await;
            }
        }
        None => {
            for topic in fetched {
                if ctx.allows(Operation::Describe, Resource::topic(&topic.name)) {
                    topics.extend(listed_topic(&view, topic, by_id).await);
                }
                yield_if_slice_used().await;
            }
        }
    }
    response.with_topics(topics)
}

/// Java consumers up to 3.8 treat COORDINATOR_NOT_AVAILABLE as fatal here, so Kafka sends
/// NOT_COORDINATOR instead.
fn client_error(error: GroupError) -> GroupError {
    match error {
        GroupError::CoordinatorNotAvailable => GroupError::NotCoordinator,
        other => other,
    }
}

/// A requested topic.
struct RequestedTopic {
    topic: OffsetFetchRequestTopics,
    /// The topic's name and id.
    known: Result<(Arc<str>, [u8; 16]), TopicError>,
}

/// An unknown topic name simply has no committed offsets; an unknown topic id is an error.
fn resolve(
    view: &MetadataView<'_>,
    topic: OffsetFetchRequestTopics,
    by_id: bool,
) -> RequestedTopic {
    let known = match view.find_topic(Operation::Describe, by_id, &topic.name, topic.topic_id) {
        Err(TopicError::UnknownName) => Ok((text(&topic.name), TopicId::ZERO.0)),
        found => found.map(|known| (known.name.clone(), known.id.0)),
    };
    RequestedTopic { topic, known }
}

impl RequestedTopic {
    fn query(&self) -> Option<OffsetFetchTopic> {
        let (name, topic_id) = self.known.clone().ok()?;
        Some(OffsetFetchTopic { name, topic_id, partitions: self.topic.partition_indexes.clone() })
    }

    /// Consumes the next item of `fetched` if this topic was sent to the coordinator.
    async fn response(
        self,
        fetched: &mut impl Iterator<Item = group_coordinator::FetchedTopic>,
    ) -> OffsetFetchResponseTopics {
        let response = OffsetFetchResponseTopics::default()
            .with_name(self.topic.name)
            .with_topic_id(self.topic.topic_id);
        let partitions = match self.known {
            Ok(_) => match fetched.next() {
                Some(topic) => partition_responses(&topic).await,
                None => Vec::new(),
            },
            Err(error) => {
                let failed = |index: &i32| {
                    partition_response(&(*index, None)).with_error_code(error.code().code())
                };
                collect_sliced(self.topic.partition_indexes.iter().map(failed)).await
            }
        };
        response.with_partitions(partitions)
    }
}

/// One topic of a response for all topics. With topic ids, deleted topics have no id and are
/// omitted.
async fn listed_topic(
    view: &MetadataView<'_>,
    topic: group_coordinator::FetchedTopic,
    by_id: bool,
) -> Option<OffsetFetchResponseTopics> {
    let response =
        OffsetFetchResponseTopics::default().with_partitions(partition_responses(&topic).await);
    if by_id {
        let known = view.topic(Operation::Describe, &topic.name).ok()?;
        return Some(response.with_topic_id(Uuid::from_bytes(known.id.0)));
    }
    Some(response.with_name(topic_name(&topic.name)))
}

async fn partition_responses(
    topic: &group_coordinator::FetchedTopic,
) -> Vec<OffsetFetchResponsePartitions> {
    let responses =
        topic.partitions.iter().map(|fetched| match topic.unstable.contains(&fetched.0) {
            true => {
                partition_response(fetched).with_error_code(ErrorCode::UnstableOffsetCommit.code())
            }
            false => partition_response(fetched),
        });
    collect_sliced(responses).await
}

fn partition_response(
    (index, offset): &(i32, Option<CommittedOffset>),
) -> OffsetFetchResponsePartitions {
    let response = OffsetFetchResponsePartitions::default().with_partition_index(*index);
    match offset {
        Some(offset) => response
            .with_committed_offset(offset.offset)
            .with_committed_leader_epoch(offset.leader_epoch)
            .with_metadata(Some(wire(offset.metadata.as_deref().unwrap_or_default()))),
        None => response
            .with_committed_offset(-1)
            .with_committed_leader_epoch(-1)
            .with_metadata(Some(StrBytes::default())),
    }
}
