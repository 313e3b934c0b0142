//! The end of a recovered log, from the first reference that the broker could not resolve.
//!
//! `raft` does not see these entries, and the replica votes as if it had them (`lost_entries.rs`).
//! They stay in the WAL, where they may be the last copy. When a leader resends the lost payload, or
//! the broker supplies it, the entries up to the next lost one return to the log. A conflicting entry
//! or a snapshot ends the tail.
//!
//! Invariants:
//! - The tail directly follows the log, and its first entry is an unresolved reference.
//! - A returned entry keeps its first frame. Its payload is a copy frame, which replaces the
//!   reference in a replay and truncates nothing. No acknowledgement precedes that frame's write.

use std::collections::VecDeque;

use bytes::Bytes;
use local_store::wal::{WalError, WalPosition};
use raft::eraftpb::Message;
use runtime::Mutant;

use crate::apply::Outbox;
use crate::group::Group;
use crate::group_log::{LogEntry, kind_of};
use crate::{
    EntryId, EntryKind, FrameLog, RaftGroupId, RaftIndex, RaftShard, RecoveredGroup, Term,
    is_append,
};

/// The entries that a start has dropped.
#[derive(Debug)]
pub(crate) struct DroppedTail {
    /// The last entry of the log.
    after: EntryId,
    /// Never empty.
    entries: VecDeque<LogEntry>,
}

/// An entry of a replica's log or of its dropped tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeldEntry {
    Whole(EntryKind, Bytes),
    /// The reference to a payload that this replica has lost.
    Reference(Bytes),
}

/// What a replica knows about an entry of another replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holding {
    Held(HeldEntry),
    /// It may have had the entry: it has released that part of its log, or lost the log's end.
    Unknown,
    /// It does not have the entry, and does not vote as if it had.
    Absent,
}

impl HeldEntry {
    fn of(entry: &LogEntry) -> HeldEntry {
        match entry.is_reference {
            true => HeldEntry::Reference(entry.payload.clone()),
            false => HeldEntry::Whole(entry.kind, entry.payload.clone()),
        }
    }
}

impl DroppedTail {
    fn slot(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.after.1.0 + 1)?).ok()
    }
}

impl Group {
    /// The entry at `index` in the log or the dropped tail, unless its payload was released.
    pub(crate) fn held_entry(&self, index: u64) -> Option<&LogEntry> {
        let dropped = || self.dropped.as_ref().and_then(|it| it.entries.get(it.slot(index)?));
        self.raft.raft_log.store.whole_entry(index).or_else(dropped)
    }

    /// Replaces a [`Group::held_entry`] with its copy.
    pub(crate) fn replace_held(&mut self, index: u64, copy: LogEntry) {
        match self.dropped.as_mut().and_then(|it| Some((it.slot(index)?, it))) {
            Some((slot, dropped)) => dropped.entries[slot] = copy,
            None => self.raft.raft_log.store.replace(index, copy),
        }
    }

    /// The last entry, dropped ones included.
    pub(crate) fn last_held(&self) -> EntryId {
        let log = &self.raft.raft_log;
        let index =
            log.last_index() + self.dropped.as_ref().map_or(0, |it| it.entries.len() as u64);
        (Term(self.held_entry(index).map_or(log.last_term(), |it| it.term)), RaftIndex(index))
    }

    /// The first frame that holds an entry after `index`, dropped ones included.
    pub(crate) fn position_after(&self, index: RaftIndex) -> Option<WalPosition> {
        let dropped = || self.dropped.as_ref().map(|dropped| dropped.entries[0].position);
        self.raft.raft_log.store.position_after(index).or_else(dropped)
    }

    /// Gives up the dropped entries once the log has changed, and their record once it is durable.
    pub(crate) fn note_references_restored(&mut self) {
        let log = &self.raft.raft_log;
        let id_of = |index| Some((log.store.term_at(index)?, RaftIndex(index)));
        self.dropped.take_if(|dropped| Some(dropped.after) != id_of(log.last_index()));
        self.lost_references.take_if(|lost| Some(*lost) <= id_of(log.persisted));
    }

    /// Takes the lost payloads from an append before `raft` sees it, so that the append displaces no
    /// dropped entry that it matches.
    pub(crate) fn restore_resent<W: FrameLog>(
        &mut self,
        message: &Message,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if self.dropped.is_none() || !is_append(message) {
            return Ok(());
        }
        for entry in message.entries.iter() {
            let kind = kind_of(entry).expect("validated on receipt");
            let id = (Term(entry.term), RaftIndex(entry.index));
            self.restore(id, kind, entry.data.clone(), wal, out)?;
        }
        Ok(())
    }

    /// See [`RaftShard::restore`].
    fn restore<W: FrameLog>(
        &mut self,
        (Term(term), RaftIndex(index)): EntryId,
        kind: EntryKind,
        payload: Bytes,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<bool, WalError> {
        let lost = self.held_entry(index).filter(|it| it.is_reference && it.term == term);
        let Some(lost) = lost.cloned() else { return Ok(false) };
        let whole = LogEntry::new(term, kind, payload, lost.position);
        let copy = match Mutant::RestoredRunNotWritten.is_on() {
            true => self.seal_copy(index, &lost, wal, out).map(|_| whole)?,
            false => self.seal_copy(index, &whole, wal, out)?,
        };
        self.replace_held(index, LogEntry { position: lost.position, ..copy });
        self.return_resolved();
        Ok(true)
    }

    /// Moves the entries before the first lost one back into the log. They count as durable with the
    /// frame that was sealed last.
    fn return_resolved(&mut self) {
        let Some(mut tail) = self.dropped.take_if(|it| !it.entries[0].is_reference) else { return };
        let (log, first) = (&mut self.raft.raft_log, tail.after.1.0 + 1);
        let count = tail.entries.iter().take_while(|entry| !entry.is_reference).count();
        for (index, entry) in (first..).zip(tail.entries.drain(..count)) {
            tail.after = (Term(entry.term), RaftIndex(index));
            log.store.append(index, entry);
        }
        let (Term(last_term), RaftIndex(last)) = tail.after;
        log.unstable.offset = last + 1;
        self.unwritten.back_mut().expect("a copy was sealed").last_entry = Some((last, last_term));
        self.dropped = Some(tail).filter(|tail| !tail.entries.is_empty());
        #[cfg(simulation)]
        self.show_appended(&Vec::from_iter(first..=last));
    }

    fn holding(&self, (term, RaftIndex(index)): EntryId) -> Holding {
        match self.held_entry(index) {
            Some(entry) if entry.term == term.0 => Holding::Held(HeldEntry::of(entry)),
            None if index <= self.raft.raft_log.last_index() => Holding::Unknown,
            _ if self.lost.is_some_and(|lost| lost.reach_past(self.last_held())) => {
                Holding::Unknown
            }
            _ => Holding::Absent,
        }
    }
}

impl<W: FrameLog> RaftShard<W> {
    /// The first entry of a group's dropped tail, and its reference.
    pub fn first_dropped(&self, raft_group: RaftGroupId) -> Option<(EntryId, Bytes)> {
        let state = self.state.borrow();
        let DroppedTail { after, entries } = state.group(raft_group)?.dropped.as_ref()?;
        Some(((Term(entries[0].term), RaftIndex(after.1.0 + 1)), entries[0].payload.clone()))
    }

    /// Gives a dropped reference its contents. Returns false if `id` is no longer such an entry.
    pub fn restore(
        &self,
        raft_group: RaftGroupId,
        id: EntryId,
        kind: EntryKind,
        payload: Bytes,
    ) -> bool {
        let mut state = self.state.borrow_mut();
        self.step_group(&mut state, raft_group, |group, out, _, wal| {
            let is_restored = group.restore(id, kind, payload, wal, out)?;
            group.pump(wal, out, None).map(|()| is_restored)
        })
        .unwrap_or(false)
    }

    /// Whether this replica has an entry; `None` if the group does not run here.
    pub fn holding(&self, raft_group: RaftGroupId, id: EntryId) -> Option<Holding> {
        Some(self.state.borrow().group(raft_group)?.holding(id))
    }

    /// The last entry of a group, dropped ones included.
    pub fn last_held(&self, raft_group: RaftGroupId) -> Option<EntryId> {
        Some(self.state.borrow().group(raft_group)?.last_held())
    }

    /// The entries after `index` that are in memory, dropped ones included.
    pub fn held_after(&self, raft_group: RaftGroupId, index: RaftIndex) -> Vec<HeldEntry> {
        let state = self.state.borrow();
        let Some(group) = state.group(raft_group) else { return Vec::new() };
        let indexes = (index.0 + 1).max(group.raft.raft_log.first_index())..;
        indexes.map_while(|index| group.held_entry(index)).map(HeldEntry::of).collect()
    }
}

impl RecoveredGroup {
    /// Drops the entries from `index` on. The replica may have acknowledged them, so it will elect
    /// no leader that lacks them.
    pub fn lose_entries_from(&mut self, index: RaftIndex) {
        self.lost = self.lost.max(Some(self.last()));
        let entries = self.entries.split_off((index.0 - self.start.index.0 - 1) as usize);
        assert!(!entries.is_empty(), "no entry {index} in Raft group {}", self.raft_group);
        self.dropped = Some(DroppedTail { after: self.last(), entries });
    }
}
