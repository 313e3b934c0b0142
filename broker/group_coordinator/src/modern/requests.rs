//! The entry points of modern groups: finds or creates the group and runs an operation on it.

use std::sync::Arc;

use super::consumer::regex;
use super::heartbeat::heartbeat;
use super::liveness::Rebalance;
use super::operation::Operation;
use super::validate::validate;
use super::{
    AssignmentInput, Change, GroupEpoch, GroupHeartbeatRequest, GroupType, JOIN_EPOCH, ModernGroup,
    Units, target,
};
use crate::group::{Context, Group};
use crate::record::ModernRecord;
use crate::request::is_too_long;
use crate::{GroupCoordinator, GroupError, GroupState, Rejection, RequestToken, Response};

impl GroupCoordinator {
    pub(crate) fn group_heartbeat(&mut self, token: RequestToken, request: GroupHeartbeatRequest) {
        if let Err(rejection) = validate(&request, &self.settings) {
            return self.respond(token, Response::GroupHeartbeat(Err(rejection)));
        }
        let (id, group_type) = (request.group_id.clone(), request.group_type);
        let is_joining = request.member_epoch == JOIN_EPOCH;
        let run = |group: &mut Group, cx: &mut Context<'_>| {
            if let Some(query) = regex::query(group.modern.as_deref(), &request, cx) {
                return Ok(Response::ResolveRegex(query));
            }
            let response =
                group.operate(group_type, cx, |operation| heartbeat(operation, request))?;
            Ok(Response::GroupHeartbeat(Ok(Box::new(response))))
        };
        let response = self.with_modern_group(&id, group_type, is_joining, run);
        let response =
            response.unwrap_or_else(|rejection| Response::GroupHeartbeat(Err(rejection)));
        self.respond_committed(token, response);
    }

    /// Handles the result of a [`crate::Call::Assign`].
    pub(crate) fn assigned(&mut self, input: &Arc<AssignmentInput>, targets: Vec<Units>) {
        self.with_group(&input.group_id, |group, cx| {
            group.operate_infallibly(cx, |operation| {
                target::finish_target(operation, input, targets)
            });
        });
    }

    /// Reports whether a share group is empty. `create` creates the group if it is missing.
    pub(crate) fn check_share_group(&mut self, token: RequestToken, id: &Arc<str>, create: bool) {
        let is_empty = |group: &mut Group, cx: &mut Context<'_>| {
            group.operate(GroupType::Share, cx, |operation| {
                if operation.group.stored_epoch.is_none() {
                    operation.write(Change::GroupEpoch(Some(GroupEpoch::default())));
                }
                Ok(operation.group.members.is_empty())
            })
        };
        let result = match id.is_empty() || is_too_long(id) {
            true => Err(GroupError::InvalidGroupId.into()),
            false => self.with_modern_group(id, GroupType::Share, create, is_empty),
        };
        self.respond_committed(token, Response::CheckShareGroup(result.map_err(|it| it.error)));
    }

    /// Runs `run` on a group of the given type or, with `create`, on one that may become it.
    fn with_modern_group<R>(
        &mut self,
        id: &Arc<str>,
        group_type: GroupType,
        create: bool,
        run: impl FnOnce(&mut Group, &mut Context<'_>) -> Result<R, Rejection>,
    ) -> Result<R, Rejection> {
        let is_new = !self.groups.contains_key(id);
        let is_usable = match self.groups.get(id) {
            None => create,
            Some(group) => {
                group.group_type() == group_type || (create && group.may_become(group_type))
            }
        };
        if !is_usable {
            return Err(not_found(id, group_type, !is_new));
        }
        if is_new && !self.may_store(id, 0) {
            let message = "The coordinator has reached its limit on groups.";
            return Err(GroupError::GroupMaxSizeReached.because(message));
        }
        if is_new {
            self.groups.insert(id.clone(), Group::new(id.clone(), None));
        }
        let result = self.with_group(id, run).expect("the group exists");
        if is_new {
            self.drop_if_unbacked(id);
        }
        result
    }

    /// Gives every member a full session. Loading started them before the configs were known.
    pub(crate) fn restart_modern_sessions(&mut self) {
        let modern = self.groups.iter().filter(|(_, group)| group.modern.is_some());
        for id in Vec::from_iter(modern.map(|(id, _)| id.clone())) {
            self.with_group(&id, |group, cx| {
                let Some(modern) = &mut group.modern else { return };
                for member_id in Vec::from_iter(modern.members.keys().cloned()) {
                    modern.refresh_session(&member_id, cx);
                }
            });
        }
    }

    pub(crate) fn replay_modern(&mut self, record: ModernRecord) {
        let ModernRecord { group_id: id, group_type, change } = record;
        let group = self.groups.entry(id.clone()).or_insert_with(|| Group::new(id.clone(), None));
        if group.group_type() != group_type && !change.is_tombstone() {
            group.modern = Some(Box::new(ModernGroup::new(id.clone(), group_type)));
        }
        if let Some(modern) = group.modern.as_mut().filter(|it| it.group_type == group_type) {
            modern.apply(change);
        }
        group.modern.take_if(|modern| modern.is_void());
        self.drop_if_unbacked(&id);
    }
}

/// The rejection for a group that is missing or, if it `exists`, of another type.
pub(super) fn not_found(id: &str, group_type: GroupType, exists: bool) -> Rejection {
    GroupError::GroupIdNotFound.because(match exists {
        true => format!("Group {id} is not a {} group.", group_type.name()),
        false => format!("Group {id} not found."),
    })
}

impl Group {
    pub(crate) fn group_type(&self) -> GroupType {
        self.modern.as_ref().map_or(GroupType::Classic, |modern| modern.group_type)
    }

    pub(crate) fn state(&self) -> GroupState {
        self.modern.as_ref().map_or(self.classic.state, |modern| modern.state())
    }

    /// Only a classic group changes its type: to a consumer group, or if empty to a streams group.
    fn may_become(&self, group_type: GroupType) -> bool {
        let is_empty = self.classic.state == GroupState::Empty;
        self.modern.is_none()
            && (group_type == GroupType::Consumer || (group_type == GroupType::Streams && is_empty))
    }

    /// Starts the sessions of a loaded modern group.
    pub(crate) fn resume_modern(&mut self, cx: &mut Context<'_>) {
        self.clear_classic(cx);
        self.operate_infallibly(cx, |operation| {
            let group = &mut *operation.group;
            for id in Vec::from_iter(group.members.keys().cloned()) {
                group.update_timer(&id, Rebalance::Unchanged, operation.cx);
            }
            // A member's other records outlive its metadata only if the log lost records.
            let assigned = group.targets.keys().chain(group.currents.keys());
            let orphans = assigned.filter(|id| !group.members.contains_key(*id));
            for id in Vec::from_iter(orphans.cloned()) {
                operation.remove_member(&id);
            }
            if operation.group.target_epoch().epoch > operation.group.epoch().epoch {
                let epoch = operation.group.target_epoch().epoch.saturating_add(1);
                let restored = GroupEpoch { epoch, ..operation.group.epoch() };
                operation.write(Change::GroupEpoch(Some(restored)));
            }
        });
    }

    /// Handles a member's timer: removes the member if it has expired.
    pub(crate) fn on_member_timer(&mut self, member_id: &Arc<str>, cx: &mut Context<'_>) {
        self.operate_infallibly(cx, |operation| {
            if operation.group.has_expired(member_id, operation.cx) {
                operation.fence([member_id]);
            }
        });
    }

    /// Deletes the modern group, if there is one. The offsets remain.
    pub(crate) fn remove_modern(&mut self, cx: &mut Context<'_>) {
        self.operate_infallibly(cx, |operation| operation.remove_group());
    }

    /// Runs an operation on the modern group, if there is one.
    fn operate_infallibly(
        &mut self,
        cx: &mut Context<'_>,
        run: impl FnOnce(&mut Operation<'_, '_>),
    ) {
        if self.modern.is_some() {
            let _ = self.operate(self.group_type(), cx, |operation| {
                run(operation);
                Ok(())
            });
        }
    }
}
