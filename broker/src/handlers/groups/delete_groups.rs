//! DeleteGroups (key 42).

use std::sync::Arc;

use coordinator::{GroupError, Request, Response};
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::convert::{ask_each, code_of, distinct, group_id, wrong_kind};
use crate::handlers::Call;

/// Handles a DeleteGroups request. A duplicate group gets one result.
pub async fn handle(call: Call, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let deleted = async |id| {
        let (id, error) = delete(&call, id).await;
        DeletableGroupResult::default().with_group_id(group_id(&id)).with_error_code(code_of(error))
    };
    DeleteGroupsResponse::default()
        .with_results(ask_each(distinct(&request.groups_names), deleted).await)
}

async fn delete(call: &Call, id: Arc<str>) -> (Arc<str>, Option<GroupError>) {
    let question = Request::DeleteGroups(vec![id.clone()]);
    match call.shard.ask_coordinator(&id, question).await {
        Ok(Response::DeleteGroups(mut results)) => results.swap_remove(0),
        Ok(other) => wrong_kind(&other),
        Err(error) => (id, Some(error)),
    }
}
