//! How many WAL streams a data directory has at least, so that one which is gone is not taken for one to be begun.
//!
//! A node that began it anew would have forgotten its votes and what it acknowledged, and would cut the segments of that
//! stream's partitions to nothing. The note lies beside the directory of the streams, not in it. It is written once they
//! exist, and goes before any of them does; without it nothing is checked.

use std::io::ErrorKind;
use std::path::Path;

use runtime::fs;

use super::data_dir::{DataDirError, stream_dir};

const NOTE: &str = "millrace-wal-streams";

/// Fails with [`DataDirError::StreamGone`] if a stream that was noted is absent or empty.
pub async fn check(dir: &Path) -> Result<(), DataDirError> {
    for path in (0..noted(dir).await?).map(|stream| stream_dir(dir, stream)) {
        match fs::read_dir(&path).await {
            Ok(files) if !files.is_empty() => {}
            Err(source) if source.kind() != ErrorKind::NotFound => {
                return Err(DataDirError::Io { action: "list", path, source });
            }
            _ => return Err(DataDirError::StreamGone { path }),
        }
    }
    Ok(())
}

/// Notes that the first `count` streams are durable. On a full disk that is left to the next start.
pub async fn note(dir: &Path, count: usize) -> Result<(), DataDirError> {
    if usize::from(noted(dir).await?) == count {
        return Ok(());
    }
    let path = dir.join(NOTE);
    match fs::write_atomic(&path, format!("{count}\n").as_bytes()).await {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Ok(())
        }
        written => written.map_err(|source| DataDirError::Io { action: "write", path, source }),
    }
}

/// Removes the note, durably, before streams are.
pub async fn forget(dir: &Path) -> Result<(), DataDirError> {
    let path = dir.join(NOTE);
    let removed = match fs::remove_file(&path).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => fs::sync_dir(dir).await,
    };
    removed.map_err(|source| DataDirError::Io { action: "remove", path, source })
}

async fn noted(dir: &Path) -> Result<u16, DataDirError> {
    let path = dir.join(NOTE);
    match fs::read(&path).await {
        Ok(text) => Ok(String::from_utf8_lossy(&text).trim().parse().unwrap_or(0)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(source) => Err(DataDirError::Io { action: "read", path, source }),
    }
}
