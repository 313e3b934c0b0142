//! JoinGroup (key 11).

use group_coordinator::{Protocol, Request, Response};
use protocol::messages::join_group_response::JoinGroupResponseMember;
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use protocol::{StrBytes, Uuid};
use server::MemoryPermit;

use super::convert::{code_of, nullable_text, nullable_wire, text, unexpected_response, wire};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// First version in which a dynamic member must rejoin with its assigned id (KIP-394).
const KNOWN_MEMBER_ID_FROM: i16 = 4;
/// First version in which the protocol may be null.
const NULLABLE_PROTOCOL_FROM: i16 = 7;
/// First version in which a static leader may skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

/// Handles a JoinGroup request, which may take as long as a rebalance.
pub async fn handle(
    ctx: RequestContext,
    request: JoinGroupRequest,
    held: MemoryPermit,
) -> JoinGroupResponse {
    let version = ctx.version();
    let query = query(&ctx, request);
    let (group_id, member_id) = (query.group_id.clone(), query.member_id.clone());
    let group = match ctx.group(Operation::Read, &group_id) {
        Ok(group) => group,
        Err(denied) => {
            return JoinGroupResponse::default()
                .with_error_code(denied.code().code())
                .with_protocol_name((version < NULLABLE_PROTOCOL_FROM).then(StrBytes::default));
        }
    };
    let outcome = group.call_deferred(Request::JoinGroup(query), held).await;
    let joined = match outcome {
        Ok(Response::JoinGroup(joined)) => joined,
        Ok(other) => unexpected_response(&other),
        Err(error) => group_coordinator::JoinGroupResponse::failed(member_id, error),
    };
    let protocol_name = match nullable_wire(&joined.protocol_name) {
        None if version < NULLABLE_PROTOCOL_FROM => Some(StrBytes::default()),
        name => name,
    };
    let member = |member: &group_coordinator::JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(wire(&member.member_id))
            .with_group_instance_id(nullable_wire(&member.instance_id))
            .with_metadata(member.metadata.clone())
    };
    JoinGroupResponse::default()
        .with_error_code(code_of(joined.error))
        .with_generation_id(joined.generation)
        .with_protocol_type(nullable_wire(&joined.protocol_type))
        .with_protocol_name(protocol_name)
        .with_leader(wire(&joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(wire(&joined.member_id))
        .with_members(joined.members.iter().map(member).collect())
}

/// Consumes the request. Only the protocol metadata still references the request's buffer, until
/// the coordinator copies it.
fn query(ctx: &RequestContext, request: JoinGroupRequest) -> group_coordinator::JoinGroupRequest {
    let version = ctx.version();
    let uuid = Uuid::from_bytes(runtime::random::uuid_bytes());
    let protocol = |p: protocol::messages::join_group_request::JoinGroupRequestProtocol| Protocol {
        name: text(&p.name),
        metadata: p.metadata,
    };
    group_coordinator::JoinGroupRequest {
        group_id: text(&request.group_id),
        member_id: text(&request.member_id),
        instance_id: nullable_text(&request.group_instance_id),
        client_id: text(ctx.header.client_id.as_deref().unwrap_or_default()),
        client_host: text(&format!("/{}", ctx.connection.peer.ip())),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms: match version {
            0 => request.session_timeout_ms,
            _ => request.rebalance_timeout_ms,
        },
        protocol_type: text(&request.protocol_type),
        protocols: request.protocols.into_iter().map(protocol).collect(),
        requires_known_member_id: version >= KNOWN_MEMBER_ID_FROM,
        supports_skip_assignment: version >= SKIP_ASSIGNMENT_FROM,
        uuid: text(&uuid.to_string()),
    }
}
