//! ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe.

use std::sync::Arc;

use super::requests::not_found;
use super::target::assignor_name;
use super::{GroupDescription, GroupType, MemberDescription, MemberMetadata, ModernGroup, streams};
use crate::{GroupCoordinator, GroupError, Response};

impl GroupCoordinator {
    pub(crate) fn describe_group(&self, id: &str, group_type: GroupType) -> Response {
        let group = self.groups.get(id);
        let modern = group.and_then(|group| group.modern.as_deref());
        let result = match modern.filter(|modern| modern.group_type == group_type) {
            _ if id.is_empty() => Err(GroupError::InvalidGroupId.into()),
            None => Err(not_found(id, group_type, group.is_some())),
            Some(group) => Ok(GroupDescription {
                state: group.state(),
                group_epoch: group.epoch().epoch,
                assignment_epoch: group.target_epoch().epoch,
                assignor: assignor_name(group, &self.settings).into(),
                members: group.members.iter().map(|member| describe(group, member)).collect(),
                topology: streams::describe_topology(group, &*self.metadata),
            }),
        };
        Response::DescribeGroup(result)
    }
}

fn describe(group: &ModernGroup, (id, member): (&Arc<str>, &MemberMetadata)) -> MemberDescription {
    let current = group.current(id);
    MemberDescription {
        member_id: id.clone(),
        member_epoch: current.epoch,
        metadata: member.clone(),
        assignment: match group.group_type {
            GroupType::Consumer => current.held().cloned().collect(),
            _ => current.assigned.keys().cloned().collect(),
        },
        target: group.targets.get(id).cloned().unwrap_or_default(),
    }
}
