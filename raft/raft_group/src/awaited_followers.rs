//! Which follower a leader last had to wait for, so that a slow produce can name it.

use crate::{FrameLog, RaftGroupId, RaftShard, ReplicaId};

/// The follower whose response completed the latest entry, for each kind of acknowledgement. It is
/// `None` if the leader's own write did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AwaitedFollowers {
    /// For the commit.
    pub committed: Option<ReplicaId>,
    /// For [`crate::Apply::majority_staged`], or a commit that came first.
    pub staged: Option<ReplicaId>,
    /// For [`crate::Apply::replicated`].
    pub replicated: Option<ReplicaId>,
}

impl<W: FrameLog> RaftShard<W> {
    /// Whom the leader of a group last waited for.
    pub fn awaited_followers(&self, raft_group: RaftGroupId) -> AwaitedFollowers {
        let state = self.state.borrow();
        let group = state.groups.get(&raft_group).filter(|it| it.is_leader());
        group.map(|group| group.responses.awaited).unwrap_or_default()
    }

    /// The follower whose lag makes the leader of a group hold back new batches.
    pub fn lagging_follower(&self, raft_group: RaftGroupId) -> Option<ReplicaId> {
        self.state.borrow().groups.get(&raft_group)?.lagging_follower()
    }
}
