//! A group: its members and generation (classic protocol), or a modern group in their place, and
//! its committed offsets.
//!
//! Owned by the [`crate::GroupCoordinator`] of its partition. This file holds the state and the
//! operations that keep it consistent; the rebalance phases are in `join`, `rebalance`, `sync` and
//! `membership`.
//!
//! Invariants:
//! - `awaiting_join` is the number of members with a parked JoinGroup; `votes[name]` is the number
//!   of members that support the protocol.
//! - A static member's instance id maps to its current member id, and to no other.
//! - `Empty` has no members; `Stable` and `CompletingRebalance` have a leader and a protocol.
//! - An id belongs to a member or to a pending member, never both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_core::{ClusterMetadata, Session};
use limiter::Requester;

use crate::appends::Appends;
use crate::holdings::Holdings;
use crate::member::{Member, distinct_names, pending_bytes};
use crate::modern::ModernGroup;
use crate::offsets::Offsets;
use crate::record::{GroupValue, RecordWriter};
use crate::timer::{Deadlines, Timer};
use crate::{
    Clock, Effects, GroupError, JoinGroupResponse, Protocol, ProtocolSettings, RequestToken,
    Response, Settings, SyncGroupResponse, Ticket,
};

/// The state of a group of any type.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// The group has no members but may have offsets.
    Empty,
    /// Waiting for members to join.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    Stable,
    /// A streams group whose topics are not in place.
    NotReady,
    /// A modern group whose target assignment is out of date.
    Assigning,
    /// A modern group whose members are converging on the target assignment.
    Reconciling,
    /// The group does not exist.
    Dead,
    /// The coordinator could not determine the state.
    Unknown,
}

impl GroupState {
    /// The state's name in Kafka.
    pub fn name(self) -> &'static str {
        match self {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
            GroupState::NotReady => "NotReady",
            GroupState::Assigning => "Assigning",
            GroupState::Reconciling => "Reconciling",
            GroupState::Dead => "Dead",
            GroupState::Unknown => "",
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The purpose of the join phase's timer.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum JoinTimer {
    /// The initial rebalance delay of a previously empty group, extended while members arrive.
    Initial { delay_ms: i32, remaining_ms: i32 },
    /// The rebalance timeout: dynamic members that have not rejoined by then are removed.
    Rebalance,
}

/// The coordinator state that operations on a single group need.
pub(crate) struct Context<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) clock: Clock,
    pub(crate) deadlines: &'a mut Deadlines,
    pub(crate) appends: &'a mut Appends,
    pub(crate) effects: &'a mut Effects,
    pub(crate) metadata: &'a dyn ClusterMetadata,
    /// Changes whenever a topic is created, deleted or gains partitions.
    pub(crate) topics_version: i64,
    pub(crate) requester: &'a Requester,
}

impl Context<'_> {
    pub(crate) fn config(&self, group: &ModernGroup) -> ProtocolSettings {
        self.settings.of_group(&group.id, group.group_type, self.metadata)
    }
}

#[derive(Debug)]
pub(crate) struct Group {
    /// Blank while `modern` is set.
    pub(crate) classic: ClassicGroup,
    pub(crate) modern: Option<Box<ModernGroup>>,
    pub(crate) offsets: Offsets,
    pub(crate) holdings: Holdings,
}

#[derive(Debug)]
pub(crate) struct ClassicGroup {
    pub(crate) id: Arc<str>,
    pub(crate) state: GroupState,
    pub(crate) previous_state: GroupState,
    /// Wall-clock time of the last state change; `None` if the loaded record has none.
    pub(crate) state_timestamp_ms: Option<i64>,
    /// `None` for a group that only stores offsets.
    pub(crate) protocol_type: Option<Arc<str>>,
    pub(crate) protocol_name: Option<Arc<str>>,
    pub(crate) generation: i32,
    pub(crate) leader: Option<Arc<str>>,
    pub(crate) members: BTreeMap<Arc<str>, Member>,
    pub(crate) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Dynamic members that were assigned an id and have not joined with it yet (KIP-394).
    pub(crate) pending_joins: BTreeMap<Arc<str>, Session>,
    /// Members that have not sent SyncGroup in this generation.
    pub(crate) pending_syncs: BTreeSet<Arc<str>>,
    pub(crate) awaiting_join: usize,
    /// Sum of [`Member::memory_bytes`] and, for pending joins, [`pending_bytes`].
    pub(crate) members_bytes: usize,
    pub(crate) votes: BTreeMap<Arc<str>, usize>,
    /// `None` if the topics cannot be determined from the members' metadata.
    pub(crate) subscribed_topics: Option<BTreeSet<Arc<str>>>,
    /// Whether a member joined during the initial rebalance delay.
    pub(crate) new_member_added: bool,
    pub(crate) join_timer: Option<(i64, JoinTimer)>,
    pub(crate) sync_timer: Option<i64>,
    /// The in-flight append that holds the leader's assignment for this generation.
    pub(crate) storing_assignment: Option<Ticket>,
    /// Set until [`Group::resume_classic`] if the assignment is known to be incomplete.
    pub(crate) needs_rebalance: bool,
}

impl Group {
    pub(crate) fn new(id: Arc<str>, state_timestamp_ms: Option<i64>) -> Self {
        Group {
            classic: ClassicGroup {
                id,
                state: GroupState::Empty,
                previous_state: GroupState::Dead,
                state_timestamp_ms,
                protocol_type: None,
                protocol_name: None,
                generation: 0,
                leader: None,
                members: BTreeMap::new(),
                static_members: BTreeMap::new(),
                pending_joins: BTreeMap::new(),
                pending_syncs: BTreeSet::new(),
                awaiting_join: 0,
                members_bytes: 0,
                votes: BTreeMap::new(),
                subscribed_topics: None,
                new_member_added: false,
                join_timer: None,
                sync_timer: None,
                storing_assignment: None,
                needs_rebalance: false,
            },
            modern: None,
            offsets: Offsets::default(),
            holdings: Holdings::default(),
        }
    }

    /// Memory of the members, as counted against [`Settings::members_bytes_max`].
    pub(crate) fn members_bytes(&self) -> usize {
        self.classic.members_bytes + self.modern.as_ref().map_or(0, |modern| modern.bytes)
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.modern {
            Some(modern) => modern.is_subscribed_to(topic),
            None => self.classic.is_subscribed_to(topic),
        }
    }
}

impl ClassicGroup {
    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(crate) fn has_all_members_joined(&self) -> bool {
        self.members.len() == self.awaiting_join && self.pending_joins.is_empty()
    }

    /// The longest of the members' rebalance timeouts.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members.values().map(|member| member.rebalance_timeout_ms).fold(0, i32::max)
    }

    pub(crate) fn transition_to(&mut self, state: GroupState, clock: Clock) {
        use GroupState::*;
        let valid = match state {
            PreparingRebalance => matches!(self.state, Empty | CompletingRebalance | Stable),
            CompletingRebalance | Empty => self.state == PreparingRebalance,
            Stable => self.state == CompletingRebalance,
            _ => false,
        };
        assert!(valid, "group {} cannot go from {} to {state}", self.id, self.state);
        self.previous_state = self.state;
        self.state = state;
        self.state_timestamp_ms = Some(clock.wall_ms);
    }

    /// Validates a member id and, if given, that this member owns the instance id.
    pub(crate) fn validate_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), GroupError> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(GroupError::UnknownMemberId),
                Some(holder) if **holder != *member_id => {
                    return Err(GroupError::FencedInstanceId);
                }
                Some(_) => {}
            }
        }
        match self.members.contains_key(member_id) {
            true => Ok(()),
            false => Err(GroupError::UnknownMemberId),
        }
    }

    /// Adds a member. The caller has checked that its protocols are compatible and its id is
    /// unused.
    pub(crate) fn add(&mut self, member: Member, protocol_type: &Arc<str>) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.clone());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.count_votes(&member.protocols);
        self.awaiting_join += usize::from(member.awaiting_join.is_some());
        self.members_bytes += member.memory_bytes();
        let replaced = self.members.insert(member.id.clone(), member);
        assert!(replaced.is_none(), "a member joined group {} twice", self.id);
    }

    /// Removes a member, choosing a new leader if needed. The caller must first respond to the
    /// member's parked requests.
    pub(crate) fn remove(&mut self, member_id: &str, deadlines: &mut Deadlines) -> Option<Member> {
        self.remove_pending_join(member_id, deadlines);
        self.pending_syncs.remove(member_id);
        let mut member = self.members.remove(member_id)?;
        debug_assert!(member.awaiting_join.is_none() && member.awaiting_sync.is_none());
        deadlines.disarm_session(Timer::session(&self.id, &member.id), &mut member.session);
        self.uncount_votes(&member.protocols);
        self.awaiting_join -= usize::from(member.awaiting_join.is_some());
        self.members_bytes -= member.memory_bytes();
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(instance_id);
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    pub(crate) fn add_pending_join(&mut self, member_id: Arc<str>, session: Session) {
        self.members_bytes += pending_bytes(&member_id);
        let replaced = self.pending_joins.insert(member_id, session);
        assert!(replaced.is_none(), "a member id of group {} was assigned twice", self.id);
    }

    /// Removes a pending member. Returns true if the id was pending.
    pub(crate) fn remove_pending_join(
        &mut self,
        member_id: &str,
        deadlines: &mut Deadlines,
    ) -> bool {
        match self.pending_joins.remove_entry(member_id) {
            Some((id, mut session)) => {
                deadlines.disarm_session(Timer::session(&self.id, &id), &mut session);
                self.members_bytes -= pending_bytes(&id);
                true
            }
            None => false,
        }
    }

    /// Updates a rejoining member's protocols and timeouts, and parks its request.
    pub(crate) fn update_member(
        &mut self,
        member_id: &str,
        protocols: Vec<Protocol>,
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
        parked: Option<RequestToken>,
        effects: &mut Effects,
    ) {
        let Some(member) = self.members.get_mut(member_id) else {
            return;
        };
        self.members_bytes -= member.memory_bytes();
        let old = std::mem::replace(&mut member.protocols, protocols.clone());
        self.members_bytes += member.memory_bytes();
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        let superseded = std::mem::replace(&mut member.awaiting_join, parked);
        self.awaiting_join += usize::from(parked.is_some());
        self.awaiting_join -= usize::from(superseded.is_some());
        self.uncount_votes(&old);
        self.count_votes(&protocols);
        if let Some(token) = superseded {
            let failed =
                JoinGroupResponse::failed(Arc::from(member_id), GroupError::RebalanceInProgress);
            effects.respond(token, Response::JoinGroup(failed));
        }
    }

    /// Responds to the member's parked JoinGroup, if there is one.
    pub(crate) fn respond_to_join(
        &mut self,
        member_id: &str,
        effects: &mut Effects,
        response: impl FnOnce() -> JoinGroupResponse,
    ) {
        let parked = self.members.get_mut(member_id).and_then(|m| m.awaiting_join.take());
        if let Some(token) = parked {
            self.awaiting_join -= 1;
            effects.respond(token, Response::JoinGroup(response()));
        }
    }

    /// Responds to the member's parked SyncGroup. Returns true if there was one.
    pub(crate) fn respond_to_sync(
        &mut self,
        member_id: &str,
        effects: &mut Effects,
        response: SyncGroupResponse,
    ) -> bool {
        let parked = self.members.get_mut(member_id).and_then(|m| m.awaiting_sync.take());
        if let Some(token) = parked {
            effects.respond(token, Response::SyncGroup(response));
        }
        parked.is_some()
    }

    /// Builds the successful JoinGroup response for the current generation.
    pub(crate) fn joined(&self, member_id: &Arc<str>) -> JoinGroupResponse {
        let members = match self.is_leader(member_id) {
            true => self.joined_members(),
            false => Vec::new(),
        };
        JoinGroupResponse {
            error: None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.clone().unwrap_or_else(|| Arc::from("")),
            skip_assignment: false,
            member_id: member_id.clone(),
            members,
        }
    }

    fn joined_members(&self) -> Vec<crate::JoinedMember> {
        let protocol_name = self.protocol_name.as_deref();
        self.members.values().map(|member| member.to_joined(protocol_name)).collect()
    }

    /// Starts or restarts a member's session timer.
    pub(crate) fn arm_session(&mut self, member_id: &str, timeout_ms: i32, cx: &mut Context<'_>) {
        let at = cx.clock.after(timeout_ms);
        if let Some(member) = self.members.get_mut(member_id) {
            cx.deadlines.arm_session(Timer::session(&self.id, &member.id), &mut member.session, at);
        }
    }

    /// Restarts the member's session timer with its own session timeout, as a heartbeat does.
    pub(crate) fn refresh_session(&mut self, member_id: &str, cx: &mut Context<'_>) {
        if let Some(timeout_ms) = self.members.get(member_id).map(|m| m.session_timeout_ms) {
            self.arm_session(member_id, timeout_ms, cx);
        }
    }

    pub(crate) fn set_join_timer(&mut self, delay_ms: i32, kind: JoinTimer, cx: &mut Context<'_>) {
        self.clear_join_timer(cx.deadlines);
        let at = cx.clock.after(delay_ms);
        cx.deadlines.arm(at, Timer::Join(self.id.clone()));
        self.join_timer = Some((at, kind));
    }

    pub(crate) fn clear_join_timer(&mut self, deadlines: &mut Deadlines) {
        if let Some((at, _)) = self.join_timer.take() {
            deadlines.disarm(at, Timer::Join(self.id.clone()));
        }
    }

    pub(crate) fn set_sync_timer(&mut self, cx: &mut Context<'_>) {
        self.clear_sync_timer(cx.deadlines);
        let at = cx.clock.after(self.rebalance_timeout_ms());
        cx.deadlines.arm(at, Timer::Sync(self.id.clone()));
        self.sync_timer = Some(at);
    }

    pub(crate) fn clear_sync_timer(&mut self, deadlines: &mut Deadlines) {
        if let Some(at) = self.sync_timer.take() {
            deadlines.disarm(at, Timer::Sync(self.id.clone()));
        }
    }

    /// Cancels all timers before the group is removed.
    pub(crate) fn clear_timers(&mut self, deadlines: &mut Deadlines) {
        self.clear_join_timer(deadlines);
        self.clear_sync_timer(deadlines);
        for id in self.pending_joins.keys().cloned().collect::<Vec<_>>() {
            self.remove_pending_join(&id, deadlines);
        }
        for member in self.members.values_mut() {
            deadlines.disarm_session(Timer::session(&self.id, &member.id), &mut member.session);
        }
    }

    /// Asserts the invariants listed at the top of this file.
    pub(crate) fn assert_invariants(&self) {
        let id = &self.id;
        let parked = self.members.values().filter(|m| m.awaiting_join.is_some()).count();
        assert_eq!(parked, self.awaiting_join, "parked joins of {id}");
        let pending: usize = self.pending_joins.keys().map(|id| pending_bytes(id)).sum();
        let bytes: usize = self.members.values().map(Member::memory_bytes).sum();
        assert_eq!(pending + bytes, self.members_bytes, "memory of the members of {id}");
        let mut votes: BTreeMap<Arc<str>, usize> = BTreeMap::new();
        for name in self.members.values().flat_map(|m| distinct_names(&m.protocols)) {
            *votes.entry(name.clone()).or_default() += 1;
        }
        assert_eq!(votes, self.votes, "votes of {id}");
        let holders: BTreeMap<_, _> = self
            .members
            .values()
            .filter_map(|m| Some((m.instance_id.clone()?, m.id.clone())))
            .collect();
        assert_eq!(holders, self.static_members, "static members of {id}");
        assert_eq!(self.members.is_empty(), self.leader.is_none(), "leader of {id}");
        if let Some(leader) = &self.leader {
            assert!(self.members.contains_key(leader), "leader {leader} of {id} is a member");
        }
        assert!(self.pending_joins.keys().all(|id| !self.members.contains_key(id)));
        assert!(self.pending_syncs.iter().all(|id| self.members.contains_key(id)));
        assert!(self.members.iter().all(|(id, member)| *id == member.id));
        match self.state {
            GroupState::Empty => assert!(self.members.is_empty(), "members of empty {id}"),
            GroupState::Stable | GroupState::CompletingRebalance => {
                assert!(self.protocol_name.is_some() && self.leader.is_some(), "state of {id}");
            }
            GroupState::PreparingRebalance => {
                assert!(self.join_timer.is_some(), "{id} is rebalancing without a join timer");
            }
            state => panic!("classic group {id} is in state {state:?}"),
        }
    }

    /// Builds the group's record value, taking each member's assignment from `assignment`.
    pub(crate) fn to_value(&self, assignment: impl Fn(&Member) -> Bytes) -> GroupValue {
        let protocol_name = self.protocol_name.as_deref();
        GroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_else(|| Arc::from("")),
            generation: self.generation,
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.clone(),
            state_timestamp_ms: self.state_timestamp_ms.unwrap_or(-1),
            members: self
                .members
                .values()
                .map(|member| member.to_value(protocol_name, assignment(member)))
                .collect(),
        }
    }

    pub(crate) fn group_record(&self, value: &GroupValue) -> Vec<crate::Record> {
        let mut writer = RecordWriter::default();
        writer.group(&self.id, value);
        writer.records
    }
}
