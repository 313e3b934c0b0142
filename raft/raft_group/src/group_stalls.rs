//! Falls back to the default election timeout while a shorter one mistakes stalls for failures.
//!
//! A lost TCP segment can block its connection for 200 ms. With a timeout of 100 ms, two stalls at
//! once depose a healthy leader of three voters. Single stalls are far more frequent, so they serve
//! as a warning. A broken connection still starts an election at once (`group_suspicion.rs`).

use std::collections::BTreeMap;

use raft::eraftpb::{Message, MessageType};
use runtime::Mutant;

use crate::group::Group;
use crate::{RaftOptions, ReplicaId, Term};

/// For how many default election timeouts the fallback lasts after a stall: 30 s.
const FALLBACK_TIMEOUTS: u64 = 60;

/// Detects stalls: silences of a peer that outlast the configured election timeout, but end within
/// the default one and in the same term. Time is counted in ticks.
#[derive(Default)]
pub(crate) struct Stalls {
    election_ticks: u64,
    /// The default timeout as a multiple of the configured one.
    divisor: u64,
    ticks: u64,
    term: Option<Term>,
    /// The tick of each peer's last message in `term`.
    heard_at: BTreeMap<ReplicaId, u64>,
    fallback_until: u64,
}

impl Stalls {
    pub fn new(options: &RaftOptions) -> Stalls {
        Stalls {
            election_ticks: options.election_ticks as u64,
            divisor: options.leaderless_tick_divisor as u64,
            ..Stalls::default()
        }
    }

    fn note_message(&mut self, from: ReplicaId, term: Term) {
        // Half the default timeout already outlasts a retransmission.
        if self.divisor <= 2 || Mutant::StallsKeepShortTimeout.is_on() {
            return;
        }
        if self.term.replace(term) != Some(term) {
            self.heard_at.clear();
        }
        let Some(before) = self.heard_at.insert(from, self.ticks) else { return };
        let default_ticks = self.election_ticks * self.divisor;
        if (self.election_ticks..default_ticks).contains(&(self.ticks - before)) {
            self.fallback_until = self.ticks + FALLBACK_TIMEOUTS * default_ticks;
        }
    }

    /// Returns whether the tick counts towards the election timeout.
    fn tick(&mut self) -> bool {
        self.ticks += 1;
        self.ticks > self.fallback_until || self.ticks.is_multiple_of(self.divisor)
    }
}

impl Group {
    /// Records a message of the regular traffic between this term's leader and a follower.
    pub(crate) fn detect_stall(&mut self, message: &Message) {
        let is_regular = matches!(
            message.get_msg_type(),
            MessageType::MsgAppend
                | MessageType::MsgAppendResponse
                | MessageType::MsgHeartbeat
                | MessageType::MsgHeartbeatResponse
        );
        if is_regular && message.term == self.raft.term {
            self.stalls.note_message(ReplicaId(message.from), Term(message.term));
        }
    }

    /// Advances the clock of `raft`. The fallback slows a follower's timeout and a leader's quorum
    /// check, but neither heartbeats nor an election that has begun.
    pub(crate) fn tick_raft(&mut self) {
        if !self.stalls.tick() && self.leader().is_some() {
            self.raft.election_elapsed = self.raft.election_elapsed.saturating_sub(1);
        }
        self.raft.tick();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// How many of 4,000 ticks count after a silence that begins in term 1 and ends in `term`.
    fn counted(timeout_ms: u64, silent_ticks: u64, term: u64) -> usize {
        let timeout = Duration::from_millis(timeout_ms);
        let options = RaftOptions::new(ReplicaId(1), 0).with_election_timeout(timeout);
        let mut stalls = Stalls::new(&options);
        stalls.note_message(ReplicaId(2), Term(1));
        assert!((0..silent_ticks).all(|_| stalls.tick()));
        stalls.note_message(ReplicaId(2), Term(term));
        (0..4_000).filter(|_| stalls.tick()).count()
    }

    #[test]
    fn only_a_silence_between_both_timeouts_and_within_one_term_slows_the_clock() {
        let by_silence = [9, 10, 49, 50].map(|ticks| counted(100, ticks, 1));
        assert_eq!(by_silence, [4_000, 1_600, 1_600, 4_000]);
        assert_eq!([counted(100, 20, 2), counted(400, 15, 1), counted(500, 20, 1)], [4_000; 3]);
    }
}
