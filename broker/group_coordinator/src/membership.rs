//! Heartbeat, LeaveGroup and session expiration.

use crate::group::{ClassicGroup, Context};
use crate::modern::consumer::classic_member;
use crate::timer::Timer;
use crate::{
    GroupCoordinator, GroupError, GroupState, GroupType, HeartbeatRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, LeftMember, MemberIdentity, RequestToken, Response,
};

impl GroupCoordinator {
    pub(crate) fn heartbeat(&mut self, token: RequestToken, request: &HeartbeatRequest) {
        let outcome = match request.group_id.is_empty() {
            true => Err(GroupError::InvalidGroupId),
            false => self
                .with_group(&request.group_id, |group, cx| match group.group_type() {
                    GroupType::Consumer => classic_member::heartbeat(group, request, cx),
                    _ => group.classic.heartbeat(request, cx),
                })
                .unwrap_or(Err(GroupError::UnknownMemberId)),
        };
        self.respond(token, Response::Heartbeat(outcome.err()));
    }

    pub(crate) fn leave_group(&mut self, token: RequestToken, request: LeaveGroupRequest) {
        let id = request.group_id;
        if id.is_empty() {
            let error = Some(GroupError::InvalidGroupId);
            let failed = LeaveGroupResponse { error, members: Vec::new() };
            return self.respond(token, Response::LeaveGroup(failed));
        }
        let members = self.with_group(&id, |group, cx| match group.group_type() {
            GroupType::Consumer => classic_member::leave(group, &request.members, cx),
            _ => group.classic.leave(&request.members, cx),
        });
        let unknown = |member: &MemberIdentity| left(member, Some(GroupError::UnknownMemberId));
        let members =
            members.unwrap_or_else(|| request.members.iter().map(unknown).collect::<Vec<_>>());
        let response = LeaveGroupResponse { error: None, members };
        self.respond_committed(token, Response::LeaveGroup(response));
    }
}

fn left(member: &MemberIdentity, error: Option<GroupError>) -> LeftMember {
    LeftMember {
        member_id: member.member_id.clone(),
        instance_id: member.instance_id.clone(),
        error,
    }
}

impl ClassicGroup {
    fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        cx: &mut Context<'_>,
    ) -> Result<(), GroupError> {
        self.validate_member(&request.member_id, request.instance_id.as_deref())?;
        if request.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        // A heartbeat extends the session even during a rebalance.
        self.refresh_session(&request.member_id, cx);
        match self.state {
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    fn leave(&mut self, members: &[MemberIdentity], cx: &mut Context<'_>) -> Vec<LeftMember> {
        let outcomes: Vec<LeftMember> =
            members.iter().map(|member| left(member, self.leave_one(member, cx).err())).collect();
        if outcomes.iter().any(|outcome| outcome.error.is_none()) {
            self.rebalance_after_removal(cx);
        }
        outcomes
    }

    /// Called after members were removed: starts a rebalance to reassign their partitions, or
    /// completes a join phase that was waiting only for them.
    pub(crate) fn rebalance_after_removal(&mut self, cx: &mut Context<'_>) {
        match self.state {
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(cx),
            GroupState::PreparingRebalance => self.maybe_complete_join(cx),
            _ => {}
        }
    }

    fn leave_one(
        &mut self,
        member: &MemberIdentity,
        cx: &mut Context<'_>,
    ) -> Result<(), GroupError> {
        let instance_id = member.instance_id.as_deref();
        if member.member_id.is_empty() {
            // An administrator is removing a static member by its instance id.
            let holder = instance_id.and_then(|id| self.static_members.get(id)).cloned();
            self.evict(&holder.ok_or(GroupError::UnknownMemberId)?, cx);
        } else if !self.remove_pending_join(&member.member_id, cx.deadlines) {
            self.validate_member(&member.member_id, instance_id)?;
            self.evict(&member.member_id, cx);
        }
        Ok(())
    }

    /// Removes a member and fails its parked requests with `UnknownMemberId`.
    pub(crate) fn evict(&mut self, member_id: &str, cx: &mut Context<'_>) {
        self.respond_to_join(member_id, cx.effects, || {
            JoinGroupResponse::failed("".into(), GroupError::UnknownMemberId)
        });
        let failed = crate::SyncGroupResponse::failed(GroupError::UnknownMemberId);
        self.respond_to_sync(member_id, cx.effects, failed);
        self.remove(member_id, cx.deadlines);
    }

    /// Handles a session timer: removes the member or pending member if its session has expired.
    pub(crate) fn on_session_timer(&mut self, member_id: &str, cx: &mut Context<'_>) {
        let now = cx.clock.monotonic_ms;
        if let Some((id, session)) = self.pending_joins.get_key_value(member_id) {
            let (id, mut session) = (id.clone(), *session);
            let is_expired =
                cx.deadlines.expire_or_requeue(Timer::session(&self.id, &id), &mut session, now);
            self.pending_joins.insert(id, session);
            if is_expired {
                self.remove_pending_join(member_id, cx.deadlines);
                if self.state == GroupState::PreparingRebalance && self.has_all_members_joined() {
                    self.complete_join(cx);
                }
            }
            return;
        }
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        let is_expired = cx.deadlines.expire_or_requeue(
            Timer::session(&self.id, &member.id),
            &mut member.session,
            now,
        );
        if !is_expired || member.is_exempt_from_heartbeat() {
            return;
        }
        self.evict(member_id, cx);
        match self.state {
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(cx),
            GroupState::PreparingRebalance if self.has_all_members_joined() => {
                self.complete_join(cx);
            }
            _ => {}
        }
    }
}
