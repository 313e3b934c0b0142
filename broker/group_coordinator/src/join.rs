//! JoinGroup: how a member joins or rejoins a group.
//!
//! Source: KIP-62, KIP-345 (static members), KIP-394 (member id required); `classicGroupJoin*` in
//! Kafka's `GroupMetadataManager`. An immediate response carries an error, a member id to rejoin
//! with, or the generation that the member already belongs to. Any other request is parked on the
//! member until the join phase completes.

use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::Session;

use crate::group::{ClassicGroup, Context, Group};
use crate::member::Member;
use crate::modern::consumer::classic_member;
use crate::request::is_too_long;
use crate::timer::Timer;
use crate::{
    GroupCoordinator, GroupError, GroupState, GroupType, JoinGroupRequest, JoinGroupResponse,
    Protocol, RequestToken, Response,
};

impl GroupCoordinator {
    pub(crate) fn join_group(&mut self, token: RequestToken, mut request: JoinGroupRequest) {
        let is_unknown_member = request.member_id.is_empty();
        let existing = self.groups.get(&request.group_id);
        let modern = existing.and_then(|group| group.modern.as_deref());
        // An empty consumer or streams group gives way to a new classic group.
        let is_replaced =
            modern.is_some_and(|it| it.members.is_empty() && it.group_type != GroupType::Share);
        let is_modern = modern.is_some() && !is_replaced;
        let is_new_group = existing.is_none() || is_replaced;
        let settings = &self.settings;
        let session_timeouts = settings.session_timeout_ms_min..=settings.session_timeout_ms_max;
        let rejection = if request.group_id.is_empty() || is_too_long(&request.group_id) {
            Some(GroupError::InvalidGroupId)
        } else if request.has_oversized_string() {
            Some(GroupError::UnknownServerError)
        } else if !session_timeouts.contains(&request.session_timeout_ms) {
            Some(GroupError::InvalidSessionTimeout)
        } else if is_new_group && !is_unknown_member {
            Some(GroupError::UnknownMemberId)
        } else if existing.is_none() && !self.may_store(&request.group_id, 0) {
            Some(GroupError::GroupMaxSizeReached)
        } else {
            None
        };
        if let Some(error) = rejection {
            let failed = JoinGroupResponse::failed(request.member_id, error);
            return self.respond(token, Response::JoinGroup(failed));
        }
        let id = request.group_id.clone();
        if is_modern {
            let join =
                |group: &mut Group, cx: &mut Context<'_>| classic_member::join(group, &request, cx);
            let joined = self.with_group(&id, join).expect("the group exists");
            return self.respond_committed(token, Response::JoinGroup(joined));
        }
        self.groups.entry(id.clone()).or_insert_with(|| Group::new(id.clone(), None));
        let has_room = self.with_group(&id, |group, cx| {
            if is_new_group {
                group.remove_modern(cx);
                group.classic.state_timestamp_ms = Some(cx.clock.wall_ms);
            }
            let classic = &mut group.classic;
            if !classic.has_room_for(&request.member_id, cx.settings.group_size_max)
                || !classic.has_memory_for(&request, cx)
            {
                classic.reject_over_limit(token, &request.member_id, cx);
                return false;
            }
            copy_metadata(&mut request.protocols);
            match is_unknown_member {
                true => classic.join_new_member(token, request, cx),
                false => classic.join_known_member(token, request, cx),
            }
            if is_new_group {
                // The first generation is not stored until the leader's SyncGroup. Until then, this
                // record persists the group.
                group.classic.append_as_empty(cx);
            }
            true
        });
        if is_new_group && !is_replaced && has_room == Some(false) {
            self.groups.remove(&id);
        }
    }
}

/// Copies the metadata: a slice would pin the whole request buffer for the member's lifetime.
fn copy_metadata(protocols: &mut [Protocol]) {
    for protocol in protocols {
        protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
    }
}

impl Context<'_> {
    pub(crate) fn reject_join(
        &mut self,
        token: RequestToken,
        member_id: Arc<str>,
        error: GroupError,
    ) {
        let failed = JoinGroupResponse::failed(member_id, error);
        self.effects.respond(token, Response::JoinGroup(failed));
    }
}

impl ClassicGroup {
    /// Rejects a member that exceeds a limit. An existing member is removed, and the group
    /// rebalances without it.
    fn reject_over_limit(&mut self, token: RequestToken, member_id: &str, cx: &mut Context<'_>) {
        let affects_rebalance =
            self.state == GroupState::PreparingRebalance || self.members.contains_key(member_id);
        self.evict(member_id, cx);
        if affects_rebalance {
            self.rebalance_after_removal(cx);
        }
        cx.reject_join(token, Arc::from(""), GroupError::GroupMaxSizeReached);
    }

    /// Enforces `group.max.size`. In `PreparingRebalance` only members that have rejoined count, so
    /// the last to rejoin are removed if the limit was lowered. In later states all members count.
    fn has_room_for(&self, member_id: &str, group_size_max: usize) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            GroupState::PreparingRebalance => {
                member.is_some_and(|member| member.awaiting_join.is_some())
                    || self.awaiting_join < group_size_max
            }
            GroupState::CompletingRebalance | GroupState::Stable => {
                member.is_some() || self.members.len() < group_size_max
            }
            _ => true,
        }
    }

    /// Enforces memory limits that Kafka does not have. They stop clients from exhausting the
    /// node's memory by requesting ids they never use, growing their metadata or creating groups. A
    /// member that rejoins without growing is always accepted.
    fn has_memory_for(&self, request: &JoinGroupRequest, cx: &Context<'_>) -> bool {
        let settings = cx.settings;
        let holder = request.instance_id.as_ref().and_then(|id| self.static_members.get(id));
        let member = self.members.get(holder.unwrap_or(&request.member_id));
        let more = request.memory_bytes().saturating_sub(member.map_or(0, Member::memory_bytes));
        let has_room = self.members_bytes + more <= settings.members_bytes_max
            && cx.may_grow_members(&self.id, more);
        let asks_for_id = request.member_id.is_empty() && request.requires_known_member_id;
        (more == 0 || has_room)
            && !(asks_for_id && self.pending_joins.len() >= settings.pending_joins_max)
    }

    fn join_new_member(
        &mut self,
        token: RequestToken,
        request: JoinGroupRequest,
        cx: &mut Context<'_>,
    ) {
        if !self.supports(&request.protocol_type, &request.protocols) {
            let error = GroupError::InconsistentGroupProtocol;
            return cx.reject_join(token, Arc::from(""), error);
        }
        let prefix = request.instance_id.as_ref().unwrap_or(&request.client_id);
        let new_member_id: Arc<str> = Arc::from(format!("{prefix}-{}", request.uuid));
        match &request.instance_id {
            Some(instance_id) => match self.static_members.get(instance_id).cloned() {
                Some(old) => self.replace_static_member(token, request, old, new_member_id, cx),
                None => self.add_member(token, request, new_member_id, cx),
            },
            None if request.requires_known_member_id => {
                let mut session = Session::default();
                let at = cx.clock.after(request.session_timeout_ms);
                cx.deadlines.arm_session(
                    Timer::session(&self.id, &new_member_id),
                    &mut session,
                    at,
                );
                self.add_pending_join(new_member_id.clone(), session);
                cx.reject_join(token, new_member_id, GroupError::MemberIdRequired);
            }
            None => self.add_member(token, request, new_member_id, cx),
        }
    }

    fn join_known_member(
        &mut self,
        token: RequestToken,
        request: JoinGroupRequest,
        cx: &mut Context<'_>,
    ) {
        let member_id = request.member_id.clone();
        if !self.supports(&request.protocol_type, &request.protocols) {
            return cx.reject_join(token, member_id, GroupError::InconsistentGroupProtocol);
        }
        if self.pending_joins.contains_key(&member_id) {
            if request.instance_id.is_some() {
                // Only dynamic members can be pending; Kafka fails here too.
                return cx.reject_join(token, member_id, GroupError::UnknownServerError);
            }
            return self.add_member(token, request, member_id, cx);
        }
        if let Err(error) = self.validate_member(&member_id, request.instance_id.as_deref()) {
            return cx.reject_join(token, member_id, error);
        }
        let is_unchanged = self.members[&member_id].protocols == request.protocols;
        match self.state {
            // The member missed the previous response, or its metadata is unchanged.
            GroupState::CompletingRebalance if is_unchanged => {
                cx.effects.respond(token, Response::JoinGroup(self.joined(&member_id)));
            }
            GroupState::Stable if is_unchanged && !self.is_leader(&member_id) => {
                cx.effects.respond(token, Response::JoinGroup(self.joined(&member_id)));
            }
            // A leader may know of changes that its metadata does not show, such as new partitions.
            GroupState::PreparingRebalance
            | GroupState::CompletingRebalance
            | GroupState::Stable => {
                self.update_member(
                    &member_id,
                    request.protocols,
                    request.rebalance_timeout_ms,
                    request.session_timeout_ms,
                    Some(token),
                    cx.effects,
                );
                self.rebalance_or_complete_join(cx);
            }
            _ => {
                cx.reject_join(token, member_id, GroupError::UnknownMemberId);
            }
        }
    }

    fn add_member(
        &mut self,
        token: RequestToken,
        request: JoinGroupRequest,
        member_id: Arc<str>,
        cx: &mut Context<'_>,
    ) {
        if self.state == GroupState::PreparingRebalance && self.previous_state == GroupState::Empty
        {
            self.new_member_added = true;
        }
        self.remove_pending_join(&member_id, cx.deadlines);
        let member = Member {
            id: member_id.clone(),
            instance_id: request.instance_id,
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols,
            assignment: Bytes::new(),
            awaiting_join: Some(token),
            awaiting_sync: None,
            is_new: true,
            session: Session::default(),
        };
        self.add(member, &request.protocol_type);
        // The session timeout does not apply yet: the member cannot heartbeat without an id.
        self.arm_session(&member_id, cx.settings.new_member_join_timeout_ms, cx);
        self.rebalance_or_complete_join(cx);
    }
}
