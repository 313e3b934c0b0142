//! Notices of membership changes and rebalances, which the runtime writes to the node's log.
//!
//! A notice comes from comparing a group before and after an operation, and names the event that
//! was being handled. The protocol code therefore has no logging in it.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::Group;
use crate::timer::Timer;
use crate::{GroupState, GroupType, Request};

/// Further notices are dropped until the runtime has taken these.
const PENDING_MAX: usize = 10_000;

/// What happened to a group.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum GroupChange {
    RebalanceStarted,
    /// A member joined or left during a rebalance.
    MembersChanged,
    RebalanceCompleted,
    Emptied,
    Deleted,
}

/// A change of a group, with the group's state after it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub change: GroupChange,
    pub group_id: Arc<str>,
    pub group_type: GroupType,
    /// The generation of a classic group, or the group epoch.
    pub epoch: i32,
    pub members: usize,
    pub trigger: Trigger,
}

/// The event that is being handled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trigger {
    pub reason: Option<&'static str>,
    pub member_id: Option<Arc<str>>,
}

impl Trigger {
    fn new(reason: &'static str, member_id: Option<&Arc<str>>) -> Trigger {
        Trigger { reason: Some(reason), member_id: member_id.filter(|id| !id.is_empty()).cloned() }
    }

    pub(crate) fn of_request(request: &Request) -> Trigger {
        match request {
            Request::JoinGroup(join) => {
                Trigger::new("a member joined or rejoined", Some(&join.member_id))
            }
            Request::LeaveGroup(leave) => {
                Trigger::new("a member left", leave.members.first().map(|it| &it.member_id))
            }
            Request::GroupHeartbeat(heartbeat) => {
                let reason = match heartbeat.member_epoch {
                    0 => "a member joined",
                    ..0 => "a member left",
                    1.. => "a subscription or a subscribed topic changed",
                };
                Trigger::new(reason, Some(&heartbeat.member_id))
            }
            Request::DeleteGroups(_) => Trigger::new("a client requested it", None),
            _ => Trigger::default(),
        }
    }

    pub(crate) fn of_timer(timer: &Timer) -> Trigger {
        match timer {
            Timer::Join(_) => Trigger::new("members did not rejoin in time", None),
            Timer::Sync(_) => Trigger::new("members did not send SyncGroup in time", None),
            Timer::Session { member, .. } => {
                Trigger::new("a member's session timed out", Some(member))
            }
            Timer::Member { member, .. } => {
                Trigger::new("a member's session or rebalance timed out", Some(member))
            }
            Timer::Retention => Trigger::new("its offsets expired", None),
        }
    }
}

/// The part of a group's state that is compared; it takes constant time to read.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) struct Phase {
    classic_state: GroupState,
    epoch: i32,
    members: usize,
}

impl Phase {
    pub(crate) fn of(group: &Group) -> Phase {
        Phase { classic_state: group.classic.state, epoch: group.epoch(), members: group.members() }
    }
}

/// The notices that the runtime has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub(crate) trigger: Trigger,
    pub(crate) pending: Vec<Notice>,
    /// The groups whose rebalance has been noticed and has not completed.
    rebalancing: BTreeSet<Arc<str>>,
}

impl Notices {
    /// Notices what an operation did to a group. Only one that `has_appended` can complete the
    /// rebalance of a modern group, so plain heartbeats do not scan its members.
    pub(crate) fn compare(&mut self, before: Phase, group: &Group, has_appended: bool) {
        let (after, id) = (Phase::of(group), &group.classic.id);
        if after == before && !has_appended {
            return;
        }
        if after.members == 0 {
            self.rebalancing.remove(id);
            if before.members > 0 {
                self.push(GroupChange::Emptied, group);
            }
            return;
        }
        if after != before && self.rebalancing.insert(id.clone()) {
            self.push(GroupChange::RebalanceStarted, group);
        } else if after.members != before.members {
            self.push(GroupChange::MembersChanged, group);
        }
        if self.rebalancing.contains(id) && group.state() == GroupState::Stable {
            self.rebalancing.remove(id);
            self.push(GroupChange::RebalanceCompleted, group);
        }
    }

    pub(crate) fn push(&mut self, change: GroupChange, group: &Group) {
        let has_trigger = change != GroupChange::RebalanceCompleted;
        if self.pending.len() < PENDING_MAX {
            self.pending.push(Notice {
                change,
                group_id: group.classic.id.clone(),
                group_type: group.group_type(),
                epoch: group.epoch(),
                members: group.members(),
                trigger: if has_trigger { self.trigger.clone() } else { Trigger::default() },
            });
        }
    }
}
