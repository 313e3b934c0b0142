//! The write-ahead log of one shard.
//!
//! One *stream* per directory, written by one task of one shard. A stream is a sequence of
//! *frames* in numbered files of fixed size that are prepared once, written in place,
//! and recycled under a later number.
//!
//! Invariants:
//! - a frame's sequence is its predecessor's plus one, and its epoch is not lower than its
//!   predecessor's;
//! - [`WalReader`] recovers every frame that [`Wal::write_queued`] reported as durable, or fails;
//!   other frames may or may not be recovered;
//! - frames covered by [`Wal::stage`] are recovered too, unless the operating system crashed;
//! - after one failed write nothing is ever written again ([`WalError::Failed`]).
//!
//! `docs/internals/formats.md` specifies the format and how a torn tail is distinguished from
//! corruption.

mod copy;
mod erasure;
mod error;
mod file_list;
mod file_pool;
mod file_sizes;
mod file_supply;
mod frame;
mod frame_builder;
mod new_file;
mod options;
mod position;
mod reader;
mod residue;
mod shrink;
mod spare_files;
mod staged_frames;
mod staging;
mod starts;
mod stream;
mod stream_identity;
mod write_queue;

pub use copy::WalCopy;
pub use error::{Found, WalError};
pub use file_list::FILE_LIST;
pub use frame::{FRAME_ALIGNMENT, FrameTag, SealedFrame};
pub use frame_builder::{FrameBuilder, PAYLOAD_BYTES_MAX, release_slab_remainders};
pub use options::WalOptions;
pub use position::{ReplayPoint, WalPosition};
pub use reader::{RecoveredFrame, WalReader};
pub use stream::Wal;
pub use write_queue::WalStats;
