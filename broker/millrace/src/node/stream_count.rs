//! Records the minimum number of WAL streams in a data directory, so that a lost stream is not
//! mistaken for a new one.
//!
//! A node that recreated a lost stream would forget its votes and acknowledgements, and would
//! truncate that stream's partitions to nothing. The count file is next to the streams' parent
//! directory, not inside it. It is written after the streams exist and removed before any of them
//! is. Without the file, nothing is checked.

use std::io::ErrorKind;
use std::path::Path;

use context::{DataDirError, stream_dir};
use runtime::fs;

pub const COUNT_FILE: &str = "millrace-wal-streams";

/// Fails with [`DataDirError::StreamMissing`] if a recorded stream is absent or empty.
pub async fn check(dir: &Path) -> Result<(), DataDirError> {
    for path in (0..stored_count(dir).await?).map(|stream| stream_dir(dir, stream)) {
        match fs::read_dir(&path).await {
            Ok(files) if !files.is_empty() => {}
            Err(source) if source.kind() != ErrorKind::NotFound => {
                return Err(DataDirError::Io { action: "list", path, source });
            }
            _ => return Err(DataDirError::StreamMissing { path }),
        }
    }
    Ok(())
}

/// Records that the first `count` streams are durable. A full disk defers this to the next start.
pub async fn store(dir: &Path, count: usize) -> Result<(), DataDirError> {
    if usize::from(stored_count(dir).await?) == count {
        return Ok(());
    }
    let path = dir.join(COUNT_FILE);
    match fs::write_atomic(&path, format!("{count}\n").as_bytes()).await {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Ok(())
        }
        written => written.map_err(|source| DataDirError::Io { action: "write", path, source }),
    }
}

/// Removes the streams that are `gone`, and records that the first `count` are durable.
pub async fn settle(dir: &Path, gone: &[u16], count: usize) -> Result<(), DataDirError> {
    if !gone.is_empty() {
        forget(dir).await?;
    }
    for stream in gone {
        context::data_dir::remove_stream(dir, *stream).await?;
    }
    store(dir, count).await
}

/// Durably removes the count file. Call this before removing streams.
async fn forget(dir: &Path) -> Result<(), DataDirError> {
    let path = dir.join(COUNT_FILE);
    let removed = match fs::remove_file(&path).await {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => fs::sync_dir(dir).await,
    };
    removed.map_err(|source| DataDirError::Io { action: "remove", path, source })
}

async fn stored_count(dir: &Path) -> Result<u16, DataDirError> {
    let path = dir.join(COUNT_FILE);
    match fs::read(&path).await {
        Ok(text) => Ok(String::from_utf8_lossy(&text).trim().parse().unwrap_or(0)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(0),
        Err(source) => Err(DataDirError::Io { action: "read", path, source }),
    }
}
