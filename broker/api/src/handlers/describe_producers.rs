//! DescribeProducers (key 61, KIP-664): a partition's active producers, with the last batch of
//! each.
//!
//! A duplicate partition appears once in the response; otherwise a small request could cause an
//! arbitrarily large response.

use std::collections::BTreeSet;

use protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use protocol::{ErrorCode, StrBytes};
use replica::ActiveProducer;
use runtime::task::{collect_sliced, yield_if_slice_used};

use super::topics::is_valid_name;
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a DescribeProducers request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let view = ctx.metadata();
    let (mut queries, mut seen) = (Vec::new(), BTreeSet::new());
    let mut topics = Vec::with_capacity(request.topics.len());
    for (t, topic) in request.topics.iter().enumerate() {
        yield_if_slice_used().await;
        let known = view.topic(Operation::Read, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for index in &topic.partition_indexes {
            yield_if_slice_used().await;
            let error = match known.map(|topic| topic.partition(*index)) {
                Ok(Some(located)) if !seen.insert(located.id) => continue,
                Ok(Some(located)) => {
                    queries.push((located, (t, partitions.len())));
                    ErrorCode::None
                }
                Ok(None) => ErrorCode::UnknownTopicOrPartition,
                Err(_) if !is_valid_name(&topic.name) => ErrorCode::InvalidTopicException,
                Err(error) => error.code(),
            };
            // Kafka sends a message with a topic error, but not with a partition error.
            let error_message =
                known.is_err().then(|| StrBytes::from_string(error.name().to_owned()));
            partitions.push(partition(*index, error).with_error_message(error_message));
        }
        let entry = TopicResponse::default().with_name(topic.name.clone());
        topics.push(entry.with_partitions(partitions));
    }
    let found = ctx.scatter(queries, |replicas, parts| async move {
        let lookups = &replicas.lookups;
        let found = parts.into_iter().map(|(id, place)| (place, lookups.active_producers(id)));
        collect_sliced(found).await
    });
    for ((t, p), found) in found.await {
        yield_if_slice_used().await;
        let slot = &mut topics[t].partitions[p];
        match found {
            Ok(producers) => {
                slot.active_producers = producers.into_iter().map(producer).collect();
            }
            Err(error) => *slot = partition(slot.partition_index, error.code()),
        }
    }
    DescribeProducersResponse::default().with_topics(topics)
}

fn partition(index: i32, error: ErrorCode) -> PartitionResponse {
    PartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(error.code())
        .with_error_message(None)
}

fn producer(active: ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(active.producer_id))
        .with_producer_epoch(i32::from(active.epoch))
        .with_last_sequence(active.last_sequence)
        .with_last_timestamp(active.last_timestamp)
        .with_coordinator_epoch(active.coordinator_epoch)
        .with_current_txn_start_offset(active.transaction_start.unwrap_or(-1))
}
