//! Times how long a Raft group was without a leader, for the flight recorder.
//!
//! Lives on: every shard, for the groups that it hosts. Only the replica that wins an election
//! reports it. A group's first leader has no predecessor, and reports nothing.

use std::cell::RefCell;

use metadata::{NodeId, RaftGroupId};
use runtime::collections::HashMap;
use runtime::time::Instant;

/// The last known leader of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastLeader {
    pub node: NodeId,
    /// When it last sent a message as the leader or, if it is this node, stepped down.
    pub seen: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Following,
    Electing,
    /// This shard began to serve the group with this version of the image.
    Serving(u64),
}

/// The last leader of each group, other than this replica in its current term.
#[derive(Default)]
pub(crate) struct Elections(RefCell<HashMap<RaftGroupId, (LastLeader, Phase)>>);

impl Elections {
    /// This replica has begun to follow `node`.
    pub fn follow(&self, group: RaftGroupId, node: NodeId, now: Instant) {
        self.0.borrow_mut().insert(group, (LastLeader { node, seen: now }, Phase::Following));
    }

    /// Notes a Raft message of any replica.
    pub fn note_message(&self, group: RaftGroupId, from: NodeId, now: Instant) {
        if let Some((leader, Phase::Following)) = self.0.borrow_mut().get_mut(&group)
            && leader.node == from
        {
            leader.seen = now;
        }
    }

    /// This replica no longer follows its leader. Later messages of that node are only votes.
    pub fn begin(&self, group: RaftGroupId) {
        if let Some((_, phase @ Phase::Following)) = self.0.borrow_mut().get_mut(&group) {
            *phase = Phase::Electing;
        }
    }

    /// A partition of the group is served from this version of the image on. Returns the previous
    /// leader if that ends an election, and not if the partition only follows the others later.
    pub fn end(&self, group: RaftGroupId, image_version: u64) -> Option<LastLeader> {
        let mut groups = self.0.borrow_mut();
        let (leader, phase) = groups.get_mut(&group)?;
        if *phase == Phase::Electing {
            *phase = Phase::Serving(image_version);
        }
        (*phase == Phase::Serving(image_version)).then_some(*leader)
    }

    /// Forgets a group that is no longer hosted here.
    pub fn forget(&self, group: RaftGroupId) {
        self.0.borrow_mut().remove(&group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: RaftGroupId = RaftGroupId(1);

    #[test]
    fn an_election_lasts_from_the_last_message_of_the_leader_and_ends_once() {
        let (elections, at) = (Elections::default(), Instant::from_nanos);
        elections.follow(GROUP, NodeId(2), at(10));
        elections.note_message(GROUP, NodeId(2), at(20));
        elections.note_message(GROUP, NodeId(3), at(30));
        elections.begin(GROUP);
        elections.note_message(GROUP, NodeId(2), at(40));

        let previous = Some(LastLeader { node: NodeId(2), seen: at(20) });
        assert_eq!([7, 7, 8].map(|image| elections.end(GROUP, image)), [previous, previous, None]);
    }

    #[test]
    fn the_first_leader_of_a_group_ends_no_election() {
        let elections = Elections::default();
        elections.begin(GROUP);
        assert_eq!(elections.end(GROUP, 1), None);
    }
}
