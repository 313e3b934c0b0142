//! OffsetForLeaderEpoch (key 23): where a leader epoch ends (KIP-101, KIP-279).

use metadata::LeaderEpoch;
use protocol::ErrorCode;
use protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use super::RequestContext;
use super::scatter::scatter;
use crate::error_codes::KafkaCode;

/// Handles an OffsetForLeaderEpoch request.
pub async fn handle(
    ctx: RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let image = ctx.shard.image();
    let mut queries = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for (t, topic) in request.topics.iter().enumerate() {
        let known = image.topic(&topic.topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (p, requested) in topic.partitions.iter().enumerate() {
            let placement = known.and_then(|topic| image.placement(topic, requested.partition));
            let error = match &placement {
                Some(_) => ErrorCode::None,
                None => ErrorCode::UnknownTopicOrPartition,
            };
            if let Some(placement) = placement {
                let query = (placement.id, requested.leader_epoch, requested.current_leader_epoch);
                queries.push((placement.shard, ((t, p), query)));
            }
            partitions.push(partition_result(requested.partition, error, (-1, -1)));
        }
        let result = OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone());
        topics.push(result.with_partitions(partitions));
    }
    let ends = scatter(&ctx.shard, queries, |shard, parts| async move {
        let end = |(place, (id, epoch, current))| {
            (
                place,
                shard
                    .replicas
                    .lookups()
                    .epoch_end(id, LeaderEpoch(epoch), LeaderEpoch(current))
                    .map(|(epoch, end)| (epoch.0, end.0)),
            )
        };
        parts.into_iter().map(end).collect()
    });
    for ((t, p), end) in ends.await {
        let slot = &mut topics[t].partitions[p];
        *slot = match end {
            Ok(end) => partition_result(slot.partition, ErrorCode::None, end),
            Err(e) => partition_result(slot.partition, e.code(), (-1, -1)),
        };
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}

fn partition_result(
    index: i32,
    error: ErrorCode,
    (epoch, end_offset): (i32, i64),
) -> EpochEndOffset {
    EpochEndOffset::default()
        .with_partition(index)
        .with_error_code(error.code())
        .with_leader_epoch(epoch)
        .with_end_offset(end_offset)
}
