//! How well followers keep up with their leader, which decides whether they may take over.
//!
//! Lives on: every shard, for the groups that it leads. Time is counted in the rounds of `leaders.rs`,
//! and a new term forgets everything.

use std::cell::RefCell;
use std::collections::BTreeMap;

use metadata::RaftGroupId;
use raft_group::{GroupStatus, ReplicaId};

/// Limits the wait after a requested transfer that has failed to 32 rounds.
const GRANT_DOUBLINGS_MAX: u32 = 5;

/// How well the replicas of a group keep up with its commits; used to choose a leader.
struct GroupPace {
    term: u64,
    /// The commit index at the last check.
    committed: u64,
    replicas: BTreeMap<ReplicaId, Pace>,
}

/// How well one replica keeps up with the commit index.
#[derive(Default)]
struct Pace {
    /// Consecutive checks at which the replica had not reached the previous check's commit index.
    rounds_lagging: u32,
    /// The requested transfers to the replica in this term, none of which has completed.
    grants: u32,
    rounds_until_grant: u32,
}

impl Pace {
    /// Counts a requested transfer, unless the previous one is too recent.
    fn take_grant(&mut self) -> bool {
        if self.rounds_until_grant > 0 {
            return false;
        }
        self.grants += 1;
        self.rounds_until_grant = 1 << self.grants.min(GRANT_DOUBLINGS_MAX);
        true
    }
}

/// The followers of each group that this shard leads.
#[derive(Default)]
pub(crate) struct FollowerPaces(RefCell<BTreeMap<RaftGroupId, GroupPace>>);

impl FollowerPaces {
    /// Counts one round for each replica that lacks what was committed at the previous one.
    pub fn count_round(&self, status: &GroupStatus) {
        let mut seen = self.0.borrow_mut();
        let (term, committed) = (status.term.0, status.committed.0);
        let new = || GroupPace { term, committed, replicas: BTreeMap::new() };
        let of_group = seen.entry(status.raft_group).or_insert_with(new);
        if of_group.term != term {
            *of_group = new();
        }
        let before = std::mem::replace(&mut of_group.committed, committed);
        for (replica, matched) in &status.matched {
            let pace = of_group.replicas.entry(*replica).or_default();
            pace.rounds_lagging = if matched.0 >= before { 0 } else { pace.rounds_lagging + 1 };
            pace.rounds_until_grant = pace.rounds_until_grant.saturating_sub(1);
        }
    }

    /// For how many rounds a replica has lacked the previous round's committed entries, in a group
    /// that this shard leads.
    pub fn rounds_lagging(&self, group: RaftGroupId, term: u64, replica: ReplicaId) -> u32 {
        let seen = self.0.borrow();
        let seen = seen.get(&group).filter(|seen| seen.term == term);
        seen.and_then(|seen| seen.replicas.get(&replica)).map_or(0, |pace| pace.rounds_lagging)
    }

    /// Counts a requested transfer to a replica. Returns false if the previous one is too recent.
    pub fn take_grant(&self, group: RaftGroupId, term: u64, replica: ReplicaId) -> bool {
        let mut seen = self.0.borrow_mut();
        let seen = seen.get_mut(&group).filter(|seen| seen.term == term);
        seen.and_then(|seen| seen.replicas.get_mut(&replica)).is_none_or(Pace::take_grant)
    }
}

#[cfg(test)]
mod tests {
    use super::Pace;

    #[test]
    fn the_wait_between_requested_transfers_doubles_up_to_a_limit() {
        let mut pace = Pace::default();
        let waits = [(); 6].map(|()| {
            assert!(pace.take_grant() && !pace.take_grant());
            std::mem::take(&mut pace.rounds_until_grant)
        });
        assert_eq!(waits, [2, 4, 8, 16, 32, 32]);
    }
}
