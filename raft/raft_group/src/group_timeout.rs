//! Election timeouts: how long a replica waits for a leader before it campaigns.
//!
//! Voters with equal timeouts split the vote, and independent random timeouts occasionally collide
//! several times in a row. The voters of a group therefore divide the timeout range into slots: no
//! two share a timeout within a term, so a candidate that fails in one election has no rival in the
//! next. The first slot goes to a different voter depending on term and group. This also replaces
//! `raft`'s thread-local randomness, which makes runs reproducible.
//!
//! During a membership change, replicas may disagree on the voter set, and two could pick the same
//! slot in every term. In some terms, each replica therefore picks its timeout independently.

use crate::group::Group;
use crate::{Membership, RaftGroupId, ReplicaId, Term};

/// In one of this many terms, replicas pick their timeouts independently instead of using slots.
const INDEPENDENT_TERM_INTERVAL: u64 = 4;
/// Election timeouts without a leader after which a group's clock slows down: two of the longest.
const FAST_TIMEOUTS_MAX: usize = 4;

fn hash(words: impl IntoIterator<Item = u64>) -> u64 {
    words.into_iter().fold(0x9e37_79b9_7f4a_7c15, |hash, word| {
        let hash = (hash ^ word).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash ^ hash >> 29
    })
}

/// A replica's election timeout, from `ticks` up to twice that.
fn election_timeout(
    (seed, group, term): (u64, RaftGroupId, Term),
    (membership, replica): (&Membership, ReplicaId),
    ticks: usize,
) -> usize {
    if term.0 % INDEPENDENT_TERM_INTERVAL == INDEPENDENT_TERM_INTERVAL - 1 {
        return ticks + (hash([seed, group.0, term.0, replica.0]) % ticks as u64) as usize;
    }
    let (rank, voters) = voter_rank(membership, replica);
    let first = (hash([seed, group.0, term.0]) % ticks as u64) as usize;
    ticks + (first + rank * ticks / voters.max(1)) % ticks
}

/// A replica's rank among the voters in id order, and the number of voters. Includes the outgoing
/// voters of a joint change.
fn voter_rank(membership: &Membership, replica: ReplicaId) -> (usize, usize) {
    let Membership { voters, voters_outgoing, .. } = membership;
    let outgoing = voters_outgoing.iter().filter(|voter| !voters.contains(voter));
    let voters = || voters.iter().chain(outgoing.clone());
    (voters().filter(|voter| **voter < replica).count(), voters().count())
}

/// Lengthens the election timeout while terms pass without a leader. A term begins only after a
/// majority has granted a pre-vote, so a group that merely lacks a majority does not back off.
#[derive(Default)]
pub(crate) struct Backoff {
    term: u64,
    /// The leaderless tick at which this replica first saw `term`.
    began: usize,
    failed_terms: usize,
}

impl Backoff {
    const TERMS_PER_STEP: usize = 4;
    const FACTOR_MAX: usize = 4;
    /// A term that lasts this many default timeouts ends the backoff.
    const RESET_TIMEOUTS: usize = 4 * Backoff::FACTOR_MAX;

    /// The factor for the default timeout, which is `timeout` ticks, at this leaderless tick.
    fn factor(&mut self, term: u64, tick: usize, timeout: usize) -> usize {
        if tick == 0 || tick > self.began + Backoff::RESET_TIMEOUTS * timeout {
            *self = Backoff { term, began: tick, failed_terms: 0 };
        } else if term != self.term {
            *self = Backoff { term, began: tick, failed_terms: self.failed_terms + 1 };
        }
        Backoff::FACTOR_MAX.min(1 + self.failed_terms / Backoff::TERMS_PER_STEP)
    }
}

impl Group {
    /// Whether the group lets this tick pass. An election takes two syncs and two round trips. If
    /// that is longer than the timeout, each election is abandoned for the next, for ever.
    pub(crate) fn skips_tick(&mut self) -> bool {
        let (tick, timeout) = (self.leaderless_ticks, self.raft.election_timeout());
        let divisor = self.leaderless_tick_divisor;
        let factor = self.backoff.factor(self.raft.term, tick, timeout * divisor);
        tick > FAST_TIMEOUTS_MAX * timeout && !tick.is_multiple_of(divisor * factor)
    }

    /// Overrides the random timeout that `raft` chose.
    pub(crate) fn pin_election_timeout(&mut self) {
        let election = (self.election_seed, self.id, self.term());
        let ticks = self.raft.election_timeout();
        let timeout = election_timeout(election, (self.membership(), self.replica), ticks);
        self.raft.set_randomized_election_timeout(timeout);
    }
}

#[cfg(test)]
mod tests {
    use super::{Backoff, INDEPENDENT_TERM_INTERVAL, election_timeout};
    use crate::{Membership, RaftGroupId, ReplicaId, Term};
    use std::collections::BTreeSet;

    const GROUP: RaftGroupId = RaftGroupId(7);

    fn waits(membership: &Membership, replicas: u64, term: Term) -> Vec<usize> {
        let wait = |id| election_timeout((0, GROUP, term), (membership, ReplicaId(id)), 10);
        (1..=replicas).map(wait).collect()
    }

    fn voters(replicas: impl IntoIterator<Item = u64>) -> Membership {
        Membership::of_voters(replicas.into_iter().map(ReplicaId))
    }

    fn assert_differ(membership: &Membership, replicas: u64) {
        let uses_slots =
            |term: &u64| term % INDEPENDENT_TERM_INTERVAL != INDEPENDENT_TERM_INTERVAL - 1;
        for term in (0..50).filter(uses_slots).map(Term) {
            let waits: BTreeSet<usize> = waits(membership, replicas, term).into_iter().collect();
            assert_eq!(waits.len() as u64, replicas, "{waits:?} in term {term:?}");
            assert!(waits.iter().all(|ticks| (10..20).contains(ticks)));
        }
    }

    #[test]
    fn only_terms_that_keep_failing_lengthen_the_timeout() {
        for end in [0, 1_000] {
            let mut backoff = Backoff::default();
            let factors = Vec::from_iter((0..17).map(|it| backoff.factor(it as u64, it * 20, 10)));
            assert_eq!(factors, [1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4, 4]);
            assert_eq!(backoff.factor(16, end, 10), 1, "a leader or a long term ends it");
        }
    }

    #[test]
    fn no_two_voters_share_a_timeout_in_one_term() {
        (1..=10).for_each(|replicas| assert_differ(&voters(1..=replicas), replicas));
    }

    #[test]
    fn outgoing_voters_get_distinct_timeouts_too() {
        let outgoing = voters(1..=3).voters;
        assert_differ(&Membership { voters_outgoing: outgoing, ..voters(2..=3) }, 3);
    }

    #[test]
    fn replicas_that_disagree_on_the_voter_set_do_not_always_tie() {
        let (old, new) = (voters(1..=3), voters(2..=3));
        let ties = |term: &u64| waits(&old, 1, Term(*term))[0] == waits(&new, 2, Term(*term))[1];
        assert!((0..20).filter(ties).count() < 18);
    }

    #[test]
    fn every_voter_is_first_in_some_terms_and_groups() {
        let all = voters(1..=3);
        let first = |group, term| {
            let wait = |id: &u64| {
                let election = (3, RaftGroupId(group), Term(term));
                election_timeout(election, (&all, ReplicaId(*id)), 10)
            };
            (1..=3).min_by_key(wait).expect("three voters")
        };
        let by_term: BTreeSet<u64> = (0..20).map(|term| first(3, term)).collect();
        let by_group: BTreeSet<u64> = (0..20).map(|group| first(group, 3)).collect();
        assert_eq!((by_term.len(), by_group.len()), (3, 3));
    }
}
