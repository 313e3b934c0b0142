//! The proofs with which a job removes records. `docs/internals/deletions.md` lists their uses.

use context::drives::DriveLease;

/// The offset before which whole segments are beyond `retention.ms` or `retention.bytes`. Only
/// [`OnlineLog::expired`](crate::OnlineLog::expired) makes one.
#[derive(Clone, Copy, Debug)]
pub struct Expired(pub(crate) i64);

/// Why the local records before an offset may be deleted.
#[derive(Clone, Copy, Debug)]
pub enum Obsolete {
    /// Retention has expired them, and there is no other replica to agree with.
    Expired(Expired),
    /// Another replica has reported this log start offset.
    DeletedByPeer(i64),
    /// A committed change of the cold log covers them.
    InColdLog(i64),
}

impl Obsolete {
    pub(crate) fn end_offset(self) -> i64 {
        match self {
            Obsolete::Expired(Expired(offset))
            | Obsolete::DeletedByPeer(offset)
            | Obsolete::InColdLog(offset) => offset,
        }
    }
}

/// Why the batches of a spill log before an offset may be deleted.
#[derive(Clone, Copy, Debug)]
pub enum SpillObsolete {
    /// The partition's log start offset has passed them.
    Deleted,
    /// Enough other replicas have checkpointed them.
    StoredByPeers(i64),
}

/// Why the segments of an offline replica may be given up, and where they restart.
pub enum Discard {
    /// They hold no batch.
    Empty { restart_at: i64 },
    /// They end before the log start offset.
    Expired { restart_at: i64 },
    /// They have missed tombstones. They become an unconfirmed stray, and restart at offset 0.
    Stale,
    /// They restart on another drive, and their old directory is left alone. Records before
    /// `restart_at` are deleted, in the cold log, or given up by an operator.
    OnAnotherDrive { restart_at: i64, drive: DriveLease },
}
