//! AlterShareGroupOffsets (key 91): sets the start offsets of an empty share group.

use protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use protocol::{ErrorCode, Uuid};

use super::member_request::{Failure, share_group};
use crate::request_context::{Operation, RequestContext, TopicError};

/// Clears the state of a partition, so that `share.auto.offset.reset` applies again.
const START_OFFSET_UNSET: i64 = -1;
/// Far beyond any log, and low enough that offset arithmetic cannot overflow.
const START_OFFSET_MAX: i64 = i64::MAX / 2;

/// Handles an AlterShareGroupOffsets request.
pub async fn handle(
    ctx: RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let mut response = AlterShareGroupOffsetsResponse::default();
    match alter(&ctx, &request).await {
        Ok(topics) => response.responses = topics,
        Err(failure) => (response.error_code, response.error_message) = failure.fields(),
    }
    response
}

async fn alter(
    ctx: &RequestContext,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<Vec<AlterShareGroupOffsetsResponseTopic>, Failure> {
    let group = share_group(ctx, Operation::Read, &request.group_id)?;
    if request.group_id.is_empty() {
        return Err(Failure::new(ErrorCode::InvalidGroupId, "The group id is empty."));
    }
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if partitions.any(|partition| partition.start_offset < START_OFFSET_UNSET) {
        return Err(Failure::new(ErrorCode::InvalidRequest, "A start offset is less than -1."));
    }
    let (view, mut offsets, mut topics) = (ctx.metadata(), Vec::new(), Vec::new());
    for requested in &request.topics {
        let topic = view.topic(Operation::Read, &requested.topic_name);
        let mut result = AlterShareGroupOffsetsResponseTopic::default()
            .with_topic_name(requested.topic_name.clone())
            .with_topic_id(topic.map_or(Uuid::nil(), |topic| Uuid::from_bytes(topic.id.0)));
        for partition in &requested.partitions {
            let (index, offset) = (partition.partition_index, partition.start_offset);
            let mut entry = AlterShareGroupOffsetsResponsePartition::default();
            match topic.and_then(|topic| topic.partition(index).ok_or(TopicError::UnknownName)) {
                Ok(found) => offsets.push((found, offset.min(START_OFFSET_MAX))),
                Err(error) => {
                    (entry.error_code, entry.error_message) = Failure::from(error).fields()
                }
            }
            result.partitions.push(entry.with_partition_index(index));
        }
        topics.push(result);
    }
    group.reset_offsets(offsets).await?;
    Ok(topics)
}
