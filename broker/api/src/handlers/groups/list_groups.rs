//! ListGroups (key 16): queries every coordinator on this node.

use group_coordinator::{GroupError, GroupType, Response};
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use runtime::task::yield_if_slice_used;

use super::convert::{code_of, group_id, text, unexpected_response, wire};
use crate::request_context::RequestContext;

/// Handles a ListGroups request.
pub async fn handle(ctx: RequestContext, request: ListGroupsRequest) -> ListGroupsResponse {
    let types = &request.types_filter;
    let is_named = |group_type: &GroupType| {
        types.is_empty()
            || types.iter().any(|name| name.trim().eq_ignore_ascii_case(group_type.name()))
    };
    let all = [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams];
    let wanted: Vec<GroupType> = all.into_iter().filter(is_named).collect();
    let states = request.states_filter.iter().map(|state| text(state)).collect();
    let mut groups = Vec::new();
    for reply in ctx.list_groups(group_coordinator::ListGroupsRequest { states }).await {
        yield_if_slice_used().await;
        let listed = match reply {
            Ok(Response::ListGroups(listed)) => listed,
            Ok(other) => unexpected_response(&other),
            Err(GroupError::NotCoordinator) => continue,
            Err(error) => {
                return ListGroupsResponse::default().with_error_code(code_of(Some(error)));
            }
        };
        if listed.error.is_some() {
            return ListGroupsResponse::default().with_error_code(code_of(listed.error));
        }
        groups.extend(listed.groups.iter().filter(|group| wanted.contains(&group.group_type)).map(
            |group| {
                ListedGroup::default()
                    .with_group_id(group_id(&group.group_id))
                    .with_protocol_type(wire(&group.protocol_type))
                    .with_group_state(wire(group.state.name()))
                    .with_group_type(wire(group.group_type.name()))
            },
        ));
    }
    ListGroupsResponse::default().with_groups(groups)
}
