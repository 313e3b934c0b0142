//! DeleteRecords (key 21): advances log start offsets (KIP-107). A successful response means that
//! the new offset is durable.
//!
//! As in Kafka, duplicate topics are merged in the response, the last offset of a duplicate
//! partition wins, and a topic without partitions is omitted.

use metadata::Offset;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use protocol::ErrorCode;
use protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse, TopicName};
use runtime::task::yield_if_slice_used;

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a DeleteRecords request.
pub async fn handle(ctx: RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let view = ctx.metadata();
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let mut wanted: BTreeMap<&TopicName, BTreeMap<i32, i64>> = BTreeMap::new();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let offsets = wanted.entry(&topic.name).or_default();
        for requested in &topic.partitions {
            offsets.insert(requested.partition_index, requested.offset);
            yield_if_slice_used().await;
        }
    }
    let protected = view.protected_topics();
    let mut orders = Vec::new();
    let mut topics = Vec::with_capacity(wanted.len());
    for (t, (name, offsets)) in wanted.into_iter().enumerate() {
        yield_if_slice_used().await;
        let known = view.topic(Operation::Delete, name);
        let is_protected = known.is_ok_and(|topic| protected.check_deletion(&topic).is_err());
        let mut partitions = Vec::with_capacity(offsets.len());
        for (p, (index, offset)) in offsets.into_iter().enumerate() {
            yield_if_slice_used().await;
            let error = match known.map(|topic| (topic.internal, topic.partition(index))) {
                Err(error) => error.code(),
                Ok((true, _)) => ErrorCode::InvalidTopicException,
                Ok((false, None)) => ErrorCode::UnknownTopicOrPartition,
                Ok((false, Some(_))) if is_protected => ErrorCode::PolicyViolation,
                Ok((false, Some(partition))) => {
                    orders.push((partition, ((t, p), offset)));
                    ErrorCode::None
                }
            };
            partitions.push(partition_result(index, error, -1));
        }
        let result = DeleteRecordsTopicResult::default().with_name(name.clone());
        topics.push(result.with_partitions(partitions));
    }
    let done = ctx.scatter(orders, move |replicas, parts| async move {
        // Run concurrently, so that they share commits.
        let moves = parts.into_iter().map(|(id, (place, before))| {
            let moved = replicas.log_start.delete_records(id, Offset(before), timeout);
            async move {
                yield_if_slice_used().await;
                (place, moved.await)
            }
        });
        join_all(moves).await
    });
    for ((t, p), moved) in done.await {
        yield_if_slice_used().await;
        let slot = &mut topics[t].partitions[p];
        *slot = match moved {
            Ok(low_watermark) => {
                partition_result(slot.partition_index, ErrorCode::None, low_watermark.0)
            }
            Err(e) => partition_result(slot.partition_index, e.cause.code(), e.low_watermark.0),
        };
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

fn partition_result(
    index: i32,
    error: ErrorCode,
    low_watermark: i64,
) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult::default()
        .with_partition_index(index)
        .with_error_code(error.code())
        .with_low_watermark(low_watermark)
}
