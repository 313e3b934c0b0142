//! Inline entries whose payload the broker stores outside the WAL.
//!
//! The broker makes the payload durable first, and the entry's frame then holds only a *reference*
//! to it. That is a choice of each replica: in memory and on the wire the entry is like any other.
//!
//! After a restart the broker must resolve every reference. If it cannot, the replica has lost that
//! entry and the later ones, and recovers them as from a corrupt WAL tail (`lost_entries.rs`).
//! Checkpoints and origins record that until the durable log is as up to date again.
//!
//! The dropped entries stay in the WAL until a leader changes the log. If every replica has lost the
//! payload, they are the only copy of the later entries, and a restart tries the reference again.

use std::collections::VecDeque;

use bytes::Bytes;
use local_store::wal::{WalError, WalPosition};
use raft::eraftpb::{Message, MessageType};

use crate::apply::Outbox;
use crate::group::Group;
use crate::group_log::{LogEntry, kind_of, raft_entry};
use crate::{
    EntryId, EntryKind, FrameLog, ProposeError, RaftGroupId, RaftIndex, RaftShard, RecoveredGroup,
    StepError, Term, WindowTicket,
};

/// The payload of an inline entry that is durable elsewhere on this node.
#[derive(Clone, Debug)]
pub struct StoredPayload {
    pub payload: Bytes,
    /// What the WAL stores instead.
    pub reference: Vec<u8>,
}

/// The end of a recovered log that was dropped because a reference could not be resolved.
#[derive(Debug)]
pub(crate) struct DroppedTail {
    /// The last entry that was kept.
    after: EntryId,
    /// Never empty.
    entries: VecDeque<LogEntry>,
}

/// Whether a message is an append. Only appends depend on the order of their arrival.
pub fn is_append(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
}

/// The payloads of the inline entries of a message.
pub fn inline_payloads(message: &Message) -> impl Iterator<Item = &Bytes> {
    let inline = message.entries.iter().filter(|it| kind_of(it) == Some(EntryKind::Inline));
    inline.map(|entry| &entry.data)
}

/// Splits an append into appends of one entry each, with the same effect.
pub fn split_append(mut message: Message) -> Vec<Message> {
    if message.entries.len() <= 1 {
        return vec![message];
    }
    let entries = std::mem::take(&mut message.entries);
    let one = |entry: raft::eraftpb::Entry| {
        let mut part = message.clone();
        (message.index, message.log_term) = (entry.index, entry.term);
        part.entries.push(entry);
        part
    };
    entries.into_iter().map(one).collect()
}

impl Group {
    /// The first frame that holds an entry after `index`, dropped ones included.
    pub(crate) fn position_after(&self, index: RaftIndex) -> Option<WalPosition> {
        let dropped = || self.dropped.as_ref().map(|dropped| dropped.entries[0].position);
        self.raft.raft_log.store.position_after(index).or_else(dropped)
    }

    /// Seals copies of the dropped entries. The log's own copies must come directly before.
    pub(crate) fn rewrite_dropped<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        let Some(mut dropped) = self.dropped.take() else { return Ok(()) };
        for (index, entry) in (dropped.after.1.0 + 1..).zip(&mut dropped.entries) {
            *entry = self.seal_copy(index, entry, wal, out)?;
        }
        self.dropped = Some(dropped);
        Ok(())
    }

    /// Gives up the dropped entries once the log has changed, and their record once it is durable.
    pub(crate) fn note_references_restored(&mut self) {
        let log = &self.raft.raft_log;
        let id_of = |index| Some((log.store.term_at(index)?, RaftIndex(index)));
        self.dropped.take_if(|dropped| Some(dropped.after) != id_of(log.last_index()));
        self.lost_references.take_if(|lost| Some(*lost) <= id_of(log.persisted));
    }

    fn propose_stored<W: FrameLog>(
        &mut self,
        stored: StoredPayload,
        checksum: u32,
        next_sequence: &mut u64,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<WindowTicket, ProposeError>, WalError> {
        if let Err(error) = self.check_can_propose() {
            return Ok(Err(error));
        }
        self.close_window(wal, out)?;
        let ticket = self.next_ticket(next_sequence);
        let mut entry = raft_entry(EntryKind::Inline, stored.payload, Some(checksum));
        let appended = self.raft.append_entry(std::slice::from_mut(&mut entry));
        assert!(appended && entry.index == ticket.index.0, "{ticket:?} became {}", entry.index);
        self.tickets.push_back(ticket);
        self.reference = Some((entry.index, stored.reference));
        self.raft.bcast_append();
        self.pump(wal, out, None)?;
        Ok(Ok(ticket))
    }
}

impl<W: FrameLog> RaftShard<W> {
    /// Proposes an inline entry after the contents of the open window. `checksum` is the CRC-32C of
    /// its payload. The payload is durable already, so back-pressure must be applied before, with
    /// [`RaftShard::open_window`].
    pub fn propose_stored(
        &self,
        raft_group: RaftGroupId,
        stored: StoredPayload,
        checksum: u32,
    ) -> Result<WindowTicket, ProposeError> {
        let mut state = self.state.borrow_mut();
        let (bytes, bytes_max) = (stored.payload.len(), state.options.entry_bytes_max);
        if bytes > bytes_max {
            return Err(ProposeError::TooLarge { bytes, bytes_max });
        }
        self.step_group(&mut state, raft_group, |group, out, next_sequence, wal| {
            group.propose_stored(stored, checksum, next_sequence, wal, out)
        })
        .unwrap_or_else(|error| Err(error.into()))
    }

    /// Like [`RaftShard::step`], for an append of one inline entry whose payload is `stored`.
    pub fn step_stored(
        &self,
        raft_group: RaftGroupId,
        mut message: Message,
        stored: StoredPayload,
    ) -> Result<(), StepError> {
        let [entry] = message.entries.as_mut_slice() else {
            panic!("a stored payload is one entry's")
        };
        assert_eq!(entry.data.len(), stored.payload.len(), "the payload of another entry");
        let reference = (entry.index, stored.reference);
        entry.data = stored.payload;
        if self.stopping.get() {
            return self.step(raft_group, message);
        }
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, _, wal| {
            group.reference = Some(reference);
            let stepped = group.step(message, wal, out);
            group.reference = None;
            stepped
        })
        .unwrap_or_else(|error| Err(error.into()))
    }

    /// Whether an append is from the current leader and continues this replica's log at its end.
    pub fn is_next_append(&self, raft_group: RaftGroupId, append: &Message) -> bool {
        self.state.borrow().group(raft_group).is_some_and(|group| {
            let log = &group.raft.raft_log;
            (group.raft.term, group.raft.leader_id) == (append.term, append.from)
                && (log.last_index(), log.last_term()) == (append.index, append.log_term)
        })
    }

    /// Commits the entries before an append that is held back, up to `commit`, which the same
    /// leader has sent with it or after it.
    pub fn commit_before(&self, raft_group: RaftGroupId, append: &Message, commit: RaftIndex) {
        let committed = self.state.borrow().group(raft_group).map(|it| it.raft.raft_log.committed);
        if committed.is_some_and(|committed| committed < commit.0.min(append.index)) {
            let (entries, context) = Default::default();
            let notice = Message { entries, context, commit: commit.0, ..append.clone() };
            // The append itself meets the same error.
            let _ = self.step(raft_group, notice);
        }
    }
}

impl RecoveredGroup {
    /// The unresolved references, with the index and the term of their entries.
    pub fn references(&self) -> impl Iterator<Item = (RaftIndex, Term, &Bytes)> {
        let entries = (self.start.index.0 + 1..).zip(&self.entries);
        let references = entries.filter(|(_, entry)| entry.is_reference);
        references.map(|(index, entry)| (RaftIndex(index), Term(entry.term), &entry.payload))
    }

    /// Sets the contents of the entry at `index`, which was stored as a reference.
    pub fn resolve(&mut self, index: RaftIndex, kind: EntryKind, payload: Bytes) {
        let entry = &mut self.entries[(index.0 - self.start.index.0 - 1) as usize];
        (entry.kind, entry.payload, entry.is_reference) = (kind, payload, false);
    }

    /// Drops the entries from `index` on. The replica may have acknowledged them, so it will elect
    /// no leader that lacks them.
    pub fn lose_entries_from(&mut self, index: RaftIndex) {
        self.lost = self.lost.max(Some(self.last()));
        let entries = self.entries.split_off((index.0 - self.start.index.0 - 1) as usize);
        assert!(!entries.is_empty(), "no entry {index} in Raft group {}", self.raft_group);
        self.dropped = Some(DroppedTail { after: self.last(), entries });
    }
}
