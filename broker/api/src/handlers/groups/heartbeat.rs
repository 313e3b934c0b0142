//! Heartbeat (key 12).

use group_coordinator::{GroupError, Request, Response};
use protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use super::convert::{code_of, nullable_text, text, unexpected_response};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a Heartbeat request.
pub async fn handle(ctx: RequestContext, request: HeartbeatRequest) -> HeartbeatResponse {
    let group = match ctx.group(Operation::Read, &request.group_id) {
        Ok(group) => group,
        Err(denied) => return HeartbeatResponse::default().with_error_code(denied.code().code()),
    };
    let query = group_coordinator::HeartbeatRequest {
        group_id: text(&request.group_id),
        generation: request.generation_id,
        member_id: text(&request.member_id),
        instance_id: nullable_text(&request.group_instance_id),
    };
    let outcome = group.call(Request::Heartbeat(query)).await;
    let error = match outcome {
        Ok(Response::Heartbeat(error)) => error,
        Ok(other) => unexpected_response(&other),
        // Session timeouts restart after loading, so the member need not act.
        Err(GroupError::CoordinatorLoadInProgress) => None,
        Err(error) => Some(error),
    };
    HeartbeatResponse::default().with_error_code(code_of(error))
}
