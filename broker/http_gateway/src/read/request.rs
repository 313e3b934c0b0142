//! One Fetch request to one leader, without a session.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{ClientError, Isolation};
use metadata::NodeId;
use protocol::Uuid;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, FetchResponse};

use crate::error::Result;
use crate::topic_partition::TopicPartition;
use crate::user::User;

/// Names topics by id, so that a recreated topic is not read at the old one's offsets.
const FETCH_VERSION: i16 = 13;

/// The partitions of a fetch with their offsets, at least one. The earlier get the bytes first.
pub(super) type Wanted = [(TopicPartition, i64)];

/// Returns the response and its throttle time.
pub(super) async fn send(
    user: &User,
    leader: NodeId,
    wanted: &Wanted,
    wait_ms: i32,
    bytes_max: i32,
) -> Result<(FetchResponse, Duration)> {
    let topics = wanted.chunk_by(|a, b| a.0.id == b.0.id).map(|own| {
        let partitions = own.iter().map(|(partition, offset)| {
            FetchPartition::default()
                .with_partition(partition.index)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(bytes_max)
        });
        FetchTopic::default()
            .with_topic_id(Uuid::from_bytes(own[0].0.id.0))
            .with_partitions(partitions.collect())
    });
    let request = FetchRequest::default()
        .with_isolation_level(Isolation::ReadCommitted as i8)
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(bytes_max)
        .with_session_epoch(-1)
        .with_topics(topics.collect());
    let (response, throttle) = user.call(leader, FETCH_VERSION, &request).await?;
    ClientError::check(|| format!("fetch from node {}", leader.0), response.error_code, None)?;
    Ok((response, throttle))
}

/// Each partition of `response` with the position at which it was read.
pub(super) fn results(
    response: FetchResponse,
    wanted: &Wanted,
) -> impl Iterator<Item = (&(TopicPartition, i64), PartitionData)> {
    let by_id: BTreeMap<_, _> = wanted.iter().map(|it| ((it.0.id.0, it.0.index), it)).collect();
    let all = response.responses.into_iter().flat_map(|topic| {
        let id = *topic.topic_id.as_bytes();
        topic.partitions.into_iter().map(move |found| (id, found))
    });
    all.filter_map(move |(id, found)| Some((*by_id.get(&(id, found.partition_index))?, found)))
}
