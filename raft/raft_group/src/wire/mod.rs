//! The wire format of Raft messages: a custom little-endian codec with bounds checks.
//!
//! ```text
//! batch    version u8, messages until the end
//! message  type u8, reject u8, fields u16, group u64, from u64, to u64, term u64,
//!          then each field whose bit is set: log term, index, commit, commit term, reject hint,
//!          priority (u64 each), context (length u8, bytes),
//!          snapshot (index u64, term u64, members: length u32, bytes as in the WAL),
//!          entries (count u32, each: term u64, kind u8, length u32, payload;
//!                   if the kind's high bit is set, the payload's CRC-32C u32 follows the length)
//! ```
//!
//! Entries carry no index; they follow `index` consecutively. Encoding attaches payloads without
//! copying, and decoding returns slices of the body.
//!
//! The checksum of a large payload travels with it from the leader's frame to the followers'
//! frames. Only the receiver reads the payload again, to verify the body's checksum, which the
//! sender combined from the payload checksums. This rejects both bytes that were corrupted in the
//! leader's memory and a checksum that does not match its payload.
//!
//! A decoded body takes at most about ten times its length in memory. That relies on the limits on
//! messages and entries, since tiny ones would cost more.
//!
//! Decoded messages are well formed but not trusted: [`crate::RaftShard::step`] validates them.

mod batch;
mod checksum;
mod decode;
mod format;
#[cfg(test)]
mod tests;

pub use batch::MessageBatch;
pub use decode::decode_messages;
pub use format::{BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, BATCH_MESSAGES_MAX, WireError, is_progress};
