//! What a job needs in order to remove records within a log.
//!
//! Like a [`local_store::log::Proof`], each proof is a type that cannot be constructed outside the
//! file that checks its evidence. `docs/internals/deletions.md` lists them.

/// Evidence that the local records before an offset may be deleted.
pub trait Obsolete {
    /// That offset.
    fn end_offset(&self) -> i64;
}

/// Evidence that a spill log's batches before an offset may be deleted. The partition may still
/// have those records.
pub trait SpillObsolete {
    /// That offset.
    fn end_offset(&self) -> i64;
}

/// Why the segments of an offline replica may be given up, and where they restart.
/// [`OfflineLog::discard`](crate::OfflineLog::discard) checks that deleted segments match the case.
pub enum Discard {
    /// They hold no batch.
    Empty { restart_at: i64 },
    /// They end before the log start offset.
    Expired { restart_at: i64 },
    /// They have missed tombstones. They become an unconfirmed stray, and restart at offset 0.
    Stale,
}
