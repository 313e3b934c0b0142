//! DescribeGroups (key 15).

use std::sync::Arc;

use group_coordinator::{DescribedGroup, GroupError, GroupState, Request, Response};
use protocol::messages::describe_groups_response::{
    DescribedGroup as WireGroup, DescribedGroupMember,
};
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use super::convert::{
    code_of, distinct, group_id, nullable_wire, query_each, unexpected_response, wire,
};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext, Resource};

/// First version in which an unknown group is an error; before, it is a dead group.
const UNKNOWN_IS_ERROR_FROM: i16 = 6;

/// Handles a DescribeGroups request. A duplicate group gets one result; otherwise a small request
/// could cause an arbitrarily large response.
pub async fn handle(ctx: RequestContext, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let described = async |id| describe(&ctx, id, request.include_authorized_operations).await;
    DescribeGroupsResponse::default()
        .with_groups(query_each(distinct(&request.groups), described).await)
}

async fn describe(ctx: &RequestContext, id: Arc<str>, with_operations: bool) -> WireGroup {
    let group = match ctx.group(Operation::Describe, &id) {
        Ok(group) => group,
        Err(denied) => {
            return WireGroup::default()
                .with_group_id(group_id(&id))
                .with_error_code(denied.code().code());
        }
    };
    let described = match group.call(Request::DescribeGroups(vec![id.clone()])).await {
        Ok(Response::DescribeGroups(mut groups)) => groups.swap_remove(0),
        Ok(other) => unexpected_response(&other),
        Err(error) => DescribedGroup::failed(id.clone(), GroupState::Unknown, error),
    };
    let operations = with_operations.then(|| ctx.authorized_operations(Resource::group(&id)));
    response(&described, ctx.version(), operations)
}

fn response(group: &DescribedGroup, version: i16, operations: Option<i32>) -> WireGroup {
    let member = |member: &group_coordinator::DescribedMember| {
        DescribedGroupMember::default()
            .with_member_id(wire(&member.member_id))
            .with_group_instance_id(nullable_wire(&member.instance_id))
            .with_client_id(wire(&member.client_id))
            .with_client_host(wire(&member.client_host))
            .with_member_metadata(member.metadata.clone())
            .with_member_assignment(member.assignment.clone())
    };
    let mut response = WireGroup::default()
        .with_group_id(group_id(&group.group_id))
        .with_group_state(wire(group.state.name()))
        .with_protocol_type(wire(&group.protocol_type))
        .with_protocol_data(wire(&group.protocol_name))
        .with_members(group.members.iter().map(member).collect());
    match group.error {
        Some(GroupError::GroupIdNotFound) if version < UNKNOWN_IS_ERROR_FROM => {}
        Some(error) => {
            response.error_code = code_of(Some(error));
            if error == GroupError::GroupIdNotFound {
                let message = format!("Group {} not found.", group.group_id);
                response.error_message = Some(wire(&message));
            }
            return response;
        }
        None => {}
    }
    if let Some(operations) = operations {
        response.authorized_operations = operations;
    }
    response
}
