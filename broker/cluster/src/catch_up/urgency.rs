//! Decides whether a Raft group needs a lagging replica for its majority.
//!
//! Catch-up normally pauses so that producers go first. While the group cannot commit without this
//! replica, its producers are waiting for the catch-up, which therefore runs unpaced.

use std::rc::Rc;

use metadata::{METADATA_GROUP, NodeId, RaftGroupId};
use raft_group::Leadership;

use crate::shard::ClusterShard;

/// What a lagging replica knows of its group.
struct Quorum {
    voters: usize,
    /// Other voters that are in sync and not fenced.
    others_in_sync: usize,
    /// A leader without a majority steps down, often before the ISR shows why.
    has_leader: bool,
}

impl Quorum {
    fn needs_this_replica(&self) -> bool {
        !self.has_leader || self.others_in_sync <= self.voters / 2
    }
}

/// Whether any data group that waits for catch-up here needs it for a majority. Groups are
/// copied one at a time, so the group being copied must hurry for those that wait, too.
pub(super) fn is_catch_up_urgent(shard: &Rc<ClusterShard>) -> bool {
    shard.cluster().is_some_and(|cluster| {
        let offers = cluster.offers.borrow();
        let data_groups = offers.keys().filter(|group| **group != METADATA_GROUP);
        data_groups.filter_map(|group| quorum_of(shard, *group)).any(|it| it.needs_this_replica())
    })
}

fn quorum_of(shard: &Rc<ClusterShard>, group: RaftGroupId) -> Option<Quorum> {
    let image = shard.image();
    let (view, status) = (image.groups.get(&group)?, shard.raft.status(group)?);
    let counts = |node: &&NodeId| **node != image.node && image.is_live(**node);
    Some(Quorum {
        voters: view.voters.len(),
        others_in_sync: view.in_sync().iter().filter(counts).count(),
        has_leader: status.leadership.leadership != Leadership::Following(None),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_needed_unless_the_others_are_a_majority_with_a_leader() {
        let needed = |voters, others_in_sync, has_leader| {
            Quorum { voters, others_in_sync, has_leader }.needs_this_replica()
        };
        assert!(!needed(3, 2, true) && !needed(5, 3, true));
        assert!(needed(3, 1, true) && needed(2, 1, true) && needed(4, 2, true));
        assert!(needed(3, 2, false));
    }
}
