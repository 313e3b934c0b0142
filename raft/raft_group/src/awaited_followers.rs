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
    /// Whom the leader of a group last waited for. Under back-pressure, that is the follower which
    /// lags.
    pub fn awaited_followers(&self, raft_group: RaftGroupId) -> AwaitedFollowers {
        let state = self.state.borrow();
        let Some(group) = state.groups.get(&raft_group).filter(|it| it.is_leader()) else {
            return AwaitedFollowers::default();
        };
        match group.lagging_follower() {
            None => group.responses.awaited,
            lagging => {
                AwaitedFollowers { committed: lagging, staged: lagging, replicated: lagging }
            }
        }
    }
}
