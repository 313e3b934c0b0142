//! DeleteGroups (key 42).

use std::sync::Arc;

use group_coordinator::{GroupError, Request, Response};
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::convert::{code_of, distinct, group_id, query_each, unexpected_response};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a DeleteGroups request. A duplicate group gets one result.
pub async fn handle(ctx: RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let deleted = async |id: Arc<str>| {
        let error = delete(&ctx, &id).await;
        DeletableGroupResult::default().with_group_id(group_id(&id)).with_error_code(error)
    };
    DeleteGroupsResponse::default()
        .with_results(query_each(distinct(&request.groups_names), deleted).await)
}

async fn delete(ctx: &RequestContext, id: &Arc<str>) -> i16 {
    let group = match ctx.group(Operation::Delete, id) {
        Ok(group) => group,
        Err(denied) => return denied.code().code(),
    };
    // A share group's offsets go first, so that a crash cannot leave them without their group. Any
    // other error is for the group coordinator to report.
    if let Ok(share_group) = ctx.share_group(Operation::Delete, id)
        && let Err(error @ GroupError::CoordinatorNotAvailable) =
            share_group.delete_offsets(None).await
    {
        return code_of(Some(error));
    }
    code_of(match group.call(Request::DeleteGroups(vec![id.clone()])).await {
        Ok(Response::DeleteGroups(results)) => results[0].1,
        Ok(other) => unexpected_response(&other),
        Err(error) => Some(error),
    })
}
