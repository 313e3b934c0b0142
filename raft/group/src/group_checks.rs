//! What a group refuses before `raft` sees it: proposals that cannot be, and messages that no
//! correct replica sends.
//!
//! `raft` panics on some of them, and turns others silently into something else. Here they are
//! values, so bytes from the network never end a node.

use raft::eraftpb::{Entry, Message, MessageType};

use crate::conf_change::ConfChange;
use crate::group::Group;
use crate::group_log::kind_of;
use crate::group_state::{MEMBERS_MAX, MEMBERS_READ_MAX};
use crate::{EntryKind, ProposeError, ReplicaId, StepError, Term};

/// How far the term of a message may be ahead: years of elections. A damaged one would be durable, spread to all replicas,
/// and leave no higher term for the next election.
pub const TERMS_AHEAD_MAX: u64 = 1 << 20;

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

    /// What `raft` would refuse by silently proposing something else.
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

    /// A group that has too many already may shrink, and change the roles of those it has.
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
            return malformed("meant for another replica");
        }
        if message.from == 0 || message.from == self.replica.0 || message.term == 0 {
            return malformed("without sender or term");
        }
        if message.term > self.raft.term.saturating_add(TERMS_AHEAD_MAX) {
            return malformed("of a term that no elections lead to");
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
            _ => return malformed("of a kind that replicas do not exchange"),
        };
        // A member that this replica does not know of yet is heard as soon as the old leader is silent, and from then on if it
        // leads.
        let hears_other = ![raft::INVALID_ID, message.from].contains(&self.raft.leader_id);
        if (response || hears_other) && self.raft.prs().get(message.from).is_none() {
            return Err(StepError::NotMember { raft_group, from: ReplicaId(message.from) });
        }
        self.check_claims(message).and_then(|()| check_entries(message)).or_else(malformed)
    }

    /// What `raft` would panic on: the sender claims entries that this leader never had, or contradicts committed ones.
    fn check_claims(&self, message: &Message) -> Result<(), &'static str> {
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
            true => Err("contradicts committed entries"),
            false => Ok(()),
        }
    }
}

/// Whether the entries follow one another and what they are sent behind, and belong to terms that the sender knows.
fn check_entries(message: &Message) -> Result<(), &'static str> {
    if message.get_msg_type() == MessageType::MsgAppend && message.log_term == 0 {
        // `raft` takes it for the term of whatever is not in the log. Logs begin behind an entry, too.
        return Err("entries behind none");
    }
    if message.index == u64::MAX && message.get_msg_type() != MessageType::MsgHeartbeat
        || message.reject_hint == u64::MAX
    {
        return Err("an index that no log reaches");
    }
    let mut previous = (message.index, message.log_term);
    for entry in &message.entries {
        if entry.index != previous.0 + 1 || entry.term < previous.1 {
            return Err("entries that do not follow one another");
        }
        match kind_of(entry) {
            None => return Err("an entry of no known kind"),
            Some(EntryKind::ConfChange) if ConfChange::decode(&entry.data).is_err() => {
                return Err("an unreadable change of members");
            }
            Some(_) => previous = (entry.index, entry.term),
        }
    }
    match previous.1 > message.term {
        true => Err("an entry of a later term than its sender's"),
        false => Ok(()),
    }
}
