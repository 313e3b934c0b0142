//! Decides how fast a replica's election timeout runs. Each group has one clock, on its shard.
//!
//! The clock counts ticks and does no I/O; `group_election.rs` applies its decisions to `raft`.
//! The configured timeout holds unless one of four rules applies:
//!
//! | rule | when | effect |
//! |---|---|---|
//! | suspicion | the connection to the leader breaks | the voters campaign at once, in sequence |
//! | stall | a peer's silence outlasts the configured timeout | the default timeout, for 30 s |
//! | leaderless | no leader for four configured timeouts | the default timeout |
//! | backoff | terms keep passing without a leader | up to four default timeouts |
//!
//! A lost TCP segment can block its connection for 200 ms. With a timeout of 100 ms, two stalls at
//! once depose a healthy leader of three voters. Single stalls are far more frequent, so they serve
//! as a warning.
//!
//! An election takes two syncs and two round trips. If that is longer than the timeout, each
//! election is abandoned for the next; the last two rules end that.

use std::collections::BTreeMap;

use runtime::Mutant;

use crate::election_order::{campaign_rank, election_timeout};
use crate::{Membership, RaftGroupId, RaftOptions, ReplicaId, Term};

/// Ticks between two voters' campaigns after a suspicion: long enough for an election to complete.
const CAMPAIGN_TICKS_APART: usize = 2;
/// For how many default timeouts a stall slows the clock: 30 s.
const STALL_TIMEOUTS: usize = 60;
/// Configured timeouts without a leader after which the clock slows down: two of the longest.
const FAST_TIMEOUTS_MAX: usize = 4;
/// Each time this many terms have failed, the timeout grows by one default timeout.
const BACKOFF_TERMS_PER_STEP: usize = 4;
const BACKOFF_FACTOR_MAX: usize = 4;
/// A term that lasts this many default timeouts ends the backoff.
const BACKOFF_RESET_TIMEOUTS: usize = 4 * BACKOFF_FACTOR_MAX;

pub(crate) struct ElectionClock {
    seed: u64,
    group: RaftGroupId,
    replica: ReplicaId,
    /// The configured timeout.
    timeout_ticks: usize,
    /// The default timeout as a multiple of the configured one.
    divisor: usize,
    /// Ticks since this replica last knew a leader.
    leaderless_ticks: usize,
    /// The newest term of the backoff, and the leaderless tick at which this replica first saw it.
    backoff_term: (Term, usize),
    failed_terms: usize,
    /// The ticks that `raft` has got. Silences are measured in them, so a replica that was paused
    /// itself does not blame its peers.
    ticks: u64,
    heard_term: Term,
    /// The tick of each peer's last message in `heard_term`.
    heard_at: BTreeMap<ReplicaId, u64>,
    /// The last tick that a stall slows.
    stalled_until: u64,
}

impl ElectionClock {
    pub fn new(group: RaftGroupId, options: &RaftOptions) -> ElectionClock {
        ElectionClock {
            seed: options.election_seed,
            group,
            replica: options.replica,
            timeout_ticks: options.election_ticks,
            divisor: options.leaderless_tick_divisor,
            leaderless_ticks: 0,
            backoff_term: (Term(0), 0),
            failed_terms: 0,
            ticks: 0,
            heard_term: Term(0),
            heard_at: BTreeMap::new(),
            stalled_until: 0,
        }
    }

    /// The ticks after which this replica campaigns in `term`.
    pub fn timeout(&self, term: Term, membership: &Membership) -> usize {
        let election = (self.seed, self.group, term);
        election_timeout(election, (membership, self.replica), self.timeout_ticks)
    }

    /// The ticks after which this replica campaigns once it suspects `leader`; `None` unless it is
    /// a voter.
    pub fn timeout_after_suspicion(
        &self,
        leader: ReplicaId,
        membership: &Membership,
    ) -> Option<usize> {
        let rank = campaign_rank(self.group, (membership, self.replica), leader)?;
        Some(1 + rank * CAMPAIGN_TICKS_APART)
    }

    /// Counts a tick of the shard. Returns false if the group skips it, for lack of a leader.
    pub fn admit_tick(&mut self, term: Term, has_leader: bool) -> bool {
        let tick = if has_leader { 0 } else { self.leaderless_ticks.saturating_add(1) };
        self.leaderless_ticks = tick;
        let factor = self.backoff_factor(term, tick);
        tick <= FAST_TIMEOUTS_MAX * self.timeout_ticks || tick.is_multiple_of(self.divisor * factor)
    }

    /// The factor for the default timeout at this leaderless tick, which counts from 1; a leader
    /// ends the backoff. A term begins only after a majority has granted a pre-vote, so a group
    /// that merely lacks a majority does not back off.
    fn backoff_factor(&mut self, term: Term, tick: usize) -> usize {
        let (newest, began) = self.backoff_term;
        if tick == 0 || tick > began + BACKOFF_RESET_TIMEOUTS * self.default_ticks() {
            (self.backoff_term, self.failed_terms) = ((term, tick), 0);
        } else if term != newest {
            (self.backoff_term, self.failed_terms) = ((term, tick), self.failed_terms + 1);
        }
        BACKOFF_FACTOR_MAX.min(1 + self.failed_terms / BACKOFF_TERMS_PER_STEP)
    }

    /// Counts a tick that `raft` gets. Returns whether it advances the election timeout. A stall
    /// slows a follower's timeout and a leader's quorum check, but no election that has begun.
    pub fn advance(&mut self, has_leader: bool) -> bool {
        self.ticks += 1;
        !has_leader
            || self.ticks > self.stalled_until
            || self.ticks.is_multiple_of(self.divisor as u64)
    }

    /// Whether no leader was known for a whole timeout, as of the last tick.
    pub fn is_leaderless(&self) -> bool {
        self.leaderless_ticks >= self.timeout_ticks
    }

    /// Half the default timeout already outlasts a retransmission.
    pub fn detects_stalls(&self) -> bool {
        self.divisor > 2 && !Mutant::StallsKeepShortTimeout.is_on()
    }

    /// Records a message between the leader of `term` and a follower. It ends a stall if the
    /// silence before it lay within the term, and was shorter than the default timeout.
    pub fn note_message(
        &mut self,
        from: ReplicaId,
        term: Term,
        is_member: impl Fn(ReplicaId) -> bool,
    ) {
        if std::mem::replace(&mut self.heard_term, term) != term {
            self.heard_at.clear();
        }
        let Some(before) = self.heard_at.insert(from, self.ticks) else {
            // Dropping former members whenever the map grows bounds it by the size of the group.
            return self.heard_at.retain(|peer, _| *peer == from || is_member(*peer));
        };
        let stall = self.timeout_ticks as u64..self.default_ticks() as u64;
        if self.detects_stalls() && stall.contains(&(self.ticks - before)) {
            self.stalled_until = self.ticks + (STALL_TIMEOUTS * self.default_ticks()) as u64;
        }
    }

    /// The ticks since a peer's last message; `None` if it has sent none in `term`.
    pub fn silent_ticks(&self, peer: ReplicaId, term: Term) -> Option<u64> {
        let heard_at = self.heard_at.get(&peer).filter(|_| self.heard_term == term)?;
        Some(self.ticks - heard_at)
    }

    fn default_ticks(&self) -> usize {
        self.timeout_ticks * self.divisor
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PEER: ReplicaId = ReplicaId(2);

    fn clock(timeout_ms: u64) -> ElectionClock {
        let timeout = Duration::from_millis(timeout_ms);
        let options = RaftOptions::new(ReplicaId(1), 0).with_election_timeout(timeout);
        ElectionClock::new(RaftGroupId(7), &options)
    }

    /// How many of 4,000 ticks count after a silence that begins in term 1 and ends in `term`.
    fn counted(timeout_ms: u64, silent_ticks: u64, term: u64) -> usize {
        let mut clock = clock(timeout_ms);
        clock.note_message(PEER, Term(1), |_| true);
        assert!((0..silent_ticks).all(|_| clock.advance(true)));
        clock.note_message(PEER, Term(term), |_| true);
        (0..4_000).filter(|_| clock.advance(true)).count()
    }

    #[test]
    fn only_a_silence_between_both_timeouts_and_within_one_term_slows_the_clock() {
        let by_silence = [9, 10, 49, 50].map(|ticks| counted(100, ticks, 1));
        assert_eq!(by_silence, [4_000, 1_600, 1_600, 4_000]);
        assert_eq!([counted(100, 20, 2), counted(400, 15, 1), counted(500, 20, 1)], [4_000; 3]);
    }

    #[test]
    fn a_group_without_a_leader_falls_back_to_the_default_timeout_until_it_has_one() {
        let mut clock = clock(100);
        let mut admitted = |ticks, has_leader| {
            (0..ticks).filter(|_| clock.admit_tick(Term(1), has_leader)).count()
        };
        assert_eq!([admitted(40, false), admitted(100, false)], [40, 20]);
        assert_eq!([admitted(1, true), admitted(40, false)], [1, 40]);
    }

    #[test]
    fn only_terms_that_keep_failing_lengthen_the_timeout() {
        for end in [0, 1_000] {
            let mut clock = clock(500);
            let factors = (0..17).map(|it| clock.backoff_factor(Term(it as u64), it * 20));
            let expected = [1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 4, 4];
            assert_eq!(Vec::from_iter(factors), expected);
            assert_eq!(clock.backoff_factor(Term(16), end), 1, "a leader or a long term ends it");
        }
    }

    #[test]
    fn a_silence_is_known_only_for_members_and_within_its_term() {
        let mut clock = clock(500);
        clock.note_message(PEER, Term(1), |_| true);
        clock.advance(true);
        assert_eq!([1, 2].map(|term| clock.silent_ticks(PEER, Term(term))), [Some(1), None]);
        clock.note_message(ReplicaId(3), Term(1), |peer| peer != PEER);
        assert_eq!(clock.silent_ticks(PEER, Term(1)), None);
    }
}
