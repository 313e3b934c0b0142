//! Stops and restarts a classic group as a whole: after loading, and when its group id changes
//! between the classic protocol and another.

use crate::group::{ClassicGroup, Context, Group, JoinTimer};
use crate::{Effects, GroupError, GroupState, JoinGroupResponse, SyncGroupResponse};

impl Group {
    /// Whether the classic group may have a record. A group that only stores offsets has none.
    pub(crate) fn has_classic_group(&self) -> bool {
        let classic = &self.classic;
        classic.protocol_type.is_some()
            || classic.state_timestamp_ms.is_some()
            || !classic.pending_joins.is_empty()
    }

    /// Replaces the classic group with a blank one and returns it, without timers or parked
    /// requests. Members that were waiting will rejoin.
    pub(crate) fn clear_classic(&mut self, cx: &mut Context<'_>) -> ClassicGroup {
        self.fail_parked_requests(GroupError::RebalanceInProgress, cx.effects);
        self.classic.clear_timers(cx.deadlines);
        let blank = Group::new(self.classic.id.clone(), None).classic;
        std::mem::replace(&mut self.classic, blank)
    }

    pub(crate) fn fail_parked_requests(&mut self, error: GroupError, effects: &mut Effects) {
        let classic = &mut self.classic;
        for id in classic.members.keys().cloned().collect::<Vec<_>>() {
            classic.respond_to_join(&id, effects, || JoinGroupResponse::failed(id.clone(), error));
            classic.respond_to_sync(&id, effects, SyncGroupResponse::failed(error));
        }
    }

    /// Starts the timers of a classic group that has none. Every member gets a fresh session.
    pub(crate) fn resume_classic(&mut self, cx: &mut Context<'_>) {
        let classic = &mut self.classic;
        for id in classic.members.keys().cloned().collect::<Vec<_>>() {
            classic.refresh_session(&id, cx);
        }
        let needs_rebalance = std::mem::take(&mut classic.needs_rebalance)
            || classic.members.len() > cx.settings.group_size_max;
        match classic.state {
            GroupState::PreparingRebalance => {
                classic.set_join_timer(classic.rebalance_timeout_ms(), JoinTimer::Rebalance, cx);
            }
            GroupState::CompletingRebalance => classic.prepare_rebalance(cx),
            GroupState::Stable if needs_rebalance => classic.prepare_rebalance(cx),
            _ => {}
        }
    }
}
