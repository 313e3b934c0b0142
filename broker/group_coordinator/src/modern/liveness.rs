//! The timer of each member of a modern group.
//!
//! A member is removed when its session expires, or when it takes longer than its rebalance timeout
//! to revoke units (or, with the classic protocol, to rejoin or sync). One timer covers both.

use std::sync::Arc;

use coordinator_core::Session;

use super::{Change, MemberState, ModernGroup};
use crate::group::Context;
use crate::timer::Timer;

#[derive(Debug)]
pub(super) struct MemberTimer {
    /// Set to the earlier of the two deadlines.
    timer: Session,
    session_deadline: i64,
    rebalance_deadline: Option<i64>,
}

/// What an event means for a member's rebalance timeout.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(super) enum Rebalance {
    Unchanged,
    /// The member must act. A timeout that is already running continues.
    Start,
    /// The member has acted.
    Stop,
}

impl ModernGroup {
    /// Restarts a member's session.
    pub(super) fn refresh_session(&mut self, id: &Arc<str>, cx: &mut Context<'_>) {
        let deadline = self.session_deadline(id, cx);
        if let Some(timer) = self.timers.get_mut(id) {
            timer.session_deadline = deadline;
        }
        self.update_timer(id, Rebalance::Unchanged, cx);
    }

    /// Creates, moves or cancels a member's timer to match the member's state.
    pub(super) fn update_timer(&mut self, id: &Arc<str>, event: Rebalance, cx: &mut Context<'_>) {
        let Some(member) = self.members.get(id) else {
            if let Some(mut removed) = self.timers.remove(id) {
                cx.deadlines.disarm_session(Timer::member(&self.id, id), &mut removed.timer);
            }
            return;
        };
        let running = self.timers.get(id).and_then(|timer| timer.rebalance_deadline);
        let running = running.filter(|_| event != Rebalance::Stop);
        let must_act = match member.classic {
            Some(_) => running.is_some() || event == Rebalance::Start,
            None => self.current(id).state == MemberState::Unrevoked,
        };
        let rebalance_deadline =
            must_act.then(|| running.unwrap_or(cx.clock.after(member.rebalance_timeout_ms)));
        let mut timer = self.timers.remove(id).unwrap_or_else(|| MemberTimer {
            timer: Session::default(),
            session_deadline: self.session_deadline(id, cx),
            rebalance_deadline,
        });
        timer.rebalance_deadline = rebalance_deadline;
        let at = timer.session_deadline.min(rebalance_deadline.unwrap_or(i64::MAX));
        cx.deadlines.arm_session(Timer::member(&self.id, id), &mut timer.timer, at);
        self.timers.insert(id.clone(), timer);
    }

    /// Applies a change outside of loading, which also affects timers. Returns the inverse.
    pub(crate) fn apply_live(&mut self, change: Change, cx: &mut Context<'_>) -> Change {
        let inverse = self.apply(change);
        if let Change::Member(id, _) | Change::Current(id, _) = &inverse {
            self.update_timer(id, Rebalance::Unchanged, cx);
        }
        inverse
    }

    /// Handles a member's timer. Returns true if the member has expired.
    pub(super) fn has_expired(&mut self, id: &Arc<str>, cx: &mut Context<'_>) -> bool {
        let now = cx.clock.monotonic_ms;
        self.timers.get_mut(id).is_some_and(|member| {
            cx.deadlines.expire_or_requeue(Timer::member(&self.id, id), &mut member.timer, now)
        })
    }

    fn session_deadline(&self, id: &str, cx: &Context<'_>) -> i64 {
        let classic = self.members.get(id).and_then(|member| member.classic.as_ref());
        cx.clock.after(match classic {
            Some(classic) => classic.session_timeout_ms,
            None => cx.config(self).session_timeout_ms,
        })
    }
}
