//! OffsetForLeaderEpoch (key 23): where a leader epoch ends (KIP-101, KIP-279).

use metadata::LeaderEpoch;
use protocol::ErrorCode;
use protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};
use runtime::task::{collect_sliced, yield_if_slice_used};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext, TopicError};

/// Handles an OffsetForLeaderEpoch request.
pub async fn handle(
    ctx: RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let view = ctx.metadata().or_on_cluster(Operation::ClusterAction);
    let mut queries = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for (t, topic) in request.topics.iter().enumerate() {
        yield_if_slice_used().await;
        let known = view.topic(Operation::Describe, &topic.topic);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (p, requested) in topic.partitions.iter().enumerate() {
            yield_if_slice_used().await;
            let partition = known.and_then(|topic| {
                topic.partition(requested.partition).ok_or(TopicError::UnknownName)
            });
            let error = match partition {
                Ok(partition) => {
                    let query = (
                        LeaderEpoch(requested.leader_epoch),
                        LeaderEpoch(requested.current_leader_epoch),
                    );
                    queries.push((partition, ((t, p), query)));
                    ErrorCode::None
                }
                Err(error) => error.code(),
            };
            partitions.push(partition_result(requested.partition, error, (-1, -1)));
        }
        let result = OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone());
        topics.push(result.with_partitions(partitions));
    }
    let ends = ctx.scatter(queries, |replicas, parts| async move {
        let lookups = &replicas.lookups;
        let end = |(id, (place, (epoch, current)))| (place, lookups.epoch_end(id, epoch, current));
        collect_sliced(parts.into_iter().map(end)).await
    });
    for ((t, p), end) in ends.await {
        yield_if_slice_used().await;
        let slot = &mut topics[t].partitions[p];
        *slot = match end {
            Ok((epoch, end)) => partition_result(slot.partition, ErrorCode::None, (epoch.0, end.0)),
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
