//! ListGroups and DescribeGroups.

use std::sync::Arc;

use crate::group::{ClassicGroup, Group};
use crate::{
    DescribedGroup, GroupCoordinator, GroupError, GroupState, ListGroupsRequest,
    ListGroupsResponse, ListedGroup, Response,
};

impl GroupCoordinator {
    pub(crate) fn list_groups(&self, request: &ListGroupsRequest) -> Response {
        let matches_filter = |listed: &ListedGroup| {
            let name = listed.state.name();
            request.states.is_empty()
                || request.states.iter().any(|filter| filter.trim().eq_ignore_ascii_case(name))
        };
        let listed = |group: &Group| ListedGroup {
            group_id: group.classic.id.clone(),
            protocol_type: match &group.modern {
                Some(modern) => modern.group_type.name().into(),
                None => protocol_type(&group.classic),
            },
            state: group.state(),
            group_type: group.group_type(),
        };
        let groups = self.groups.values().map(listed).filter(matches_filter).collect();
        let response = ListGroupsResponse { error: None, groups };
        Response::ListGroups(response)
    }

    pub(crate) fn describe_groups(&self, group_ids: Vec<Arc<str>>) -> Response {
        let describe = |id: Arc<str>| match self.groups.get(&id) {
            Some(group) if group.modern.is_none() => describe(&group.classic),
            _ => DescribedGroup::failed(id, GroupState::Dead, GroupError::GroupIdNotFound),
        };
        let groups = group_ids.into_iter().map(describe).collect();
        Response::DescribeGroups(groups)
    }
}

/// Only a stable group has agreed on a protocol, so other states omit it and the member metadata.
fn describe(classic: &ClassicGroup) -> DescribedGroup {
    let protocol_name = match classic.state {
        GroupState::Stable => classic.protocol_name.clone(),
        _ => None,
    };
    DescribedGroup {
        error: None,
        group_id: classic.id.clone(),
        state: classic.state,
        protocol_type: protocol_type(classic),
        members: classic
            .members
            .values()
            .map(|member| member.to_described(protocol_name.as_deref()))
            .collect(),
        protocol_name: protocol_name.unwrap_or_else(|| Arc::from("")),
    }
}

fn protocol_type(classic: &ClassicGroup) -> Arc<str> {
    classic.protocol_type.clone().unwrap_or_else(|| Arc::from(""))
}
