//! The checkpoint of a WAL stream: the position to replay from, and the state that replay builds
//! on.
//!
//! One file per stream, replaced atomically, and a journal with the states of the logs. It is written after [`Log::sync`] of every log it
//! names, and before [`Wal::release_before`] of the position it names. So all data that the WAL
//! releases is in synced segments, whose sizes the checkpoint records. Startup reads these files
//! and no log directory, so startup time does not grow with the data stored.
//!
//! [`Log::sync`]: crate::log::Log::sync
//! [`Wal::release_before`]: crate::wal::Wal::release_before

mod changes;
mod encoding;
mod error;
mod journal;
pub mod kafka_files;
mod stream_checkpoint;
mod writer;

pub use changes::{ChangeList, ChangeMark, LogKey, Tracked};
pub use error::CheckpointError;
pub use stream_checkpoint::{Checkpoint, CheckpointAge, LogCheckpoint, OwnerCheckpoint};
pub use writer::CheckpointWriter;
