//! Retention of entries in memory: until they are in local segments and no member needs them.
//!
//! The leader knows its members' progress, and its heartbeats carry the index up to which none of
//! them needs entries. Followers retain the rest too, because one of them may be the next leader. A
//! checkpoint trims the retained entries to a limit, and members that lag further get a snapshot. A
//! wrong index from a leader therefore costs a snapshot or bounded memory, never an entry.
//!
//! Each function that frees entries takes one bounded step, and returns whether more may be left.

use raft::eraftpb::{Message, MessageType};
use runtime::Mutant;

use crate::RaftIndex;
use crate::group::Group;

impl Group {
    /// The index up to which no member needs entries. An offered snapshot does not count, because
    /// the member may be copying an older one.
    fn unneeded(&self) -> u64 {
        self.slowest(|at| at.matched)
    }

    fn slowest(&self, has: fn(&raft::Progress) -> u64) -> u64 {
        if !self.has_peers() {
            return u64::MAX;
        }
        if !self.is_leader() {
            return self.leader_unneeded;
        }
        self.raft.prs().iter().map(|(_, at)| has(at)).min().unwrap_or_default()
    }

    /// Puts [`Group::unneeded`] into heartbeats, whose `index` `raft` does not use.
    pub(crate) fn stamp_unneeded(&self, messages: &mut [Message]) {
        for heartbeat in messages.iter_mut().filter(|message| is_heartbeat(message)) {
            heartbeat.index = self.unneeded();
        }
    }

    pub(crate) fn note_unneeded(&mut self, message: &Message) {
        if is_heartbeat(message) && message.term >= self.raft.term {
            self.leader_unneeded = message.index;
        }
    }

    /// See [`crate::RaftShard::release_payloads`].
    pub(crate) fn release_payloads(&mut self, index: RaftIndex) -> bool {
        let index = self.applied_up_to(index).min(self.unneeded());
        self.raft.raft_log.store.release_payloads(index)
    }

    /// Frees payloads up to `index` that only members outside the ISR need, until the log takes at
    /// most `bytes_max`. Those members then get a snapshot.
    pub(crate) fn release_excess(&mut self, index: RaftIndex, bytes_max: usize) -> bool {
        let within = self.raft.raft_log.store.index_within(bytes_max);
        let index = match Mutant::UnflushedEntriesReleased.is_on() {
            true => self.raft.raft_log.last_index(),
            false => self.applied_up_to(index).min(within).min(self.unneeded_by_in_sync()),
        };
        self.raft.raft_log.store.release_payloads(index)
    }

    /// Drops entries up to `index`, which a durable checkpoint covers. Retains up to
    /// `peer_log_bytes_max` of those that a member may need, and all that an in-sync follower
    /// lacks.
    pub(crate) fn truncate_prefix(&mut self, index: RaftIndex, peer_log_bytes_max: usize) -> bool {
        let within = self.raft.raft_log.store.index_within(peer_log_bytes_max);
        let slowest = self.slowest(|at| at.matched.max(at.pending_snapshot));
        let index =
            self.applied_up_to(index).min(slowest.max(within)).min(self.unneeded_by_in_sync());
        self.raft.raft_log.store.truncate_prefix(index);
        let index = index.min(self.raft.raft_log.store.start_index());
        while self.memberships.get(1).is_some_and(|(at, _)| *at <= index) {
            self.memberships.pop_front();
        }
        self.raft.raft_log.store.is_truncating()
    }

    fn applied_up_to(&self, index: RaftIndex) -> u64 {
        index.0.min(self.delivered).min(self.raft.raft_log.applied)
    }
}

fn is_heartbeat(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgHeartbeat
}
