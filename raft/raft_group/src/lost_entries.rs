//! Recovers a follower that lost acknowledged entries: its last WAL write was corrupted, or a
//! payload that it stored elsewhere (`dropped_tail.rs`).
//!
//! ```text
//! leader     each heartbeat carries the last entry that the follower acknowledged (index and term)
//! follower   lacks it: ignores the heartbeat's commit index and sends a marked rejection
//! leader     resets the follower's progress and probes again; entries or a snapshot follow
//! ```
//!
//! The lost entries may have been committed because of this replica's acknowledgement. Until it has
//! them again, it votes as if its log still ended with them, and does not become a candidate.
//!
//! The exchange uses fields that `raft` ignores, so it is compatible with older nodes: an older
//! leader sends only its commit index, and handles the rejection like any other.

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};
use runtime::Mutant;

use crate::group::Group;
use crate::group_log::GroupLog;
use crate::{EntryId, Term};

/// Context of a rejection that withdraws earlier acknowledgements.
const LOST: &[u8] = b"lost";

/// The end of the log that a replica acknowledged and no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LostEntries {
    /// Term and index of the last entry. If the heartbeat has no entry term, the leader's term is
    /// used.
    last: (u64, u64),
    /// The leader's term. A vote in it may have been lost too.
    leader_term: u64,
}

/// How a follower's log compares with the leader's record of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Intact,
    /// An entry of an earlier term is at this index, and the heartbeat has no term to compare.
    Unverified(u64),
    Lost(LostEntries),
}

fn compare(heartbeat: &Message, log: &GroupLog, committed: u64) -> Comparison {
    let index = heartbeat.reject_hint.max(heartbeat.commit);
    if index <= committed {
        return Comparison::Intact;
    }
    let named = Some(heartbeat.log_term).filter(|term| *term > 0 && index == heartbeat.reject_hint);
    let term = named.unwrap_or(heartbeat.term);
    match log.term_at(index) {
        Some(own) if own == Term(term) => Comparison::Intact,
        Some(_) if named.is_none() => Comparison::Unverified(index),
        _ => Comparison::Lost(LostEntries { last: (term, index), leader_term: heartbeat.term }),
    }
}

impl LostEntries {
    /// The loss of a log's end that the replica has found itself. It has lost no vote.
    pub fn up_to((term, index): EntryId) -> LostEntries {
        LostEntries { last: (term.0, index.0), leader_term: 0 }
    }

    /// Whether a log that ends with this entry lacks some of the lost ones.
    pub fn reach_past(&self, (term, index): EntryId) -> bool {
        self.last > (term.0, index.0)
    }

    /// Whether `message` could elect a leader that lacks the entries.
    fn forbids(&self, message: &Message) -> bool {
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                (message.log_term, message.index) < self.last || message.term <= self.leader_term
            }
            MessageType::MsgRequestPreVoteResponse => !message.reject,
            MessageType::MsgTimeoutNow => true,
            _ => false,
        }
    }
}

impl Group {
    /// Puts the last entry that each follower acknowledged into its heartbeat.
    pub(crate) fn add_acknowledged_to_heartbeats(&self, messages: &mut [Message]) {
        for message in messages {
            if message.get_msg_type() == MessageType::MsgHeartbeat
                && let Some(progress) = self.raft.prs().get(message.to)
            {
                let term = self.raft.raft_log.store.term_at(progress.matched);
                message.reject_hint = progress.matched;
                message.log_term = term.map_or(0, |term| term.0);
            }
        }
    }

    /// Whether an election message must be ignored because this replica has lost entries.
    pub(crate) fn abstains(&self, message: &Message) -> bool {
        self.lost.is_some_and(|lost| lost.forbids(message))
    }

    /// Checks a heartbeat against the log before `raft` sees it. If the log may lack acknowledged
    /// entries, clears the commit index and returns the rejection to send.
    pub(crate) fn verify_heartbeat(&mut self, message: &mut Message) -> Option<Message> {
        if message.get_msg_type() != MessageType::MsgHeartbeat || message.term < self.raft.term {
            return None;
        }
        let log = &self.raft.raft_log;
        let index = match compare(message, &log.store, log.committed) {
            Comparison::Intact => return None,
            Comparison::Unverified(index) => index,
            Comparison::Lost(_) if Mutant::LostEntriesNotFetched.is_on() => {
                message.commit = 0;
                return None;
            }
            Comparison::Lost(lost) => {
                self.record_lost(lost);
                lost.last.1
            }
        };
        message.commit = 0;
        let log = &self.raft.raft_log;
        let hint = log.last_index().min(index - 1);
        let mut rejection = Message {
            from: self.replica.0,
            to: message.from,
            term: message.term,
            index,
            reject: true,
            reject_hint: hint,
            log_term: log.store.term_at(hint).map_or(0, |term| term.0),
            commit: log.committed,
            context: Bytes::from_static(LOST),
            ..Message::default()
        };
        rejection.set_msg_type(MessageType::MsgAppendResponse);
        Some(rejection)
    }

    fn record_lost(&mut self, lost: LostEntries) {
        if self.lost.is_none() {
            tracing::warn!(
                raft_group = %self.id,
                acknowledged = lost.last.1,
                last_index = self.raft.raft_log.last_index(),
                "replica has lost acknowledged entries (corrupt WAL tail or restored data \
                 directory); fetching them from the leader"
            );
            #[cfg(simulation)]
            self.show_lost_entries(lost.last.1);
        }
        self.lost = self.lost.max(Some(lost));
    }

    /// Ends the restriction on elections once the log is as up to date as it was.
    pub(crate) fn note_lost_entries_restored(&mut self) {
        let log = &self.raft.raft_log;
        if self.lost.take_if(|lost| (log.last_term(), log.last_index()) >= lost.last).is_some() {
            tracing::info!(raft_group = %self.id, "replica has recovered its lost entries");
        }
    }

    /// On the leader, resets a follower's progress if `message` withdraws its acknowledgements.
    /// `raft` then treats the message as the rejection of a probe.
    pub(crate) fn withdraw_acknowledgements(&mut self, message: &Message) {
        let withdraws = message.reject
            && message.get_msg_type() == MessageType::MsgAppendResponse
            && message.context[..] == *LOST
            && message.term == self.raft.term
            && message.reject_hint < message.index;
        if withdraws
            && self.is_leader()
            && let Some(progress) = self.raft.mut_prs().get_mut(message.from)
            && progress.matched >= message.index
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = message.index + 1;
            self.memory.forget(message.from);
        }
    }
}
