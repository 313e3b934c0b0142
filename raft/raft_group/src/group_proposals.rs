//! Proposals on a leader: the open window, standalone entries and membership changes.
//!
//! An entry is sealed with its predicted term and index and then appended to `raft`, which must
//! assign exactly those. Every other append therefore closes the open window first.

use local_store::wal::{FrameBuilder, SealedFrame, WalError};
use raft::eraftpb::{Message, MessageType};

use crate::apply::{Accepted, Outbox};
use crate::conf_change::ConfChange;
use crate::frame_kind::FrameKind;
use crate::group::Group;
use crate::group_log::raft_entry;
use crate::window::{Durability, Window, WindowTicket};
use crate::{EntryKind, FrameLog, ProposeError, RaftIndex};

impl Group {
    /// Opens the window if it is not open.
    pub fn open_window(
        &mut self,
        durability: Durability,
        next_sequence: &mut u64,
    ) -> Result<&mut Window, ProposeError> {
        self.check_can_propose()?;
        self.check_lag()?;

        if self.window.is_none() {
            let ticket = self.next_ticket(next_sequence);
            self.window = Some(Window::new(ticket, self.limits, self.window_capacity));
        }

        let window = self.window.as_mut().expect("just opened");
        if durability == Durability::Memory {
            window.durability = Durability::Memory;
        }
        Ok(window)
    }

    /// Proposes the window's contents, if any.
    pub fn close_window<W: FrameLog>(&mut self, wal: &W, out: &mut Outbox) -> Result<(), WalError> {
        if self.window.as_ref().is_none_or(Window::is_empty) {
            // Drop an empty window too: another entry is about to take its index.
            self.window = None;
            return Ok(());
        }

        let Some(sealed) = self.append_window(wal, out)? else {
            return Ok(());
        };
        self.raft.bcast_append();
        self.pump(wal, out, Some(sealed))
    }

    /// Appends the window's contents. An empty window is dropped too, because another entry is
    /// about to take its index.
    pub(crate) fn append_window<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Option<SealedFrame>, WalError> {
        let Some(window) = self.window.take().filter(|window| !window.is_empty()) else {
            return Ok(None);
        };

        // The next window's capacity follows a larger window at once, and smaller ones gradually.
        let decayed_capacity = self.window_capacity - self.window_capacity / 8;
        self.window_capacity = window.len().max(decayed_capacity);

        let ticket = window.ticket();
        let durability = window.durability;
        let frame = window.into_frame();
        self.append(frame, EntryKind::Inline, ticket, durability, wal, out).map(Some)
    }

    /// Proposes a standalone entry.
    pub fn propose_alone<W: FrameLog>(
        &mut self,
        kind: EntryKind,
        payload: &[u8],
        next_sequence: &mut u64,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<WindowTicket, ProposeError>, WalError> {
        if let Err(error) = self.check_can_propose() {
            return Ok(Err(error));
        }

        self.close_window(wal, out)?;
        let ticket = self.next_ticket(next_sequence);
        let frame = FrameBuilder::copy_of(payload, None);
        let sealed = self.append(frame, kind, ticket, Durability::Disk, wal, out)?;

        self.raft.bcast_append();
        self.pump(wal, out, Some(sealed))?;
        Ok(Ok(ticket))
    }

    /// Proposes a membership change.
    pub fn propose_conf_change<W: FrameLog>(
        &mut self,
        change: &ConfChange,
        next_sequence: &mut u64,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<WindowTicket, ProposeError>, WalError> {
        let checked = self.check_can_propose().and_then(|()| self.check_conf_change(change));
        if let Err(error) = checked {
            return Ok(Err(error));
        }
        self.close_window(wal, out)?;
        let ticket = self.next_ticket(next_sequence);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.replica.0;
        message.entries.push(raft_entry(EntryKind::ConfChange, change.encode().into(), None));
        if self.raft.step(message).is_err() {
            return Ok(Err(ProposeError::ChangePending(self.id)));
        }
        self.tickets.push_back(ticket);
        self.pump(wal, out, None)?;
        Ok(Ok(ticket))
    }

    pub(crate) fn next_ticket(&self, next_sequence: &mut u64) -> WindowTicket {
        *next_sequence += 1;
        WindowTicket {
            raft_group: self.id,
            term: self.term(),
            index: RaftIndex(self.raft.raft_log.last_index() + 1),
            sequence: *next_sequence,
        }
    }

    /// Seals the frame under the term and index that the entry is about to get, then appends.
    fn append<W: FrameLog>(
        &mut self,
        frame: FrameBuilder,
        kind: EntryKind,
        ticket: WindowTicket,
        durability: Durability,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<SealedFrame, WalError> {
        let tag = FrameKind::Entry(kind).tag(self.id, ticket.term, ticket.index);
        let sealed = wal.seal(frame, tag)?;

        let mut entry = raft_entry(kind, sealed.payload.clone(), Some(sealed.checksum));
        let appended = self.raft.append_entry(std::slice::from_mut(&mut entry));
        assert!(
            appended && (entry.term, entry.index) == (ticket.term.0, ticket.index.0),
            "sealed as {}/{} but appended as {}/{} in Raft group {}",
            ticket.term,
            ticket.index,
            entry.term,
            entry.index,
            self.id
        );
        self.tickets.push_back(ticket);

        if durability == Durability::Memory {
            out.unstaged.is_due = true;
            if self.membership().is_sole_voter(self.replica) {
                let payload = sealed.payload.clone();
                let position = sealed.position;
                out.unstaged.accepted.push(Accepted { ticket, payload, position });
            } else {
                self.memory.await_majority(ticket);
            }
        }
        Ok(sealed)
    }
}
