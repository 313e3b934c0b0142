//! TxnOffsetCommit (key 28): offsets that take effect when their transaction commits (KIP-98,
//! KIP-447, KIP-890). Apart from the transaction, the request is handled as an OffsetCommit.

use coordinator_core::Producer;
use group_coordinator::TransactionRef;
use protocol::ErrorCode;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_commit_response::OffsetCommitResponseTopic;
use protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use protocol::txn_offset_commit::{TOPIC_IDS_FROM, set_topic_ids, topic_ids};

use super::convert::text;
use super::offset_commit::{commit, reject};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// First version whose clients retry after COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
const LOAD_IN_PROGRESS_FROM: i16 = 2;
/// First version whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE_FROM: i16 = 4;
/// First version that adds the group's partition to the transaction.
const IMPLICIT_ADD_FROM: i16 = 5;

/// Handles a TxnOffsetCommit request.
pub async fn handle(
    ctx: RequestContext,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let version = ctx.version();
    let topics = request.topics.into_iter().zip(topic_ids(&request.unknown_tagged_fields));
    let offsets = OffsetCommitRequest::default()
        .with_group_id(request.group_id)
        .with_generation_id_or_member_epoch(request.generation_id)
        .with_member_id(request.member_id)
        .with_group_instance_id(request.group_instance_id)
        .with_topics(topics.map(|(topic, id)| request_topic(topic).with_topic_id(id)).collect());
    let topics = match ctx.transactional_id(Operation::Write, &request.transactional_id) {
        Ok(id) => {
            let transaction = TransactionRef {
                transactional_id: text(&id),
                producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
                adds_partition: version >= IMPLICIT_ADD_FROM,
            };
            commit(&ctx, offsets, Some(transaction)).await.topics
        }
        Err(denied) => offsets.topics.iter().map(|topic| reject(topic, denied.code())).collect(),
    };
    let mut response = TxnOffsetCommitResponse::default();
    if version >= TOPIC_IDS_FROM {
        set_topic_ids(&mut response.unknown_tagged_fields, topics.iter().map(|it| it.topic_id));
    }
    response.with_topics(topics.into_iter().map(|topic| response_topic(topic, version)).collect())
}

fn request_topic(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_committed_metadata(partition.committed_metadata)
    });
    OffsetCommitRequestTopic::default().with_name(topic.name).with_partitions(partitions.collect())
}

fn response_topic(topic: OffsetCommitResponseTopic, version: i16) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let code = match ErrorCode::from_code(partition.error_code) {
            Some(ErrorCode::CoordinatorLoadInProgress) if version < LOAD_IN_PROGRESS_FROM => {
                ErrorCode::CoordinatorNotAvailable.code()
            }
            Some(ErrorCode::TransactionAbortable) if version < ABORTABLE_FROM => {
                ErrorCode::InvalidTxnState.code()
            }
            _ => partition.error_code,
        };
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code)
    });
    TxnOffsetCommitResponseTopic::default()
        .with_name(topic.name)
        .with_partitions(partitions.collect())
}
