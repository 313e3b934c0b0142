//! The join phase, which starts when membership changes and ends with a new generation.
//!
//! From `Empty`, the phase lasts `group.initial.rebalance.delay.ms` and is extended while new
//! members arrive, up to the rebalance timeout. Otherwise it ends when all members have rejoined or
//! the longest rebalance timeout expires; dynamic members that have not rejoined are then removed.
//! Source: `prepareRebalance`, `completeClassicGroupJoin` and their timers in Kafka.

use std::sync::Arc;

use bytes::Bytes;

use crate::appends::Completion;
use crate::group::{ClassicGroup, Context, JoinTimer};
use crate::record::GroupValue;
use crate::{GroupError, GroupState, JoinGroupResponse};

/// Minimum interval between checks of a group that has only absent static members.
const ABSENT_MEMBERS_WAIT_MS_MIN: i32 = 100;

impl ClassicGroup {
    pub(crate) fn rebalance_or_complete_join(&mut self, cx: &mut Context<'_>) {
        match self.state {
            GroupState::PreparingRebalance => self.maybe_complete_join(cx),
            _ => self.prepare_rebalance(cx),
        }
    }

    /// Starts the join phase. Members waiting for an assignment get `RebalanceInProgress`.
    pub(crate) fn prepare_rebalance(&mut self, cx: &mut Context<'_>) {
        if self.state == GroupState::CompletingRebalance {
            self.reset_assignments(GroupError::RebalanceInProgress, cx);
        }
        self.pending_syncs.clear();
        self.clear_sync_timer(cx.deadlines);
        let is_initial = self.state == GroupState::Empty;
        self.transition_to(GroupState::PreparingRebalance, cx.clock);
        if is_initial {
            let delay_ms = cx.settings.initial_rebalance_delay_ms;
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            self.set_join_timer(delay_ms, JoinTimer::Initial { delay_ms, remaining_ms }, cx);
        } else if self.has_all_members_joined() {
            self.complete_join(cx);
        } else {
            self.set_join_timer(self.rebalance_timeout_ms(), JoinTimer::Rebalance, cx);
        }
    }

    /// Completes the join phase if all members have joined. The initial delay is never cut short.
    pub(crate) fn maybe_complete_join(&mut self, cx: &mut Context<'_>) {
        if self.state == GroupState::PreparingRebalance
            && self.previous_state != GroupState::Empty
            && self.has_all_members_joined()
        {
            self.complete_join(cx);
        }
    }

    /// Handles the join timer: extends the initial delay or completes the join phase.
    pub(crate) fn on_join_timeout(&mut self, cx: &mut Context<'_>) {
        match self.join_timer.take() {
            Some((_, JoinTimer::Initial { delay_ms, remaining_ms }))
                if self.new_member_added && remaining_ms != 0 =>
            {
                self.new_member_added = false;
                let next_ms = cx.settings.initial_rebalance_delay_ms.min(remaining_ms);
                let remaining_ms = (remaining_ms - delay_ms).max(0);
                let timer = JoinTimer::Initial { delay_ms: next_ms, remaining_ms };
                self.set_join_timer(next_ms, timer, cx);
            }
            _ => self.complete_join(cx),
        }
    }

    /// Completes the join phase: starts the next generation, led by a member that joined.
    pub(crate) fn complete_join(&mut self, cx: &mut Context<'_>) {
        self.clear_join_timer(cx.deadlines);
        let missing = |member: &crate::member::Member| {
            member.awaiting_join.is_none() && member.instance_id.is_none()
        };
        let absent: Vec<Arc<str>> =
            self.members.values().filter(|m| missing(m)).map(|m| m.id.clone()).collect();
        for id in absent {
            self.evict(&id, cx);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only absent static members remain: wait until they rejoin or their sessions expire.
            let wait_ms = self.rebalance_timeout_ms().max(ABSENT_MEMBERS_WAIT_MS_MIN);
            self.set_join_timer(wait_ms, JoinTimer::Rebalance, cx);
            return;
        }
        self.start_generation(cx);
        match self.state {
            GroupState::Empty => self.append_emptied(cx),
            _ => self.respond_to_joins(cx),
        }
    }

    /// Keeps the leader if it joined, otherwise elects a member that did. Returns false if none
    /// did.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined =
            |id: &Arc<str>| self.members.get(id).is_some_and(|m| m.awaiting_join.is_some());
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let elected = self.members.keys().find(|id| has_joined(id)).cloned();
        match elected {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    fn start_generation(&mut self, cx: &mut Context<'_>) {
        // Never wrap to a negative generation: on the wire that means "not a member".
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.storing_assignment = None;
        self.new_member_added = false;
        self.pending_syncs.clear();
        self.protocol_name = self.select_protocol();
        self.subscribed_topics = self.read_subscribed_topics();
        let state = match self.members.is_empty() {
            true => GroupState::Empty,
            false => GroupState::CompletingRebalance,
        };
        self.transition_to(state, cx.clock);
    }

    fn respond_to_joins(&mut self, cx: &mut Context<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let response: JoinGroupResponse = self.joined(&id);
            self.respond_to_join(&id, cx.effects, || response);
            self.refresh_session(&id, cx);
            if let Some(member) = self.members.get_mut(&id) {
                member.is_new = false;
            }
            self.pending_syncs.insert(id);
        }
        self.set_sync_timer(cx);
    }

    /// Appends the record of a new generation without members.
    fn append_emptied(&mut self, cx: &mut Context<'_>) {
        let value = self.to_value(|_| Bytes::new());
        let records = self.group_record(&value);
        cx.appends.push(records, Completion::Nothing, Vec::new(), cx.effects);
    }

    /// Appends the initial, empty record of a newly created group, ignoring its current members.
    pub(crate) fn append_as_empty(&mut self, cx: &mut Context<'_>) {
        let value = GroupValue {
            protocol_type: Arc::from(""),
            generation: 0,
            protocol_name: None,
            leader: None,
            state_timestamp_ms: self.state_timestamp_ms.unwrap_or(-1),
            members: Vec::new(),
        };
        let records = self.group_record(&value);
        cx.appends.push(records, Completion::Nothing, Vec::new(), cx.effects);
    }
}
