//! What can go wrong with a partition log.

use std::io;
use std::path::{Path, PathBuf};

use record::BatchError;

use super::file_names;

/// What Linux says of a sector that cannot be read.
const EIO: i32 = 5;

/// Errors of a partition log.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// The offset is not in the log (any more, or yet).
    #[error("offset {offset} is not in {log_start_offset}..={end_offset}")]
    OutOfRange { offset: i64, log_start_offset: i64, end_offset: i64 },

    /// Batches are not given in order: a fault of the caller.
    #[error("batch at offset {found} does not follow {expected}")]
    Gap { expected: i64, found: i64 },

    /// Bytes given for appending are not a batch: a fault of the caller.
    #[error("batch expected at offset {offset}: {source}")]
    BadBatch { offset: i64, source: BatchError },

    /// A batch does not fit the format's limits (2 GiB per segment).
    #[error("a batch of {bytes} bytes does not fit a segment")]
    BatchTooLarge { bytes: usize },

    /// A segment file holds something else than batches, or the disk cannot read what it holds.
    #[error("segment {file} is corrupt at {position}: {reason}")]
    Corrupt { file: PathBuf, position: u64, reason: String },

    /// A file is shorter than what a checkpoint vouches for.
    #[error("{file} has {found} bytes, the checkpoint vouches for {expected}")]
    Truncated { file: PathBuf, expected: u64, found: u64 },

    /// A sync failed, so the content of the files is unknown beyond the previous sync.
    #[error("sync of {file} failed: {message}")]
    Failed { file: PathBuf, message: String },

    /// The log is offline ([`Log::take_offline`](super::Log::take_offline)).
    #[error("log {dir} is offline")]
    Offline { dir: PathBuf },

    /// The log was deleted.
    #[error("log {dir} is deleted")]
    Deleted { dir: PathBuf },

    /// An operation on a file failed. Writes may be tried again (a full disk heals).
    #[error("{operation} {file}: {message}")]
    Io { operation: &'static str, file: PathBuf, kind: io::ErrorKind, message: String },
}

impl LogError {
    /// Wraps an I/O error with what was attempted on which file.
    pub(crate) fn io<'a>(
        operation: &'static str,
        file: &'a Path,
    ) -> impl FnOnce(io::Error) -> LogError + 'a {
        move |error| LogError::Io {
            operation,
            file: file.to_path_buf(),
            kind: error.kind(),
            message: error.to_string(),
        }
    }

    /// Wraps the error of a read of what was written. What the disk cannot read is damage like any other: what stands
    /// beside it can be read, and a log that waited for it would hold up all others of its shard.
    pub(crate) fn read(file: &Path, position: u64) -> impl FnOnce(io::Error) -> LogError {
        // The simulated disk knows no numbers.
        let is_unreadable =
            |e: &io::Error| e.raw_os_error() == Some(EIO) || e.kind() == io::ErrorKind::Other;
        move |error| match is_unreadable(&error) {
            true => {
                LogError::Corrupt { file: file.to_path_buf(), position, reason: error.to_string() }
            }
            false => LogError::io("read", file)(error),
        }
    }

    /// Whether a file operation failed for a reason other than a full disk.
    pub fn is_file_failure(&self) -> bool {
        matches!(self, LogError::Io { .. } | LogError::Failed { .. }) && !self.is_disk_full()
    }

    /// Whether what was written since the previous sync may be lost.
    pub fn is_failed_sync(&self) -> bool {
        matches!(self, LogError::Failed { .. })
    }

    /// Whether the disk was full.
    pub fn is_disk_full(&self) -> bool {
        matches!(
            self,
            LogError::Io { kind: io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded, .. }
        )
    }

    /// Whether a file holds something else than what was written to it.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, LogError::Corrupt { .. } | LogError::Truncated { .. })
    }

    /// Base offset of the segment whose file holds something else than what was written to it, if that is the error.
    pub fn damaged_segment(&self) -> Option<i64> {
        let (LogError::Corrupt { file, .. } | LogError::Truncated { file, .. }) = self else {
            return None;
        };
        file_names::parse(file.file_name()?.to_str()?).map(|(base_offset, _)| base_offset)
    }

    /// Whether a file was not there.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, LogError::Io { kind: io::ErrorKind::NotFound, .. })
    }
}
