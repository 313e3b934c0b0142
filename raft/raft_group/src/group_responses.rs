//! When each member last responded to this leader.
//!
//! `raft` has a flag for this, `recent_active`, but clears it at every quorum check and sets it for
//! a member that was only just added. It is false for a healthy member once per election timeout,
//! and true for a dead one until the next check, so only `raft` itself reads it.

use std::collections::BTreeMap;

use crate::group::Group;
use crate::{AwaitedFollowers, ReplicaId};

/// The leader's record of responses in its term. Time is counted in ticks, so a leader that was
/// paused itself does not blame the other members.
#[derive(Default)]
pub(crate) struct Responses {
    /// Ticks since the election.
    pub ticks: u64,
    /// The tick of each member's recently repeated large probe.
    probed: BTreeMap<ReplicaId, u64>,
    /// The member whose message is being handled.
    pub sender: Option<ReplicaId>,
    pub awaited: AwaitedFollowers,
}

impl Responses {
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
    /// The [tick](Responses::ticks) of a member's last response to this leader; `None` if it has not
    /// responded in this term.
    pub(crate) fn responded_at(&self, replica: ReplicaId) -> Option<u64> {
        self.responses.ticks.checked_sub(self.clock.silent_ticks(replica, self.term())?)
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
