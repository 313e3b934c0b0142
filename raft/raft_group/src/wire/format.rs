//! Definitions shared by the encoder and decoder: fields, message types and limits.

use raft::eraftpb::{Message, MessageType};

use crate::StateError;

/// A batch is full at this many bytes, messages or entries. The last message may exceed a limit.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
pub const BATCH_MESSAGES_MAX: usize = 1024;
pub const BATCH_ENTRIES_MAX: usize = 16 * 1024;
/// The decoder's limit on entries per batch: a full batch plus one more message.
pub(super) const ENTRIES_READ_MAX: usize = BATCH_ENTRIES_MAX + crate::options::MESSAGE_ENTRIES_MAX;

pub(super) const VERSION: u8 = 2;
/// Payloads up to this size are copied into the header buffer instead of being attached.
pub(super) const COPY_BYTES_MAX: usize = 256;
/// The size of the fields that every message has.
pub(super) const HEAD_BYTES: usize = 36;
/// The size of an entry without its payload.
pub(super) const ENTRY_HEAD_BYTES: usize = 13;

pub(super) const LOG_TERM: u16 = 1;
pub(super) const INDEX: u16 = 2;
pub(super) const COMMIT: u16 = 4;
pub(super) const COMMIT_TERM: u16 = 8;
pub(super) const REJECT_HINT: u16 = 16;
pub(super) const PRIORITY: u16 = 32;
pub(super) const CONTEXT: u16 = 64;
pub(super) const SNAPSHOT: u16 = 128;
pub(super) const ENTRIES: u16 = 256;
pub(super) const FIELDS: u16 = 511;

/// A flag in an entry's kind byte: a checksum follows the length.
pub(super) const HAS_CHECKSUM: u8 = 0x80;

/// Bytes from a peer are not a valid message batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("the batch is truncated")]
    Short,
    #[error("unsupported version {found}, expected {expected}")]
    Version { expected: u8, found: u8 },
    #[error("unknown message type {0}")]
    UnknownType(u8),
    #[error("unknown fields {0:#x}")]
    UnknownFields(u16),
    #[error("a flag is neither 0 nor 1")]
    Flag,
    #[error("unknown entry kind {0}")]
    UnknownKind(u8),
    #[error("more than {count_max} messages or entries")]
    TooMany { count_max: usize },
    #[error("entry index overflows")]
    Index,
    #[error("invalid snapshot membership: {0}")]
    Members(StateError),
    #[error("payload checksum mismatch")]
    Checksum,
}

/// Whether a message only reports a follower's progress, as opposed to leading or voting.
pub fn is_progress(message: &Message) -> bool {
    use MessageType::{MsgAppendResponse, MsgHeartbeatResponse};
    matches!(message.get_msg_type(), MsgAppendResponse | MsgHeartbeatResponse)
}

/// The message types that replicas exchange. The numbers are defined here and never reused.
pub(super) const TYPES: [(u8, MessageType); 10] = [
    (1, MessageType::MsgAppend),
    (2, MessageType::MsgAppendResponse),
    (3, MessageType::MsgHeartbeat),
    (4, MessageType::MsgHeartbeatResponse),
    (5, MessageType::MsgRequestVote),
    (6, MessageType::MsgRequestVoteResponse),
    (7, MessageType::MsgRequestPreVote),
    (8, MessageType::MsgRequestPreVoteResponse),
    (9, MessageType::MsgTimeoutNow),
    (10, MessageType::MsgSnapshot),
];

pub(super) fn type_to_byte(kind: MessageType) -> u8 {
    let known = TYPES.iter().find(|(_, known)| *known == kind);
    known.unwrap_or_else(|| panic!("{kind:?} is a local-only message type")).0
}

pub(super) fn type_from_byte(byte: u8) -> Result<MessageType, WireError> {
    let known = TYPES.iter().find(|(known, _)| *known == byte);
    known.map(|(_, kind)| *kind).ok_or(WireError::UnknownType(byte))
}
