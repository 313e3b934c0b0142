//! Validates proposals and messages before `raft` sees them.
//!
//! `raft` panics on some invalid inputs and silently reinterprets others. Here they become errors,
//! so bytes from the network never crash a node.

use raft::eraftpb::{Entry, Message, MessageType};

use crate::conf_change::ConfChange;
use crate::group::Group;
use crate::group_log::kind_of;
use crate::group_state::{MEMBERS_MAX, MEMBERS_READ_MAX};
use crate::{EntryKind, ProposeError, ReplicaId, StepError, Term};

/// How far a message's term may exceed the current term: years of elections. A corrupt term would
/// be persisted, spread to all replicas, and leave no higher term for the next election.
pub const TERMS_AHEAD_MAX: u64 = 1 << 20;

/// Why an append is rejected that would replace entries which this replica knows to be committed.
/// Only a leader that was elected by replicas with lost entries sends one.
pub const CONTRADICTS_COMMITTED: &str = "contradicts committed entries";

impl Group {
    pub(crate) fn check_can_propose(&self) -> Result<(), ProposeError> {
        if self.removed.is_some() {
            return Err(ProposeError::UnknownGroup(self.id));
        }
        if !self.is_leader() || !self.membership().has_voter(self.replica) {
            let leader = self.leader().filter(|leader| *leader != self.replica);
            return Err(ProposeError::NotLeader { raft_group: self.id, leader });
        }
        if self.ready_term != self.term() {
            return Err(ProposeError::NotReady(self.id));
        }
        if self.raft.lead_transferee.is_some() {
            return Err(ProposeError::Transferring(self.id));
        }
        Ok(())
    }

    /// Rejects changes that `raft` would silently replace with another proposal.
    pub(crate) fn check_conf_change(&self, change: &ConfChange) -> Result<(), ProposeError> {
        let joint = !self.membership().voters_outgoing.is_empty();
        if self.raft.has_pending_conf() || joint != change.changes.is_empty() {
            return Err(ProposeError::ChangePending(self.id));
        }
        self.check_growth(change)?;
        let change = change.to_raft();
        let mut changer = raft::Changer::new(self.raft.prs());
        let possible = match change.enter_joint() {
            Some(auto_leave) => changer.enter_joint(auto_leave, &change.changes).is_ok(),
            None if change.leave_joint() => changer.leave_joint().is_ok(),
            None => changer.simple(&change.changes).is_ok(),
        };
        if possible { Ok(()) } else { Err(ProposeError::BadChange(self.id)) }
    }

    /// Enforces [`MEMBERS_MAX`]. A group that already exceeds it may still shrink or change roles.
    fn check_growth(&self, change: &ConfChange) -> Result<(), ProposeError> {
        if change.changes.len() > MEMBERS_READ_MAX {
            return Err(ProposeError::BadChange(self.id));
        }
        let mut changed = self.membership().clone();
        let count = changed.count();
        changed.follow(change);
        if changed.count() > count.max(MEMBERS_MAX) {
            let (raft_group, count_max) = (self.id, MEMBERS_MAX);
            return Err(ProposeError::TooManyMembers { raft_group, count, count_max });
        }
        Ok(())
    }

    pub(crate) fn check_message(&self, message: &Message) -> Result<(), StepError> {
        let raft_group = self.id;
        let malformed = |reason| Err(StepError::Malformed { raft_group, reason });
        if message.to != self.replica.0 {
            return malformed("addressed to another replica");
        }
        if message.from == 0 || message.from == self.replica.0 || message.term == 0 {
            return malformed("invalid sender or term");
        }
        if message.term > self.raft.term.saturating_add(TERMS_AHEAD_MAX) {
            return malformed("term is implausibly far ahead");
        }
        let response = match message.get_msg_type() {
            MessageType::MsgAppend
            | MessageType::MsgHeartbeat
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgTimeoutNow => false,
            MessageType::MsgSnapshot => match self.check_offer(message) {
                Ok(()) => false,
                Err(reason) => return malformed(reason),
            },
            MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse => true,
            _ => return malformed("local-only message type"),
        };
        // The sender may be a member that this replica has not learned of yet. Accept its requests
        // if no leader is known or if it is the leader.
        let has_other_leader = ![raft::INVALID_ID, message.from].contains(&self.raft.leader_id);
        if (response || has_other_leader) && self.raft.prs().get(message.from).is_none() {
            return Err(StepError::NotMember { raft_group, from: ReplicaId(message.from) });
        }
        self.check_against_log(message).and_then(|()| check_entries(message)).or_else(malformed)
    }

    /// Rejects messages that `raft` would panic on: acknowledgements of entries that this leader
    /// never had, and entries that conflict with committed ones.
    fn check_against_log(&self, message: &Message) -> Result<(), &'static str> {
        let log = &self.raft.raft_log;
        if message.term < self.raft.term {
            return Ok(());
        }
        // A former leader that lost its unwritten tail ignores such responses.
        if message.get_msg_type() == MessageType::MsgAppendResponse
            && self.is_leader()
            && message.term == self.raft.term
            && !message.reject
            && message.index > log.last_index()
        {
            return Err("acknowledges entries that this leader does not have");
        }
        let contradicts = |entry: &Entry| {
            entry.index > log.store.start_index()
                && entry.index <= log.committed
                && log.store.term_at(entry.index) != Some(Term(entry.term))
        };
        match message.entries.iter().any(contradicts) {
            true => Err(CONTRADICTS_COMMITTED),
            false => Ok(()),
        }
    }
}

/// Checks that the entries are contiguous from the message's previous index, and that their terms
/// neither decrease nor exceed the sender's term.
fn check_entries(message: &Message) -> Result<(), &'static str> {
    if message.get_msg_type() == MessageType::MsgAppend && message.log_term == 0 {
        // `raft` uses term 0 for a missing entry. Every log starts after an entry with a real term.
        return Err("append with previous log term 0");
    }
    if message.index == u64::MAX && message.get_msg_type() != MessageType::MsgHeartbeat
        || message.reject_hint == u64::MAX
    {
        return Err("index out of range");
    }
    let mut previous = (message.index, message.log_term);
    for entry in &message.entries {
        if entry.index != previous.0 + 1 || entry.term < previous.1 {
            return Err("entries are not contiguous or their terms decrease");
        }
        match kind_of(entry) {
            None => return Err("unknown entry kind"),
            Some(EntryKind::ConfChange) if ConfChange::decode(&entry.data).is_err() => {
                return Err("undecodable membership change");
            }
            Some(_) => previous = (entry.index, entry.term),
        }
    }
    match previous.1 > message.term {
        true => Err("entry term exceeds the sender's term"),
        false => Ok(()),
    }
}
