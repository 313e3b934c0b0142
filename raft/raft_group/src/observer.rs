//! Hooks that let the simulator check Raft invariants that clients cannot observe.
//!
//! Compiled only with `--cfg simulation`. The observer is thread-local, because a simulation runs
//! all its nodes on one thread.

use std::cell::RefCell;

use raft::eraftpb::{Message, MessageType};

use crate::group::Group;
use crate::{Membership, RaftGroupId, ReplicaId, Term};

/// Receives the events of every replica of every group, in the order in which they happen.
pub trait Observer {
    /// An entry was appended to a replica's log, or was in the log at startup. `previous` is the
    /// term of the preceding entry.
    fn appended(
        &mut self,
        at: (RaftGroupId, ReplicaId),
        entry: (u64, Term),
        previous: Option<Term>,
        payload: &[u8],
    );
    /// A replica in `current` term knows that an entry is committed.
    fn committed(&mut self, at: (RaftGroupId, ReplicaId), entry: (u64, Term), current: Term);
    /// A replica became leader.
    fn elected(&mut self, at: (RaftGroupId, ReplicaId), term: Term, with: &Elected<'_>);
    /// A replica's commit index decreased without a restart.
    fn commit_went_back(&mut self, at: (RaftGroupId, ReplicaId), from: u64, to: u64);
    /// A replica is sending its vote in a term, for itself or for another candidate.
    fn voted(&mut self, at: (RaftGroupId, ReplicaId), term: Term, candidate: ReplicaId);
    /// A replica started, with its recovered term and vote.
    fn started(&mut self, at: (RaftGroupId, ReplicaId), term: Term, vote: Option<ReplicaId>);
    /// A message was rejected as one that a correct replica never sends.
    fn rejected(&mut self, at: (RaftGroupId, ReplicaId), reason: &'static str);
    /// A replica has learned that it lacks entries up to `index`, which it had acknowledged.
    fn lost_entries(&mut self, at: (RaftGroupId, ReplicaId), index: u64) {
        let _ = (at, index);
    }
    /// A replica started with a dropped tail, which begins with this entry.
    fn dropped(&mut self, at: (RaftGroupId, ReplicaId), entry: (u64, Term)) {
        let _ = (at, entry);
    }
}

/// The state of a newly elected leader.
pub struct Elected<'a> {
    /// The log's start index and last index.
    pub log: (u64, u64),
    /// The term at an index; `None` if there is no such entry or it was truncated.
    pub term_at: &'a dyn Fn(u64) -> Option<Term>,
    /// The membership as this replica knows it.
    pub membership: &'a Membership,
}

thread_local! {
    static OBSERVER: RefCell<Option<Box<dyn Observer>>> = const { RefCell::new(None) };
}

/// Installs or removes this thread's observer.
pub fn observe(observer: Option<Box<dyn Observer>>) {
    OBSERVER.with(|slot| *slot.borrow_mut() = observer);
}

fn notify(what: impl FnOnce(&mut dyn Observer)) {
    OBSERVER.with(|slot| {
        if let Some(observer) = slot.borrow_mut().as_deref_mut() {
            what(observer);
        }
    });
}

impl Group {
    pub(crate) fn show_commit_index(&mut self) {
        let (before, now) = (self.commit_seen, self.raft.raft_log.committed);
        self.commit_seen = now;
        let at = (self.id, self.replica);
        if now < before {
            notify(|observer| observer.commit_went_back(at, before, now));
        }
    }

    pub(crate) fn show_appended(&self, indexes: &[u64]) {
        let (log, at) = (&self.raft.raft_log.store, (self.id, self.replica));
        for index in indexes {
            let Some(entry) = log.entry(*index) else { continue };
            let (id, previous) = ((*index, Term(entry.term)), log.term_at(index - 1));
            notify(|observer| observer.appended(at, id, previous, &entry.payload));
        }
    }

    pub(crate) fn show_committed(&self, index: u64, term: Term) {
        let (at, current) = ((self.id, self.replica), self.term());
        notify(|observer| observer.committed(at, (index, term), current));
    }

    pub(crate) fn show_elected(&self) {
        let log = &self.raft.raft_log.store;
        let term_at = |index| log.term_at(index);
        let with = Elected {
            log: (log.start_index(), log.last_index_known()),
            term_at: &term_at,
            membership: self.membership(),
        };
        notify(|observer| observer.elected((self.id, self.replica), self.term(), &with));
    }

    pub(crate) fn show_started(&self) {
        let (term, vote) = (self.term(), self.durable.vote);
        notify(|observer| observer.started((self.id, self.replica), term, vote));
        let log = &self.raft.raft_log.store;
        let entries: Vec<u64> = (log.start_index() + 1..=log.last_index_known()).collect();
        self.show_appended(&entries);
    }

    pub(crate) fn show_dropped(&self) {
        let next = self.raft.raft_log.store.last_index_known() + 1;
        if let Some(first) = self.held_entry(next) {
            notify(|observer| observer.dropped((self.id, self.replica), (next, Term(first.term))));
        }
    }

    pub(crate) fn show_lost_entries(&self, index: u64) {
        let at = (self.id, self.replica);
        notify(|observer| observer.lost_entries(at, index));
    }

    pub(crate) fn show_rejected(&self, reason: &'static str) {
        let at = (self.id, self.replica);
        notify(|observer| observer.rejected(at, reason));
    }
}

/// Reports an outgoing message to the observer if it carries a vote.
pub(crate) fn show_sent(group: RaftGroupId, message: &Message) {
    let (from, to) = (ReplicaId(message.from), ReplicaId(message.to));
    let candidate = match message.get_msg_type() {
        MessageType::MsgRequestVote => from,
        MessageType::MsgRequestVoteResponse if !message.reject => to,
        _ => return,
    };
    notify(|observer| observer.voted((group, from), Term(message.term), candidate));
}
