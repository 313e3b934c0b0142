//! A window is a Raft group's next entry while it is still open for appends.
//!
//! Owned by the shard's [`crate::RaftShard`]; the broker borrows it for one synchronous step. Bytes
//! are copied once, into the frame that the WAL writes; sealing, proposing and delivering share
//! that memory. The broker writes offsets in place while the window is open.

use std::ops::Range;

use local_store::wal::FrameBuilder;

use crate::{RaftGroupId, RaftIndex, Term, WindowFull};

/// Payload capacity of the smallest frame: one 4 KiB unit with its header.
const FIRST_CAPACITY: usize = 3 * 1024;

/// When the broker may acknowledge the contents of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// When the entry is committed: durable on a majority.
    Disk,
    /// When the entry is staged in the page cache; it becomes durable within milliseconds.
    Memory,
}

/// Identifies a proposal. The resulting entry either has exactly this term and index or never
/// exists. `sequence` is unique within the shard until it restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WindowTicket {
    pub raft_group: RaftGroupId,
    pub term: Term,
    pub index: RaftIndex,
    pub sequence: u64,
}

/// Limits of windows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WindowLimits {
    /// The size beyond which a non-empty window accepts no more appends.
    pub window_bytes_max: usize,
    /// The maximum size of a single append to an empty window.
    pub entry_bytes_max: usize,
}

/// An open entry that collects appended bytes until the commit loop closes it.
pub struct Window {
    frame: FrameBuilder,
    ticket: WindowTicket,
    limits: WindowLimits,
    pub(crate) durability: Durability,
}

impl Window {
    pub(crate) fn new(ticket: WindowTicket, limits: WindowLimits, capacity: usize) -> Window {
        Window {
            frame: FrameBuilder::new(capacity.max(FIRST_CAPACITY)),
            ticket,
            limits,
            durability: Durability::Disk,
        }
    }

    /// The ticket that [`crate::Committed`] and [`crate::Accepted`] will carry.
    pub fn ticket(&self) -> WindowTicket {
        self.ticket
    }

    /// Bytes so far.
    pub fn len(&self) -> usize {
        self.frame.len()
    }

    /// Whether nothing was appended; an empty window never becomes an entry.
    pub fn is_empty(&self) -> bool {
        self.frame.is_empty()
    }

    /// Checks that `bytes` more fit. Call it once with the total of pieces that belong together.
    pub fn check_room(&self, bytes: usize) -> Result<(), WindowFull> {
        let WindowLimits { window_bytes_max, entry_bytes_max } = self.limits;
        if bytes > entry_bytes_max {
            return Err(WindowFull::Never { bytes, bytes_max: entry_bytes_max });
        }

        let room = window_bytes_max.saturating_sub(self.len());
        if !self.is_empty() && bytes > room {
            return Err(WindowFull::Later { bytes, room });
        }
        Ok(())
    }

    /// Appends a copy of `piece` and returns its range in the entry's payload.
    pub fn append(&mut self, piece: &[u8]) -> Result<Range<usize>, WindowFull> {
        self.check_room(piece.len())?;
        Ok(self.frame.append(piece))
    }

    /// Appends all pieces or none, and returns their combined range.
    pub fn append_all(&mut self, pieces: &[&[u8]]) -> Result<Range<usize>, WindowFull> {
        let bytes: usize = pieces.iter().map(|piece| piece.len()).sum();
        self.check_room(bytes)?;

        let start = self.len();
        for piece in pieces {
            self.frame.append(piece);
        }
        Ok(start..self.len())
    }

    /// Mutable access to appended bytes. Panics beyond [`Window::len`].
    pub fn bytes_mut(&mut self, range: Range<usize>) -> &mut [u8] {
        self.frame.bytes_mut(range)
    }

    /// See [`FrameBuilder::ends_with_verified_batch`].
    pub fn ends_with_verified_batch(&mut self, start: usize) {
        self.frame.ends_with_verified_batch(start);
    }

    /// All bytes appended so far.
    pub fn payload(&self) -> &[u8] {
        self.frame.payload()
    }

    pub(crate) fn into_frame(self) -> FrameBuilder {
        self.frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window() -> Window {
        let ticket = WindowTicket {
            raft_group: RaftGroupId(1),
            term: Term(2),
            index: RaftIndex(3),
            sequence: 1,
        };
        Window::new(ticket, WindowLimits { window_bytes_max: 10, entry_bytes_max: 20 }, 0)
    }

    #[test]
    fn a_full_window_rejects_appends_and_reports_the_remaining_room() {
        let mut window = window();
        assert_eq!(window.append(b"12345"), Ok(0..5));
        assert_eq!(
            window.append_all(&[b"123", b"456"]),
            Err(WindowFull::Later { bytes: 6, room: 5 })
        );
        assert_eq!(window.payload(), b"12345");
        assert_eq!(window.append_all(&[b"12", b"345"]), Ok(5..10));
        assert_eq!(window.append(b"1"), Err(WindowFull::Later { bytes: 1, room: 0 }));
    }

    #[test]
    fn one_large_piece_fits_alone_up_to_the_limit_of_an_entry() {
        let mut window = window();
        assert_eq!(window.append(&[0; 21]), Err(WindowFull::Never { bytes: 21, bytes_max: 20 }));
        assert_eq!(window.append(&[0; 20]), Ok(0..20));
        assert_eq!(window.append(&[0; 1]), Err(WindowFull::Later { bytes: 1, room: 0 }));
    }

    #[test]
    fn bytes_can_be_stamped_while_the_window_is_open() {
        let mut window = window();
        let range = window.append(b"offset").unwrap();
        window.bytes_mut(range.start..range.start + 3).copy_from_slice(b"OFF");
        assert_eq!(window.payload(), b"OFFset");
    }
}
