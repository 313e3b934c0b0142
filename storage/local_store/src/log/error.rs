//! Errors from operations on a partition log.

use std::io;
use std::path::{Path, PathBuf};

use record::BatchError;

use super::file_names;

/// The errno that Linux returns for an unreadable sector.
const EIO: i32 = 5;

/// Errors of a partition log.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LogError {
    /// The offset is before the log start offset or after the log end offset.
    #[error("offset {offset} is not in {log_start_offset}..={end_offset}")]
    OutOfRange { offset: i64, log_start_offset: i64, end_offset: i64 },

    /// The caller passed batches out of order.
    #[error("batch at offset {found} does not follow {expected}")]
    Gap { expected: i64, found: i64 },

    /// The caller passed bytes that are not a batch.
    #[error("batch expected at offset {offset}: {source}")]
    BadBatch { offset: i64, source: BatchError },

    /// A batch does not fit the format's limits (2 GiB per segment).
    #[error("a batch of {bytes} bytes does not fit a segment")]
    BatchTooLarge { bytes: usize },

    /// A valid batch cannot be rewritten.
    #[error("segment {base_offset} cannot be compacted: {source}")]
    NotCompactible { base_offset: i64, source: BatchError },

    /// A segment file holds invalid data, or the disk cannot read it.
    #[error("segment {file} is corrupt at {position}: {reason}")]
    Corrupt { file: PathBuf, position: u64, reason: String },

    /// A file is shorter than the checkpoint records.
    #[error("{file} has {found} bytes, but the checkpoint records {expected}")]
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

    /// A file operation failed. Writes may be retried, since a full disk can recover.
    #[error("{operation} {file}: {message}")]
    Io { operation: &'static str, file: PathBuf, kind: io::ErrorKind, message: String },
}

impl LogError {
    /// Wraps an I/O error with the operation and the file.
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

    /// Wraps a read error. An unreadable sector counts as corruption: the data around it is still
    /// readable, and a log that waited for it would block all other logs of its shard.
    pub(crate) fn read(file: &Path, position: u64) -> impl FnOnce(io::Error) -> LogError {
        move |error| match is_unreadable_sector(&error) {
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

    /// Whether the log was taken offline or deleted, or its directory belongs to another topic.
    pub fn is_closed(&self) -> bool {
        matches!(self, LogError::Deleted { .. } | LogError::Offline { .. })
    }

    /// Whether data written since the previous sync may be lost.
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

    /// Whether the active segment must be rolled, and cannot be until its extents are appended.
    pub fn is_deferred_roll(&self) -> bool {
        matches!(self, LogError::Io { operation: "roll", kind: io::ErrorKind::WouldBlock, .. })
    }

    /// Whether a file is corrupt or truncated.
    pub(crate) fn is_corruption(&self) -> bool {
        matches!(self, LogError::Corrupt { .. } | LogError::Truncated { .. })
    }

    /// The base offset of the corrupt or truncated segment, if this is such an error.
    pub fn corrupt_segment(&self) -> Option<i64> {
        let (LogError::Corrupt { file, .. } | LogError::Truncated { file, .. }) = self else {
            return None;
        };
        file_names::parse(file.file_name()?.to_str()?).map(|(base_offset, _)| base_offset)
    }

    /// Whether a file was not found.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, LogError::Io { kind: io::ErrorKind::NotFound, .. })
    }
}

pub(crate) fn is_unreadable_sector(error: &io::Error) -> bool {
    // The simulated disk reports no errno.
    error.raw_os_error() == Some(EIO) || error.kind() == io::ErrorKind::Other
}
