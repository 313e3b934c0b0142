//! The order in which the voters of a group campaign, as pure functions of the election clock.
//!
//! Voters with equal timeouts split the vote, and independent random timeouts occasionally collide
//! several times in a row. The voters of a group therefore divide the timeout range into slots: no
//! two share a timeout within a term, so a candidate that fails in one election has no rival in the
//! next. The first slot goes to a different voter depending on term and group. This also replaces
//! `raft`'s thread-local randomness, which makes runs reproducible.
//!
//! During a membership change, replicas may disagree on the voter set, and two could pick the same
//! slot in every term. In some terms, each replica therefore picks its timeout independently.

use crate::{Membership, RaftGroupId, ReplicaId, Term};

/// In one of this many terms, replicas pick their timeouts independently instead of using slots.
const INDEPENDENT_TERM_INTERVAL: u64 = 4;

fn hash(words: impl IntoIterator<Item = u64>) -> u64 {
    words.into_iter().fold(0x9e37_79b9_7f4a_7c15, |hash, word| {
        let hash = (hash ^ word).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        hash ^ hash >> 29
    })
}

/// A replica's election timeout, from `ticks` up to twice that.
pub(crate) fn election_timeout(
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

/// How many voters campaign before `replica` once they all suspect `leader`. The order rotates by
/// group.
pub(crate) fn campaign_rank(
    group: RaftGroupId,
    (membership, replica): (&Membership, ReplicaId),
    leader: ReplicaId,
) -> Option<usize> {
    let voters = membership.voters.iter().filter(|voter| **voter != leader);
    let mut voters: Vec<ReplicaId> = voters.copied().collect();
    voters.sort_unstable();
    let at = voters.iter().position(|voter| *voter == replica)?;
    let first = (group.0 % voters.len() as u64) as usize;
    Some((at + voters.len() - first) % voters.len())
}

#[cfg(test)]
mod tests {
    use super::{INDEPENDENT_TERM_INTERVAL, election_timeout};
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
