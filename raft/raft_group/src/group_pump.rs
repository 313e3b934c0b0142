//! Runs after every event of a group: seals unstable entries, delivers committed ones and sends
//! messages.
//!
//! It enforces the rules of `raft::RawNode`, and one more:
//! - The hard state is sealed before the entries, so a torn write never leaves an entry whose term
//!   the replica does not know.
//! - A leader sends in parallel with its own write, but only once the hard state of its term is
//!   durable. A sole voter with learners becomes leader before that; if it sent entries and then
//!   crashed, it could lead the same term again with different entries.
//! - Other replicas send a message only once the frames sealed before it are durable. Heartbeat
//!   responses promise nothing and do not wait; otherwise a leader whose followers have slow disks
//!   would consider them dead and step down.
//! - A membership change takes effect only when a hard state whose commit index covers it is
//!   durable, so a restarted replica knows every membership it acted under before it campaigns.

use std::mem;

use local_store::wal::{SealedFrame, WalError, WalPosition};
use raft::eraftpb::{Message, MessageType};
use runtime::Mutant;

use crate::apply::{Committed, Event, Leadership, MembershipChange, Outbox};
use crate::conf_change::ConfChange;
use crate::frame_kind::FrameKind;
use crate::group::Group;
use crate::group_log::{LogEntry, checksum_of, kind_of};
use crate::group_state::{HardState, Membership};
use crate::unwritten::{Unwritten, seal_rewrite};
use crate::{EntryKind, FrameLog, RaftIndex, ReplicaId, Term};

/// A group keeps the memory for this many outgoing messages.
const MESSAGES_KEPT: usize = 4;

impl Group {
    /// Brings everything outside of `raft` up to date with it. `sealed` is the frame of the one
    /// unstable entry, if the caller has sealed it.
    pub(crate) fn pump<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
        sealed: Option<SealedFrame>,
    ) -> Result<(), WalError> {
        self.note_leadership(out);
        self.advance_confirmation(out);
        self.seal_unstable(wal, out, sealed)?;
        self.send(out);

        loop {
            let sealed = self.deliver(wal, out)?;
            // Delivering may append (to leave a joint configuration) or request a hard state.
            if !self.has_unstable() {
                break;
            }
            self.seal_unstable(wal, out, sealed)?;
            self.send(out);
        }

        // After a membership change, the replicas that responded may form a majority.
        self.advance_confirmation(out);
        self.note_leadership(out);
        self.note_lost_entries_restored();
        self.note_references_restored();
        self.report_replica_acks(out);
        self.update_lag();
        self.pin_election_timeout();
        #[cfg(simulation)]
        self.show_commit_index();

        self.debug_assert_indexes_in_order();
        Ok(())
    }

    /// Checks `log start <= delivered <= committed <= last index`.
    fn debug_assert_indexes_in_order(&self) {
        let log = &self.raft.raft_log;
        debug_assert!(
            log.store.start_index() <= self.delivered
                && (self.delivered <= log.committed || Mutant::FollowerAppliesTooMuch.is_on())
                && log.committed <= log.last_index(),
            "indexes of Raft group {} are out of order: log start {}, delivered {}, committed {}, \
             last index {}",
            self.id,
            log.store.start_index(),
            self.delivered,
            log.committed,
            log.last_index()
        );
    }

    /// The WAL is durable before `durable_end`.
    pub(crate) fn written<W: FrameLog>(
        &mut self,
        durable_end: WalPosition,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        while self.unwritten.front().is_some_and(|first| first.position < durable_end) {
            let Some(first) = self.unwritten.pop_front() else {
                break;
            };
            out.queued_bytes -= first.bytes;
            out.queued_frames -= first.frames;

            if let Some(hard_state) = first.hard_state {
                self.durable = hard_state;
            }
            if let Some((index, term)) = first.last_entry {
                self.raft.on_persist_entries(index, term);
                if Mutant::CommittedWithoutMajority.is_on() && self.is_leader() {
                    self.raft.raft_log.commit_to(index);
                }
            }

            out.messages.extend(first.messages.into_iter().map(|message| (self.id, message)));
        }

        if self.origin.is_some_and(|origin| origin < durable_end) {
            self.origin = None;
        }
        if self.rewriting.as_ref().is_some_and(|rewriting| rewriting.last < durable_end) {
            self.rewriting = None;
        }
        if self.installing.as_ref().is_some_and(|it| it.origin < durable_end) {
            self.installing = None;
        }

        self.pump(wal, out, None)
    }

    /// The hard state that is safe to seal now. Its frame precedes the unstable entries, so its
    /// commit index must not cover them: after a torn write, the WAL would still have the entries
    /// that they replace.
    fn hard_state(&self) -> HardState {
        let log = &self.raft.raft_log;
        HardState {
            term: Term(self.raft.term),
            vote: Some(ReplicaId(self.raft.vote)).filter(|vote| vote.0 != 0),
            commit: RaftIndex(log.committed.min(log.unstable.offset - 1)),
        }
    }

    fn needs_hard_state(&self, now: &HardState) -> bool {
        (now.term, now.vote) != (self.framed.term, self.framed.vote)
            || self.wanted_commit > self.framed.commit.0
    }

    fn has_unstable(&self) -> bool {
        !self.raft.raft_log.unstable.entries.is_empty()
            || !self.raft.msgs.is_empty()
            || self.needs_hard_state(&self.hard_state())
    }

    fn seal_unstable<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
        mut sealed: Option<SealedFrame>,
    ) -> Result<(), WalError> {
        let mut unwritten: Option<Unwritten> = None;
        let mut add = |frame: &SealedFrame| match &mut unwritten {
            Some(unwritten) => unwritten.add(frame.position, frame.bytes),
            None => unwritten = Some(Unwritten::at(frame.position, frame.bytes)),
        };

        let now = self.hard_state();
        let hard_state = self.needs_hard_state(&now).then_some(now);
        if let Some(now) = hard_state {
            let tag = FrameKind::HardState.tag(self.id, now.term, now.commit);
            let frame = seal_rewrite(wal, tag, &now.encode(), None)?;
            add(&frame);
            self.framed = now;
        }

        let log = &mut self.raft.raft_log;
        let last_entry = log.unstable.entries.last().map(|entry| (entry.index, entry.term));
        #[cfg(simulation)]
        let appended: Vec<u64> = log.unstable.entries.iter().map(|entry| entry.index).collect();
        for entry in &log.unstable.entries {
            let kind = kind_of(entry).expect("validated on receipt");
            let tag = |as_: FrameKind| as_.tag(self.id, Term(entry.term), RaftIndex(entry.index));
            let reference = self.reference.take_if(|(index, _)| *index == entry.index);
            let frame = match (sealed.take(), &reference) {
                (Some(frame), _) => frame,
                (None, Some((_, to))) => seal_rewrite(wal, tag(FrameKind::Reference), to, None)?,
                (None, None) => {
                    seal_rewrite(wal, tag(FrameKind::Entry(kind)), &entry.data, checksum_of(entry))?
                }
            };
            add(&frame);

            let is_stored = reference.is_some();
            let (payload, checksum) = match reference {
                Some(_) => (entry.data.clone(), checksum_of(entry)),
                None => (frame.payload, Some(frame.checksum)),
            };
            let stored = LogEntry::new(entry.term, kind, payload, frame.position);
            log.store.append(entry.index, LogEntry { checksum, is_stored, ..stored });
        }

        if let Some((index, term)) = last_entry {
            assert!(
                term <= self.framed.term.0,
                "entry {index} of Raft group {} has term {term}, but the hard state has term {}",
                self.id,
                self.framed.term
            );
            log.stable_entries(index, term);
        }
        #[cfg(simulation)]
        self.show_appended(&appended);

        if let Some(unwritten) = unwritten {
            self.push_unwritten(Unwritten { hard_state, last_entry, ..unwritten }, out);
        }
        Ok(())
    }

    /// Sends messages, or attaches them to the frames that must be durable first.
    fn send(&mut self, out: &mut Outbox) {
        if self.raft.msgs.is_empty() {
            return;
        }

        let mut messages = mem::take(&mut self.raft.msgs);
        self.withhold_notices(&mut messages, out);
        self.memory.mark(&mut messages);
        self.stamp_unneeded(&mut messages);
        self.add_acknowledged_to_heartbeats(&mut messages);

        let ahead_of_write = self.is_leader() && self.durable.term == self.term();
        let is_early = |message: &Message| match message.get_msg_type() {
            MessageType::MsgHeartbeatResponse => true,
            MessageType::MsgAppendResponse => Mutant::FollowerSkipsItsDisk.is_on(),
            MessageType::MsgRequestVoteResponse => Mutant::VoteBeforeDurable.is_on(),
            _ => false,
        };
        let early = messages.extract_if(.., |message| is_early(message));
        out.messages.extend(early.map(|message| (self.id, message)));

        match self.unwritten.back_mut() {
            Some(last) if !ahead_of_write => last.messages.append(&mut messages),
            _ => out.messages.extend(messages.drain(..).map(|message| (self.id, message))),
        }

        messages.shrink_to(MESSAGES_KEPT);
        self.raft.msgs = messages;
    }

    /// Delivers committed entries, whether or not they are durable locally. Returns the open
    /// window's frame if the window had to be closed.
    fn deliver<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Option<SealedFrame>, WalError> {
        while self.delivered < self.deliverable() {
            let index = self.delivered + 1;
            let entry = self.raft.raft_log.store.entry(index).expect("committed entries exist");
            if entry.kind == EntryKind::ConfChange {
                if index > self.raft.raft_log.persisted || index > self.durable.commit.0 {
                    self.wanted_commit = index;
                    break;
                }
                let payload = entry.payload.clone();
                self.change_members(index, &payload, out);
            }

            self.delivered = index;
            self.responses.awaited.committed = self.responses.sender;
            self.push_committed(index, out);
        }

        let had_pending = self.memory.committed(self.delivered);
        if had_pending {
            self.responses.awaited.staged = self.responses.sender;
        }

        let log = &self.raft.raft_log;
        let applied = self.delivered.min(log.persisted);
        let mut sealed = None;
        if applied > log.applied {
            if *self.raft.prs().conf().auto_leave() && self.is_leader() {
                // `raft` may be about to append, and the window's contents must come first.
                sealed = self.append_window(wal, out)?;
            }

            self.raft.commit_apply(applied);
            self.raft.raft_log.store.note_applied(applied);
            if self.is_leader() && !self.raft.raft_log.unstable.entries.is_empty() {
                self.raft.bcast_append();
            }
        }
        Ok(sealed)
    }

    /// The last deliverable index. It may advance once a membership change has taken effect.
    fn deliverable(&self) -> u64 {
        let log = &self.raft.raft_log;
        if Mutant::FollowerAppliesTooMuch.is_on() && !self.is_leader() {
            return log.last_index().min(log.committed + 1);
        }
        log.committed
    }

    fn push_committed(&mut self, index: u64, out: &mut Outbox) {
        let entry = self.raft.raft_log.store.entry(index).expect("committed entries exist");
        let term = Term(entry.term);
        #[cfg(simulation)]
        self.show_committed(index, term);

        let mut ticket = None;
        while self.tickets.front().is_some_and(|first| first.index.0 <= index) {
            let first = self.tickets.pop_front();
            if first.is_some_and(|first| (first.index.0, first.term) == (index, term)) {
                ticket = first;
                break;
            }
        }

        out.events.push(Event::Committed(Committed {
            raft_group: self.id,
            term,
            index: RaftIndex(index),
            kind: entry.kind,
            payload: entry.payload.clone(),
            position: entry.position,
            ticket,
        }));

        let leads_entry_term = self.is_leader() && term == self.term();
        if leads_entry_term && self.leadership.leadership != Leadership::Ready {
            self.leadership.leadership = Leadership::Ready;
            out.events.push(Event::Leadership(self.leadership));
        }
    }

    /// Applies a membership change. Every replica finds the same changes invalid and skips them.
    fn change_members(&mut self, index: u64, payload: &[u8], out: &mut Outbox) {
        let change = ConfChange::decode(payload).expect("validated on receipt");
        match self.raft.apply_conf_change(&change.to_raft()) {
            Ok(state) => {
                let membership = Membership::from_raft(&state);
                self.memberships.push_back((index, membership.clone()));
                self.raft.raft_log.store.note_membership(membership.clone());
                if self.is_leader() && !membership.has_voter(self.replica) {
                    // It can no longer propose, and no other replica would campaign while it leads.
                    self.raft.become_follower(self.raft.term, raft::INVALID_ID);
                }
                out.events.push(Event::Membership(MembershipChange {
                    raft_group: self.id,
                    index: RaftIndex(index),
                    membership,
                }));
            }
            Err(error) => {
                tracing::warn!(raft_group = %self.id, index, %error, "skipping invalid membership change");
            }
        }
    }
}
