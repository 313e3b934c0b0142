//! When each member last responded to this leader.
//!
//! `raft` has a flag for this, `recent_active`, but clears it at every quorum check and sets it for
//! a member that was only just added. It is false for a healthy member once per election timeout,
//! and true for a dead one until the next check, so only `raft` itself reads it.

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};

use crate::group::Group;
use crate::{AwaitedFollowers, ReplicaId};

/// The leader's record of responses in its term. Time is counted in ticks, so a leader that was
/// paused itself does not blame the other members.
#[derive(Default)]
pub(crate) struct Responses {
    /// Ticks since the election.
    pub ticks: u64,
    last: BTreeMap<ReplicaId, u64>,
    /// The tick of each member's recently repeated large probe.
    probed: BTreeMap<ReplicaId, u64>,
    /// The member whose message is being handled.
    pub sender: Option<ReplicaId>,
    pub awaited: AwaitedFollowers,
}

impl Responses {
    /// The tick of a member's last response; `None` if it has not responded in this term.
    pub fn last_of(&self, replica: ReplicaId) -> Option<u64> {
        self.last.get(&replica).copied()
    }

    /// Records a repeated large probe, unless the member has had one within `interval` ticks.
    pub fn admit_probe(&mut self, replica: ReplicaId, interval: u64) -> bool {
        self.probed.retain(|_, at| self.ticks - *at < interval);
        !self.probed.contains_key(&replica) && self.probed.insert(replica, self.ticks).is_none()
    }

    /// Resets the state when leadership is lost.
    pub fn clear(&mut self) {
        *self = Responses::default();
    }
}

impl Group {
    /// Records a member's message if it responds to this leader's append or heartbeat.
    pub(crate) fn note_response(&mut self, message: &Message) {
        let is_response = matches!(
            message.get_msg_type(),
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse
        );
        if !is_response || !self.is_leader() || message.term != self.raft.term {
            return;
        }
        let Responses { ticks, last, .. } = &mut self.responses;
        if last.insert(ReplicaId(message.from), *ticks).is_none() {
            // Dropping former members whenever the map grows bounds it by the size of the group.
            last.retain(|replica, _| self.raft.prs().get(replica.0).is_some());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_gets_one_repeated_probe_per_interval() {
        let mut responses = Responses::default();
        let mut admit = |ticks, replica| {
            responses.ticks = ticks;
            responses.admit_probe(ReplicaId(replica), 10)
        };
        let admitted = [(3, 1), (3, 1), (3, 2), (12, 1), (13, 1)].map(|(at, to)| admit(at, to));
        assert_eq!(admitted, [true, false, true, false, true]);
    }
}
