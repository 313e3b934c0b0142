//! DescribeTopicPartitions (key 75): partitions of topics by name, in pages (KIP-966).
//!
//! Source: Kafka's `DescribeTopicPartitionsRequestHandler`. Topics are sorted by name. A page
//! starts at the cursor and ends at the limit, with a cursor to the first partition of the next
//! page.

use std::collections::BTreeSet;

use metadata::{INTERNAL_TOPICS, NodeId};
use protocol::messages::describe_topic_partitions_request::Cursor as RequestCursor;
use protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::{collect_sliced, yield_if_slice_used};

use super::topics::is_valid_name;
use crate::error_codes::KafkaCode;
use crate::request_context::{
    AuthorizedTopic, MetadataView, Operation, RequestContext, Resource, TopicError,
};

/// Handles a DescribeTopicPartitions request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let view = ctx.metadata();
    let Some(names) = names(&request).await else {
        return reject(&request, ErrorCode::InvalidRequest);
    };
    if request.cursor.is_none() && names.contains("") {
        // Kafka treats an empty name as the cursor's topic, and fails as there is no cursor.
        return reject(&request, ErrorCode::UnknownServerError);
    }
    let limit_max = ctx.config().limits.topic_partitions_page_max;
    let requested = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let limit = requested.min(limit_max).max(1);
    let cursor = request.cursor.as_ref();
    if request.topics.is_empty() {
        let first = cursor.map_or("", |cursor| &cursor.topic_name);
        // The cursor's topic may have no partitions left, and one more topic names the next page.
        let topics = view.visible_topics(first, limit + 2).await;
        return page(&ctx, topics.into_iter().map(Ok), cursor, limit).await;
    }
    let (found, denied) = look_up(&view, names).await;
    let mut response = page(&ctx, found.into_iter(), cursor, limit).await;
    response.topics.extend(denied.into_iter().map(|name| failed(name, TopicError::Denied.code())));
    response
}

/// The requested names from the cursor on; `None` if the cursor is invalid for this request.
async fn names(request: &DescribeTopicPartitionsRequest) -> Option<BTreeSet<&str>> {
    let from = request.cursor.as_ref().map_or("", |cursor| &cursor.topic_name);
    let names = request.topics.iter().map(|topic| &**topic.name);
    let names: BTreeSet<&str> = collect_sliced(names.filter(|name| *name >= from)).await;
    match &request.cursor {
        Some(cursor) if cursor.partition_index < 0 => None,
        Some(_) if !request.topics.is_empty() && !names.contains(from) => None,
        _ => Some(names),
    }
}

/// A topic, or a name that no topic has.
type Found<'a> = Result<AuthorizedTopic<'a>, &'a str>;

/// Separates the names that the client may describe from the others.
async fn look_up<'a>(
    view: &'a MetadataView<'_>,
    names: BTreeSet<&'a str>,
) -> (Vec<Found<'a>>, Vec<&'a str>) {
    let (mut found, mut denied) = (Vec::new(), Vec::new());
    for name in names {
        yield_if_slice_used().await;
        match view.topic(Operation::Describe, name) {
            Err(TopicError::Denied) => denied.push(name),
            topic => found.push(topic.map_err(|_| name)),
        }
    }
    (found, denied)
}

async fn page<'a>(
    ctx: &RequestContext,
    topics: impl Iterator<Item = Found<'a>>,
    cursor: Option<&RequestCursor>,
    limit: usize,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut room = limit;
    for found in topics {
        yield_if_slice_used().await;
        let name = found.as_ref().map_or_else(|name| *name, |topic| &*topic.name);
        if room == 0 {
            return response.with_next_cursor(Some(at(name, 0)));
        }
        let operations = ctx.authorized_operations(Resource::topic(name));
        let Ok(topic) = found else {
            response.topics.push(unknown(name).with_topic_authorized_operations(operations));
            continue;
        };
        let begin = cursor.filter(|cursor| **cursor.topic_name == *name);
        let begin = begin.map_or(0, |cursor| cursor.partition_index as usize);
        let end = topic.partitions.len().min(begin.saturating_add(room));
        response
            .topics
            .push(describe(ctx, topic, begin..end).with_topic_authorized_operations(operations));
        room -= end.saturating_sub(begin);
        if end < topic.partitions.len() {
            return response.with_next_cursor(Some(at(name, end as i32)));
        }
    }
    response
}

fn at(name: &str, partition_index: i32) -> Cursor {
    Cursor::default()
        .with_topic_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_partition_index(partition_index)
}

fn describe(
    ctx: &RequestContext,
    topic: AuthorizedTopic<'_>,
    indexes: std::ops::Range<usize>,
) -> DescribeTopicPartitionsResponseTopic {
    let partition = |index: usize| {
        let mut state = topic.partition_state(index as i32)?;
        topic.name_brokers(&mut state, ctx.client_listener());
        let ids =
            |nodes: &[NodeId]| -> Vec<BrokerId> { nodes.iter().map(|n| BrokerId(n.0)).collect() };
        let error = match state.leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        };
        let partition = DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(state.index)
            .with_leader_id(BrokerId(state.leader.map_or(-1, |leader| leader.0)))
            .with_leader_epoch(state.leader_epoch)
            .with_isr_nodes(ids(&state.in_sync))
            .with_replica_nodes(ids(&state.replicas))
            .with_offline_replicas(ids(&state.offline))
            .with_eligible_leader_replicas(Some(Vec::new()))
            .with_last_known_elr(Some(Vec::new()));
        Some(partition)
    };
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(Uuid::from_bytes(topic.id.0))
        .with_is_internal(topic.internal)
        .with_partitions(indexes.filter_map(partition).collect())
}

fn unknown(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match is_valid_name(name) {
        true => ErrorCode::UnknownTopicOrPartition,
        false => ErrorCode::InvalidTopicException,
    };
    failed(name, error).with_is_internal(INTERNAL_TOPICS.contains(&name))
}

fn failed(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
}

fn reject(
    request: &DescribeTopicPartitionsRequest,
    error: ErrorCode,
) -> DescribeTopicPartitionsResponse {
    let topics = request.topics.iter().map(|requested| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(error.code())
            .with_name(Some(requested.name.clone()))
    });
    DescribeTopicPartitionsResponse::default().with_topics(topics.collect())
}
