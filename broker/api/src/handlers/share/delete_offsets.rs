//! DeleteShareGroupOffsets (key 92): makes an empty share group forget its progress in topics.

use std::collections::BTreeSet;

use protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use protocol::{ErrorCode, Uuid};

use super::member_request::{Failure, share_group};
use crate::request_context::{Operation, RequestContext};

/// Handles a DeleteShareGroupOffsets request.
pub async fn handle(
    ctx: RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let mut response = DeleteShareGroupOffsetsResponse::default();
    match delete(&ctx, &request).await {
        Ok(topics) => response.responses = topics,
        Err(failure) => (response.error_code, response.error_message) = failure.fields(),
    }
    response
}

async fn delete(
    ctx: &RequestContext,
    request: &DeleteShareGroupOffsetsRequest,
) -> Result<Vec<DeleteShareGroupOffsetsResponseTopic>, Failure> {
    let group = share_group(ctx, Operation::Delete, &request.group_id)?;
    if request.group_id.is_empty() {
        return Err(Failure::new(ErrorCode::InvalidGroupId, "The group id is empty."));
    }
    let view = ctx.metadata();
    let id = |name: &str| view.topic(Operation::Read, name).map(|topic| topic.map(|it| it.id));
    let ids: Vec<_> = request.topics.iter().map(|topic| id(&topic.topic_name)).collect();
    let deleted = group.delete_offsets(Some(ids.iter().flatten().copied().collect())).await?;
    let deleted = BTreeSet::from_iter(deleted);
    let results = request.topics.iter().zip(ids).map(|(requested, id)| {
        let mut result = DeleteShareGroupOffsetsResponseTopic::default();
        let failure = match id {
            Ok(id) if deleted.contains(&*id) => {
                result.topic_id = Uuid::from_bytes((*id).0);
                None
            }
            Ok(_) => {
                let message = "There is no offset information to delete.";
                Some(Failure::new(ErrorCode::UnknownTopicOrPartition, message))
            }
            Err(error) => Some(error.into()),
        };
        (result.error_code, result.error_message) =
            failure.map(Failure::fields).unwrap_or_default();
        result.with_topic_name(requested.topic_name.clone())
    });
    Ok(results.collect())
}
