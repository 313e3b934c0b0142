//! SyncGroup (key 14).

use group_coordinator::{GroupError, Request, Response};
use protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use runtime::Mutant;
use server::MemoryPermit;

use super::convert::{code_of, nullable_text, nullable_wire, text, unexpected_response};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// First version in which a client must send its protocol type and name.
const PROTOCOL_MANDATORY_FROM: i16 = 5;

/// Handles a SyncGroup request. A follower waits for the leader's assignment.
pub async fn handle(
    ctx: RequestContext,
    request: SyncGroupRequest,
    held: MemoryPermit,
) -> SyncGroupResponse {
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if ctx.version() >= PROTOCOL_MANDATORY_FROM && !names_protocol {
        let code = code_of(Some(GroupError::InconsistentGroupProtocol));
        return SyncGroupResponse::default().with_error_code(code);
    }
    let query = query(request);
    let group_id = query.group_id.clone();
    let group = match ctx.group(Operation::Read, &group_id) {
        Ok(group) => group,
        Err(denied) => return SyncGroupResponse::default().with_error_code(denied.code().code()),
    };
    let outcome = group.call_deferred(Request::SyncGroup(query), held).await;
    let synced = match outcome {
        Ok(Response::SyncGroup(synced)) => synced,
        Ok(other) => unexpected_response(&other),
        // The Java client throws on this error here, but rejoins on REBALANCE_IN_PROGRESS.
        Err(GroupError::CoordinatorLoadInProgress) => {
            group_coordinator::SyncGroupResponse::failed(GroupError::RebalanceInProgress)
        }
        Err(error) => group_coordinator::SyncGroupResponse::failed(error),
    };
    SyncGroupResponse::default()
        .with_error_code(code_of(synced.error))
        .with_protocol_type(nullable_wire(&synced.protocol_type))
        .with_protocol_name(nullable_wire(&synced.protocol_name))
        .with_assignment(synced.assignment)
}

/// Consumes the request. Only the assignments still reference the request's buffer, until the
/// coordinator takes them.
fn query(request: SyncGroupRequest) -> group_coordinator::SyncGroupRequest {
    let mut assignments = request.assignments;
    if Mutant::TwoMembersOnOnePartition.is_on()
        && let Some(first) = assignments.first().map(|a| a.assignment.clone())
    {
        assignments.iter_mut().for_each(|a| a.assignment = first.clone());
    }
    let assignments = assignments.into_iter();
    group_coordinator::SyncGroupRequest {
        group_id: text(&request.group_id),
        generation: request.generation_id,
        member_id: text(&request.member_id),
        instance_id: nullable_text(&request.group_instance_id),
        protocol_type: nullable_text(&request.protocol_type),
        protocol_name: nullable_text(&request.protocol_name),
        assignments: assignments.map(|a| (text(&a.member_id), a.assignment)).collect(),
    }
}
