//! Erases the bytes of deleted records from the files that outlive them.
//!
//! Retention, compaction and the deletion of a topic remove whole files. That leaves two places:
//!
//! | file | place |
//! |---|---|
//! | `segments.rs` | the segment in which a trimmed log begins |
//! | `wal.rs` | the WAL's files, which are recycled |
//!
//! Both work once per period (`period.rs`), which bounds their writes. `docs/operate/erasure.md` states the
//! resulting time, and the two change together.

mod period;
mod segments;
mod wal;

pub(crate) use segments::SegmentEraser;
pub(crate) use wal::WalEraser;
