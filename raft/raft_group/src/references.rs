//! Inline entries whose payload the broker stores outside the WAL.
//!
//! The broker makes the payload durable first, and the entry's frame then holds only a *reference*
//! to it. That is a choice of each replica: in memory and on the wire the entry is like any other.
//!
//! After a restart the broker must resolve every reference, or drop the end of the log
//! (`dropped_tail.rs`). Checkpoints and origins record such a loss until the durable log is as up to
//! date again.

use bytes::Bytes;
use local_store::wal::WalError;
use raft::eraftpb::{Message, MessageType};

use crate::apply::Outbox;
use crate::group::Group;
use crate::group_log::{LogEntry, kind_of, raft_entry};
use crate::{
    EntryKind, FrameLog, ProposeError, RaftGroupId, RaftIndex, RaftShard, RecoveredGroup,
    StepError, Term, WindowTicket,
};

/// The payload of an inline entry that is durable elsewhere on this node.
#[derive(Clone, Debug)]
pub struct StoredPayload {
    pub payload: Bytes,
    /// What the WAL stores instead.
    pub reference: Vec<u8>,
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
    /// See [`RaftShard::seal_stored`].
    fn seal_stored<W: FrameLog>(
        &mut self,
        is_wanted: impl Fn(&Bytes) -> bool,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<bool, WalError> {
        let first = self.raft.raft_log.first_index().max(self.checkpointed.0 + 1);
        let mut has_sealed = false;
        for index in first..=self.last_held().1.0 {
            let stored = self.held_entry(index).filter(|it| it.is_stored && is_wanted(&it.payload));
            let Some(entry) = stored.cloned() else { continue };
            let copy = self.seal_copy(index, &entry, wal, out)?;
            // A replay still needs the reference, to reach the entries between it and the copy.
            self.replace_held(index, LogEntry { position: entry.position, ..copy });
            has_sealed = true;
        }
        Ok(has_sealed)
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

    /// Copies the wanted stored payloads that are still in memory into the WAL. After
    /// [`RaftShard::all_durable`], no restart needs their references. Returns whether there were any.
    pub fn seal_stored(&self, raft_group: RaftGroupId, is_wanted: impl Fn(&Bytes) -> bool) -> bool {
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, _, wal| {
            group.seal_stored(is_wanted, wal, out)
        })
        .unwrap_or(false)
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
        entry.is_stored = kind == EntryKind::Inline;
    }
}
