//! DescribeTopicPartitions (key 75): partitions of topics by name, in pages (KIP-966).
//!
//! Source: Kafka's `DescribeTopicPartitionsRequestHandler`. Topics are sorted by name. A page
//! starts at the cursor and ends at the limit, with a cursor to the first partition of the next
//! page.

use std::collections::BTreeSet;

use metadata::{INTERNAL_TOPICS, Image, NodeId, Topic};
use protocol::messages::describe_topic_partitions_request::Cursor as RequestCursor;
use protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use protocol::{ErrorCode, StrBytes, Uuid};

use super::topics::is_valid_name;
use super::{RequestContext, authorized_operations};

/// Handles a DescribeTopicPartitions request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = ctx.shard.image();
    let Some(names) = names(&image, &request) else {
        return reject(&request, ErrorCode::InvalidRequest);
    };
    if request.cursor.is_none() && names.contains("") {
        // Kafka treats an empty name as the cursor's topic, and fails as there is no cursor.
        return reject(&request, ErrorCode::UnknownServerError);
    }
    let limit_max = ctx.shard.node.config.limits.topic_partitions_page_max;
    let requested = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let limit = requested.min(limit_max).max(1);
    page(&image, names, request.cursor.as_ref(), limit, request.topics.is_empty())
}

/// The topic names from the cursor on; `None` if the cursor is invalid for this request.
fn names<'a>(
    image: &'a Image,
    request: &'a DescribeTopicPartitionsRequest,
) -> Option<BTreeSet<&'a str>> {
    let from = request.cursor.as_ref().map_or("", |cursor| &cursor.topic_name);
    let names: BTreeSet<&str> = match request.topics.is_empty() {
        true => image.topics_from(from).map(|topic| &*topic.name).collect(),
        false => {
            let names = request.topics.iter().map(|topic| &**topic.name);
            names.filter(|name| *name >= from).collect()
        }
    };
    match &request.cursor {
        Some(cursor) if cursor.partition_index < 0 => None,
        Some(_) if !request.topics.is_empty() && !names.contains(from) => None,
        _ => Some(names),
    }
}

fn page(
    image: &Image,
    names: BTreeSet<&str>,
    cursor: Option<&RequestCursor>,
    limit: usize,
    all: bool,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut room = limit;
    for name in names {
        if room == 0 {
            return response.with_next_cursor(Some(at(name, 0)));
        }
        let Some(topic) = image.topic(name) else {
            if !all {
                response.topics.push(unknown(name));
            }
            continue;
        };
        let begin = cursor.filter(|cursor| **cursor.topic_name == *name);
        let begin = begin.map_or(0, |cursor| cursor.partition_index as usize);
        let end = topic.partitions.len().min(begin.saturating_add(room));
        response.topics.push(describe(image, topic, begin..end));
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
    image: &Image,
    topic: &Topic,
    indexes: std::ops::Range<usize>,
) -> DescribeTopicPartitionsResponseTopic {
    let partition = |index: usize| {
        let placement = image.placement(topic, index as i32)?;
        let ids =
            |nodes: &[NodeId]| -> Vec<BrokerId> { nodes.iter().map(|n| BrokerId(n.0)).collect() };
        let replicas = image.reported_replicas(placement.id, &placement.replicas);
        let offline = image.offline_replicas(&placement);
        let leader = image.serving_leader(&placement);
        let error = match leader {
            Some(_) => ErrorCode::None,
            None => ErrorCode::LeaderNotAvailable,
        };
        let partition = DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(placement.id.index)
            .with_leader_id(BrokerId(leader.map_or(-1, |leader| leader.0)))
            .with_leader_epoch(placement.leader_epoch)
            .with_isr_nodes(ids(&placement.in_sync))
            .with_replica_nodes(ids(&replicas))
            .with_offline_replicas(ids(&offline))
            .with_eligible_leader_replicas(Some(Vec::new()))
            .with_last_known_elr(Some(Vec::new()));
        Some(partition)
    };
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(Uuid::from_bytes(topic.id.0))
        .with_is_internal(topic.internal)
        .with_partitions(indexes.filter_map(partition).collect())
        .with_topic_authorized_operations(authorized_operations::TOPIC)
}

fn unknown(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match is_valid_name(name) {
        true => ErrorCode::UnknownTopicOrPartition,
        false => ErrorCode::InvalidTopicException,
    };
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
        .with_is_internal(INTERNAL_TOPICS.contains(&name))
        .with_topic_authorized_operations(authorized_operations::TOPIC)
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
