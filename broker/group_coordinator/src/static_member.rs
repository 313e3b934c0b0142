//! A static member that rejoins under a new member id (KIP-345).
//!
//! A stable group does not rebalance as long as the selected protocol stays the same; only the
//! group's record is rewritten. The old member id is fenced immediately.

use std::sync::Arc;

use crate::appends::{Completion, StaticMemberStored};
use crate::group::{ClassicGroup, Context};
use crate::timer::Timer;
use crate::{
    GroupError, GroupState, JoinGroupRequest, JoinGroupResponse, RequestToken, SyncGroupResponse,
};

impl ClassicGroup {
    /// Called when the new member id is committed. If a rebalance has started in the meantime, that
    /// rebalance responds to the JoinGroup instead.
    pub(crate) fn static_member_stored(
        &mut self,
        stored: &StaticMemberStored,
        cx: &mut Context<'_>,
    ) {
        if self.has_rebalanced_since(stored) {
            return;
        }
        let is_leader = self.is_leader(&stored.new_member_id);
        let mut response = self.joined(&stored.new_member_id);
        if stored.supports_skip_assignment {
            response.skip_assignment = is_leader;
        } else {
            // An older client that saw itself as leader would compute an assignment that a stable
            // group never distributes.
            response.members = Vec::new();
            response.leader = stored.old_leader.clone().unwrap_or_else(|| Arc::from(""));
        }
        self.respond_to_join(&stored.new_member_id, cx.effects, || response);
        // The session timer may have fired and been ignored while the request was parked.
        self.refresh_session(&stored.new_member_id, cx);
    }

    /// Restores the old member, unless a rebalance has started. That rebalance has accepted other
    /// members by the new protocols, and may have sent the new id; it stores the member itself.
    pub(crate) fn static_member_not_stored(
        &mut self,
        stored: &StaticMemberStored,
        error: GroupError,
        cx: &mut Context<'_>,
    ) {
        let holder = self.static_members.get(&stored.instance_id);
        if holder != Some(&stored.new_member_id) || self.has_rebalanced_since(stored) {
            return;
        }
        let failed = || JoinGroupResponse::failed(Arc::from(""), error);
        self.respond_to_join(&stored.new_member_id, cx.effects, failed);
        self.update_member(
            &stored.new_member_id,
            stored.old_protocols.clone(),
            stored.old_rebalance_timeout_ms,
            stored.old_session_timeout_ms,
            None,
            cx.effects,
        );
        let StaticMemberStored { instance_id, old_member_id, new_member_id, .. } = stored;
        self.rename_static_member(instance_id, new_member_id, old_member_id, cx);
    }

    fn has_rebalanced_since(&self, stored: &StaticMemberStored) -> bool {
        self.state != GroupState::Stable || self.generation != stored.generation
    }

    /// Handles a static member that joins without a member id while `old_member_id` owns its
    /// instance id.
    pub(crate) fn replace_static_member(
        &mut self,
        token: RequestToken,
        request: JoinGroupRequest,
        old_member_id: Arc<str>,
        new_member_id: Arc<str>,
        cx: &mut Context<'_>,
    ) {
        let old_leader = self.leader.clone();
        let Some(instance_id) = request.instance_id else {
            return;
        };
        self.rename_static_member(&instance_id, &old_member_id, &new_member_id, cx);
        let Some(member) = self.members.get(&new_member_id) else {
            return;
        };
        let stored = StaticMemberStored {
            group: self.id.clone(),
            instance_id,
            generation: self.generation,
            old_member_id,
            new_member_id: new_member_id.clone(),
            old_leader,
            old_protocols: member.protocols.clone(),
            old_rebalance_timeout_ms: member.rebalance_timeout_ms,
            old_session_timeout_ms: member.session_timeout_ms,
            supports_skip_assignment: request.supports_skip_assignment,
        };
        self.update_member(
            &new_member_id,
            request.protocols,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            Some(token),
            cx.effects,
        );
        match self.state {
            GroupState::Stable if self.select_protocol() == self.protocol_name => {
                let value = self.to_value(|member| member.assignment.clone());
                let records = self.group_record(&value);
                let completion = Completion::StaticMember(Box::new(stored));
                cx.appends.push(records, completion, Vec::new(), cx.effects);
            }
            // The leader may be computing an assignment for the old member id right now.
            GroupState::Stable | GroupState::CompletingRebalance => self.prepare_rebalance(cx),
            _ => self.maybe_complete_join(cx),
        }
    }

    /// Gives the member a new id and session, and fences requests parked under the old id.
    fn rename_static_member(
        &mut self,
        instance_id: &Arc<str>,
        old_member_id: &Arc<str>,
        new_member_id: &Arc<str>,
        cx: &mut Context<'_>,
    ) {
        let error = GroupError::FencedInstanceId;
        let failed = || JoinGroupResponse::failed(old_member_id.clone(), error);
        self.respond_to_join(old_member_id, cx.effects, failed);
        self.respond_to_sync(old_member_id, cx.effects, SyncGroupResponse::failed(error));
        let Some(mut member) = self.members.remove(old_member_id) else {
            return;
        };
        cx.deadlines.disarm_session(Timer::session(&self.id, &member.id), &mut member.session);
        member.id = new_member_id.clone();
        // The member has an id, so its normal session timeout applies.
        member.is_new = false;
        self.members.insert(new_member_id.clone(), member);
        if self.pending_syncs.remove(old_member_id) {
            self.pending_syncs.insert(new_member_id.clone());
        }
        if self.is_leader(old_member_id) {
            self.leader = Some(new_member_id.clone());
        }
        self.static_members.insert(instance_id.clone(), new_member_id.clone());
        self.refresh_session(new_member_id, cx);
    }
}
