//! The types of WAL frame that this crate writes: the values of [`FrameTag::kind`].
//!
//! The numbers are stored on disk and never reused. In the rest of the tag, `owner` is the Raft
//! group, `major` the term, and `minor` the index (for a hard state, its commit index).

use local_store::wal::FrameTag;

use crate::{RaftGroupId, RaftIndex, Term};

/// The type of a log entry's payload. Opaque to this crate except for `Empty` and `ConfChange`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EntryKind {
    /// The entry that a new leader writes first. No payload.
    Empty = 1,
    /// Record batches in their wire format.
    Inline = 2,
    /// A reference to record batches that are durable elsewhere on this node.
    ExtentRef = 3,
    /// A broker command without record batches.
    Control = 4,
    /// A change of the group's members; the payload is [`crate::ConfChange`].
    ConfChange = 5,
    /// Stands for an inline entry of the same term and index, whose payload no voter can supply.
    Stub = 6,
}

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameKind {
    /// One log entry.
    Entry(EntryKind),
    /// A copy of an entry that this replica already has, rewritten later in the stream or into
    /// another stream. It never truncates the log.
    Copy(EntryKind),
    /// An inline entry whose payload is stored elsewhere; the payload of the frame says where.
    Reference,
    /// Term, vote and commit index; the payload is [`crate::HardState`].
    HardState,
    /// The group starts in this stream, because it was created, was moved here or installed a
    /// snapshot. Supersedes the group's earlier frames in this stream. The payload is
    /// [`crate::Origin`].
    Origin,
    /// The group has left this stream. No payload.
    Removed,
}

const HARD_STATE: u8 = 32;
const ORIGIN: u8 = 33;
const REMOVED: u8 = 34;
const REFERENCE: u8 = 35;
/// Added to an entry's kind to mark a copy.
const COPY: u8 = 64;

impl EntryKind {
    /// The kind with this number.
    pub fn from_byte(byte: u8) -> Option<EntryKind> {
        Some(match byte {
            1 => EntryKind::Empty,
            2 => EntryKind::Inline,
            3 => EntryKind::ExtentRef,
            4 => EntryKind::Control,
            5 => EntryKind::ConfChange,
            6 => EntryKind::Stub,
            _ => return None,
        })
    }

    /// The number as a static slice, so that the `context` of a `raft` entry needs no allocation.
    pub(crate) fn as_static(self) -> &'static [u8] {
        match self {
            EntryKind::Empty => &[1],
            EntryKind::Inline => &[2],
            EntryKind::ExtentRef => &[3],
            EntryKind::Control => &[4],
            EntryKind::ConfChange => &[5],
            EntryKind::Stub => &[6],
        }
    }
}

impl FrameKind {
    /// The number on disk.
    pub fn to_byte(self) -> u8 {
        match self {
            FrameKind::Entry(kind) => kind as u8,
            FrameKind::Copy(kind) => COPY + kind as u8,
            FrameKind::Reference => REFERENCE,
            FrameKind::HardState => HARD_STATE,
            FrameKind::Origin => ORIGIN,
            FrameKind::Removed => REMOVED,
        }
    }

    /// The kind with this number.
    pub fn from_byte(byte: u8) -> Option<FrameKind> {
        match byte {
            REFERENCE => Some(FrameKind::Reference),
            HARD_STATE => Some(FrameKind::HardState),
            ORIGIN => Some(FrameKind::Origin),
            REMOVED => Some(FrameKind::Removed),
            COPY.. => EntryKind::from_byte(byte - COPY).map(FrameKind::Copy),
            _ => EntryKind::from_byte(byte).map(FrameKind::Entry),
        }
    }

    /// Builds the frame's WAL tag.
    pub(crate) fn tag(self, raft_group: RaftGroupId, term: Term, index: RaftIndex) -> FrameTag {
        FrameTag { owner: raft_group.0, kind: self.to_byte(), major: term.0, minor: index.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_reads_back_from_its_number_and_no_other_number_is_a_kind() {
        let known = (0..=u8::MAX).filter_map(|b| FrameKind::from_byte(b).map(|k| (b, k)));
        let known: Vec<_> = known.collect();
        assert_eq!(known.len(), 16);
        for (byte, kind) in known {
            assert_eq!(kind.to_byte(), byte);
            if let FrameKind::Entry(kind) = kind {
                assert_eq!(kind.as_static(), &[byte]);
            }
        }
    }
}
