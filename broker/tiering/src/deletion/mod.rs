//! Uploads the rest of a tiered or backed-up topic before it is deleted, so that a restore can undo
//! the deletion. From format version 14 on.
//!
//! Invariants:
//! - A leader reports a partition only after a metadata barrier, so no later leader appends to it.
//! - `DeleteTopic` is committed either after all uploads and a manifest with the final offsets, or
//!   together with a description of the loss, or for an operator who purges the topic.
//! - The metadata log has all that a new steward needs to continue.
//!
//! | file | job |
//! |---|---|
//! | `leader.rs` | uploads the rest of a partition, and reports its progress |
//! | `progress.rs` | decides from those reports what a deletion does next, and what it has lost |
//! | `deleter.rs` | polls the leaders, writes the manifest, and commits the deletion |

mod deleter;
mod leader;
mod progress;

pub(crate) use deleter::{Deleter, end_deletion};
pub(crate) use leader::{FinalUploader, LastUploads};
