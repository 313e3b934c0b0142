//! Checks whether the files of a log can still be written.

use std::path::Path;

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::error::LogError;
use super::file_names::{self, FileKind, PARTITION_METADATA};
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::state::ActiveState;

/// The temporary file with which [`Log::probe_files`] tests the directory.
const PROBE_FILE: &str = "write-probe.tmp";
const WRITE: OpenOptions = OpenOptions { write: true, ..OpenOptions::READ };

/// The result of a successful [`Log::probe_files`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The directory and all segment files can be written.
    Writable,
    /// The directory does not exist; the next write creates it.
    Missing,
}

impl Log {
    /// Checks that the directory accepts a new file and that every segment file opens for writing.
    /// Costs one sync and one open per file.
    pub async fn probe_files(&self) -> Result<Probe, LogError> {
        let dir = self.dir();
        let entries = match fs::read_dir(&**dir).await.map_err(LogError::io("list", &dir)) {
            Err(error) if error.is_not_found() => return Ok(Probe::Missing),
            entries => entries?,
        };
        for entry in entries.iter().filter(|entry| file_names::parse(&entry.name).is_some()) {
            open_if_present(&dir.join(&entry.name), &WRITE).await?;
        }
        let path = dir.join(PROBE_FILE);
        let write = async {
            let file = File::open(&path, &OpenOptions::REPLACE).await?;
            file.write_all_at(0, Bytes::from_static(b"probe")).await?;
            file.sync_data().await
        };
        let written = write.await;
        let removed = fs::remove_file(&path).await;
        written.and(removed).map_err(LogError::io("write", &path))?;
        Ok(Probe::Writable)
    }

    /// A cheap check for logs without traffic: opens one file. Missing files are not an error
    /// here; they count as corruption when the log is used.
    pub async fn open_one_file(&self) -> Result<(), LogError> {
        let active = self.state().active;
        match active.log_bytes {
            0 => open_if_present(&self.dir().join(PARTITION_METADATA), &OpenOptions::READ).await,
            _ => open_if_present(&self.dir.file(active.base_offset, FileKind::Log), &WRITE).await,
        }
    }
}

async fn open_if_present(path: &Path, options: &OpenOptions) -> Result<(), LogError> {
    match File::open(path, options).await.map_err(LogError::io("open", path)) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// Checks that unsynced appends are in the file that has the active segment's name. Writes to
/// an open descriptor still succeed after the file was removed, replaced or made read-only,
/// and a checkpoint must not rely on them. The caller holds the lock.
pub(super) async fn verify_active_segment(
    dir: &LogDir,
    active: ActiveState,
) -> Result<(), LogError> {
    if !dir.dirty().contains(active.base_offset, FileKind::Log) {
        return Ok(());
    }
    let path = dir.file(active.base_offset, FileKind::Log);
    let file = File::open(&path, &WRITE).await.map_err(LogError::io("open", &path))?;
    let found = file.len().await.map_err(LogError::io("stat", &path))?;
    let expected = u64::from(active.log_bytes);
    match found < expected {
        true => Err(LogError::Truncated { file: path, expected, found }),
        false => Ok(()),
    }
}
