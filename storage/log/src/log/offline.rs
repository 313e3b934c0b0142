//! Taking a log offline when its files fail, checking whether they work again, and reopening it.
//!
//! An offline log rejects every write. It reopens at its last synced state, exactly as it would
//! after a crash: anything written later is truncated, and the caller appends it again. That also
//! makes a failed sync recoverable, because no page whose fate is unknown is trusted.

use std::path::Path;

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::error::LogError;
use super::file_names::{self, FileKind, PARTITION_METADATA};
use super::partition_log::Log;
use super::state::LogState;
use super::sync::Syncer;

/// The temporary file with which [`Log::probe`] tests the directory.
const PROBE_FILE: &str = "write-probe.tmp";
const WRITE: OpenOptions = OpenOptions { write: true, ..OpenOptions::READ };

/// The result of a successful [`Log::probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The directory and all segment files can be written.
    Writable,
    /// The directory does not exist; the next write creates it.
    Missing,
}

impl Log {
    /// Closes the log's files and fails every write with [`LogError::Offline`] until
    /// [`Log::reopen`].
    pub fn take_offline(&self) {
        self.inner.borrow_mut().failed = Some(LogError::Offline { dir: self.dir().to_path_buf() });
        Syncer::of(self).forget_files();
    }

    /// Whether the log is between [`Log::take_offline`] and [`Log::reopen`].
    pub fn is_offline(&self) -> bool {
        matches!(self.inner.borrow().failed, Some(LogError::Offline { .. }))
    }

    /// The newest state that is known to be durable in the log's files.
    pub fn synced_state(&self) -> LogState {
        self.inner.borrow().synced
    }

    /// The end offset in the last durable checkpoint.
    pub fn checkpointed_end(&self) -> i64 {
        self.inner.borrow().checkpointed_end
    }

    /// Takes the log offline and makes it reopen empty at `offset`. The caller must checkpoint
    /// [`Log::synced_state`] before it reopens the log, which removes the old segments.
    pub fn discard_until(&self, offset: i64) {
        self.take_offline();
        self.inner.borrow_mut().synced = LogState::new(offset, runtime::time::wall_clock_ms());
    }

    /// Reopens an offline log at [`Log::synced_state`], which a durable checkpoint must hold.
    /// Touches no file, and does nothing if the log is not offline.
    pub async fn reopen(&self) {
        let _maintenance = self.maintenance.acquire(1).await;
        let _permit = self.mutation.acquire(1).await;
        if !self.is_offline() {
            return;
        }
        let (dir, state) = (self.dir().to_path_buf(), self.synced_state());
        let old = Log::open(&self.store, dir, self.topic_id(), self.config(), state);
        self.inner.swap(&old.inner);
        Syncer::of(self).forget_files();
        {
            let (old, mut inner) = (old.inner.borrow(), self.inner.borrow_mut());
            // Reads in flight retry. An odd generation would mean a replacement in progress.
            inner.generation = (old.generation | 1) + 1;
            inner.began_dir = old.began_dir;
        }
        self.delete_before(old.log_start_offset());
    }

    /// Checks that the directory accepts a new file and that every segment file opens for writing.
    /// Costs one sync and one open per file.
    pub async fn probe(&self) -> Result<Probe, LogError> {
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
    pub async fn check_files(&self) -> Result<(), LogError> {
        let active = self.inner.borrow().state.active;
        match active.log_bytes {
            0 => open_if_present(&self.dir().join(PARTITION_METADATA), &OpenOptions::READ).await,
            _ => open_if_present(&self.path(active.base_offset, FileKind::Log), &WRITE).await,
        }
    }

    /// Checks that unsynced appends are in the file that has the active segment's name. Writes to
    /// an open descriptor still succeed after the file was removed, replaced or made read-only,
    /// and a checkpoint must not rely on them. The caller holds the lock.
    pub(super) async fn verify_active_segment(&self) -> Result<(), LogError> {
        let active = self.inner.borrow().state.active;
        if !self.inner.borrow().dirty.contains_key(&(active.base_offset, FileKind::Log)) {
            return Ok(());
        }
        let path = self.path(active.base_offset, FileKind::Log);
        let file = File::open(&path, &WRITE).await.map_err(LogError::io("open", &path))?;
        let found = file.len().await.map_err(LogError::io("stat", &path))?;
        let expected = u64::from(active.log_bytes);
        match found < expected {
            true => Err(LogError::Truncated { file: path, expected, found }),
            false => Ok(()),
        }
    }
}

async fn open_if_present(path: &Path, options: &OpenOptions) -> Result<(), LogError> {
    match File::open(path, options).await.map_err(LogError::io("open", path)) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}
