//! LeaveGroup (key 13).

use group_coordinator::{MemberIdentity, Request, Response};
use protocol::messages::leave_group_response::MemberResponse;
use protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use runtime::task::collect_sliced;

use super::convert::{code_of, nullable_text, nullable_wire, text, unexpected_response, wire};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// First version that names several members.
const BATCHED_FROM: i16 = 3;

/// Handles a LeaveGroup request.
pub async fn handle(ctx: RequestContext, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let group = match ctx.group(Operation::Read, &request.group_id) {
        Ok(group) => group,
        Err(denied) => return LeaveGroupResponse::default().with_error_code(denied.code().code()),
    };
    let is_batched = ctx.version() >= BATCHED_FROM;
    let members = match is_batched {
        true => {
            collect_sliced(request.members.iter().map(|member| MemberIdentity {
                member_id: text(&member.member_id),
                instance_id: nullable_text(&member.group_instance_id),
            }))
            .await
        }
        false => vec![MemberIdentity { member_id: text(&request.member_id), instance_id: None }],
    };
    let query = group_coordinator::LeaveGroupRequest { group_id: text(&request.group_id), members };
    let outcome = group.call(Request::LeaveGroup(query)).await;
    let left = match outcome {
        Ok(Response::LeaveGroup(left)) => left,
        Ok(other) => unexpected_response(&other),
        Err(error) => {
            group_coordinator::LeaveGroupResponse { error: Some(error), ..Default::default() }
        }
    };
    if !is_batched {
        let error = left.error.or_else(|| left.members.first().and_then(|member| member.error));
        return LeaveGroupResponse::default().with_error_code(code_of(error));
    }
    let member = |member: &group_coordinator::LeftMember| {
        MemberResponse::default()
            .with_member_id(wire(&member.member_id))
            .with_group_instance_id(nullable_wire(&member.instance_id))
            .with_error_code(code_of(member.error))
    };
    LeaveGroupResponse::default()
        .with_error_code(code_of(left.error))
        .with_members(collect_sliced(left.members.iter().map(member)).await)
}
