//! DeleteGroups (key 42).

use std::sync::Arc;

use coordinator::{GroupError, Request, Response};
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::convert::{code_of, distinct, group_id, query_each, unexpected_response};
use crate::handlers::RequestContext;

/// Handles a DeleteGroups request. A duplicate group gets one result.
pub async fn handle(ctx: RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let deleted = async |id| {
        let (id, error) = delete(&ctx, id).await;
        DeletableGroupResult::default().with_group_id(group_id(&id)).with_error_code(code_of(error))
    };
    DeleteGroupsResponse::default()
        .with_results(query_each(distinct(&request.groups_names), deleted).await)
}

async fn delete(ctx: &RequestContext, id: Arc<str>) -> (Arc<str>, Option<GroupError>) {
    let query = Request::DeleteGroups(vec![id.clone()]);
    match ctx.shard.groups.call_coordinator(&id, query).await {
        Ok(Response::DeleteGroups(mut results)) => results.swap_remove(0),
        Ok(other) => unexpected_response(&other),
        Err(error) => (id, Some(error)),
    }
}
