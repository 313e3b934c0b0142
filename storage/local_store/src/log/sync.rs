//! Making a log durable for a checkpoint, and closing it as Kafka does.
//!
//! Syncing has separate steps, because many logs can share one sync (`sync_together`): write
//! everything out and record what is not durable ([`Unsynced`]), sync, then clear those dirty
//! marks. Dropping the [`Unsynced`] early leaves the log dirty.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::error::LogError;
use super::file_names::{FileKind, LEADER_EPOCH_CHECKPOINT};
use super::partition_log::Log;
use super::state::LogState;

/// A log's writes that are not synced yet.
pub(super) struct Unsynced<'a> {
    log: &'a Log,
    /// The log state that these writes produce.
    state: LogState,
    /// The dirty files, each with the value of `writes` at its last write.
    files: BTreeMap<(i64, FileKind), u64>,
    /// Whether the directory's entries need a sync.
    names: bool,
    /// Leader epochs in a temporary file that is still to be renamed.
    epochs: Option<PendingEpochs>,
}

struct PendingEpochs {
    text: String,
    path: PathBuf,
}

impl Log {
    /// Makes everything appended so far durable; returns the state to put into the checkpoint.
    ///
    /// Appends may continue meanwhile; they are not part of the returned state. A log that was not
    /// written since its last sync costs nothing. After a failed sync ([`LogError::Failed`]) the
    /// log rejects writes until it is taken offline and reopened.
    pub fn sync(&self) -> LocalBoxFuture<'_, Result<LogState, LogError>> {
        Box::pin(async move {
            let unsynced = {
                let _permit = self.lock().await?;
                if !self.is_dirty() && !self.inner.borrow().dir_dirty {
                    return Ok(Unsynced::of(self).made_durable());
                }
                self.verify_active_segment().await?;
                self.flush_indexes().await?;
                self.write_epochs().await?;
                Unsynced::of(self)
            };
            for (base, kind) in unsynced.files.keys() {
                // The writer of an extent syncs the same descriptor, and only one of two concurrent
                // syncs would see an error.
                let is_active =
                    (*base, *kind) == (unsynced.state.active.base_offset, FileKind::Log);
                let _permit = if is_active { Some(self.lock().await?) } else { None };
                self.sync_file(*base, *kind).await?;
            }
            if unsynced.names {
                let dir = self.dir();
                fs::sync_dir(&**dir).await.map_err(|error| self.fail(&dir, &error))?;
            }
            Ok(unsynced.made_durable())
        })
    }

    /// The result of [`Log::sync`], if the log has not changed since the last one.
    pub fn state_if_synced(&self) -> Option<LogState> {
        let inner = self.inner.borrow();
        let is_clean = !self.is_dirty() && !inner.dir_dirty && inner.failed.is_none();
        Some(inner.synced).filter(|synced| is_clean && *synced == inner.state_to_checkpoint())
    }

    /// Whether [`Log::close`] writes files that [`Log::sync`] does not.
    pub fn needs_closing(&self) -> bool {
        self.needs_shutdown_files()
    }

    /// Closes the log for a clean shutdown. Everything is durable afterwards, and the files match
    /// what Kafka leaves (a final time index entry, a producer snapshot at the log end offset).
    /// Nothing may be appended afterwards.
    pub async fn close(&self) -> Result<LogState, LogError> {
        {
            let _permit = self.lock().await?;
            self.write_shutdown_files().await?;
        }
        let state = self.sync().await?;
        self.forget_files();
        Ok(state)
    }

    /// The first step of [`Log::sync`] or [`Log::close`] when one `syncfs` does the rest.
    pub(super) async fn write_out(&self, closes: bool) -> Result<Unsynced<'_>, LogError> {
        let _permit = self.lock().await?;
        self.verify_active_segment().await?;
        if closes {
            self.write_shutdown_files().await?;
        }
        self.flush_indexes().await?;
        let epochs = self.write_pending_epochs().await?;
        let mut unsynced = Unsynced::of(self);
        unsynced.epochs = epochs;
        Ok(unsynced)
    }

    async fn sync_file(&self, base: i64, kind: FileKind) -> Result<(), LogError> {
        let path = self.path(base, kind);
        let file = if kind == FileKind::Snapshot {
            let options = OpenOptions { write: true, ..OpenOptions::default() };
            File::open(&path, &options).await.map(Rc::new).map_err(LogError::io("open", &path))
        } else {
            self.store.files.open((self.id, base, kind), &path, false).await
        };
        match file {
            _ if Mutant::CheckpointWithoutSync.is_on() => Ok(()),
            // Retention has already deleted the file.
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error),
            Ok(file) => file.sync_data().await.map_err(|error| self.fail(&path, &error)),
        }
    }

    pub(super) fn fail(&self, path: &std::path::Path, error: &std::io::Error) -> LogError {
        let failed = LogError::Failed { file: path.to_path_buf(), message: error.to_string() };
        self.inner.borrow_mut().failed.get_or_insert(failed).clone()
    }

    async fn write_epochs(&self) -> Result<(), LogError> {
        let Some(text) = self.unsaved_epochs() else { return Ok(()) };
        let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
        fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
        self.inner.borrow_mut().epochs_dirty = false;
        Ok(())
    }

    /// Writes the leader epochs to a temporary file. They stay dirty until it is renamed.
    async fn write_pending_epochs(&self) -> Result<Option<PendingEpochs>, LogError> {
        let Some(text) = self.unsaved_epochs() else { return Ok(None) };
        let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
        let written = fs::write_temp_file(&path, text.as_bytes()).await;
        let path = written.map_err(LogError::io("write", &path))?;
        Ok(Some(PendingEpochs { text, path }))
    }

    fn unsaved_epochs(&self) -> Option<String> {
        let inner = self.inner.borrow();
        inner.epochs.as_ref().filter(|_| inner.epochs_dirty).map(|epochs| epochs.to_file())
    }

    /// Whether closing the log writes files.
    pub(super) fn needs_shutdown_files(&self) -> bool {
        let inner = self.inner.borrow();
        let active = &inner.state.active;
        let lacks_time = active.max_timestamp.timestamp > active.last_time_entry.timestamp;
        active.log_bytes > 0 && (inner.closed.is_some() || lacks_time)
    }

    /// Writes the files of a clean shutdown, unless the log is untouched. The caller holds the
    /// lock.
    async fn write_shutdown_files(&self) -> Result<(), LogError> {
        if !self.needs_shutdown_files() {
            return Ok(());
        }
        // The log may have hibernated since it was last prepared.
        self.prepare().await?;
        let state = {
            let mut inner = self.inner.borrow_mut();
            let inner = &mut *inner;
            let before = inner.state;
            inner.state.active.add_time_entry(&mut inner.pending);
            before
        };
        self.flush_indexes().await?;
        for kind in [FileKind::Log, FileKind::Index, FileKind::TimeIndex] {
            self.write(state.active.base_offset, kind, 0, Vec::new()).await?;
        }
        let now_ms = runtime::time::wall_clock_ms();
        self.write_last_snapshot(state.end_offset, now_ms).await?;
        self.remove_loose_snapshot(state.end_offset).await
    }

    /// Closes the log's file descriptors.
    pub(super) fn forget_files(&self) {
        self.store.files.close_log(self.id);
    }
}

impl<'a> Unsynced<'a> {
    /// Captures the unsynced writes of `log`. The caller holds the lock.
    fn of(log: &'a Log) -> Unsynced<'a> {
        let mut inner = log.inner.borrow_mut();
        let names = std::mem::take(&mut inner.dir_dirty);
        let state = inner.state_to_checkpoint();
        Unsynced { log, state, files: inner.dirty.clone(), names, epochs: None }
    }

    /// Renames the leader epoch file into place. Returns whether another sync is needed to make the
    /// rename durable. The content must already be durable, or a power loss could leave an empty
    /// file.
    pub async fn place_epochs(&mut self) -> Result<bool, LogError> {
        let Some(PendingEpochs { text, path }) = self.epochs.take() else { return Ok(false) };
        let _permit = self.log.lock().await?;
        let unsaved = self.log.unsaved_epochs();
        if unsaved.is_none() {
            // A concurrent sync has already written them.
            return Ok(false);
        }
        self.names = true;
        let place = self.log.dir().join(LEADER_EPOCH_CHECKPOINT);
        if unsaved.as_ref() == Some(&text) {
            fs::rename(&path, &place).await.map_err(LogError::io("rename", &path))?;
            self.log.inner.borrow_mut().epochs_dirty = false;
        } else {
            self.log.write_epochs().await?;
        }
        Ok(true)
    }

    /// Marks the captured writes as synced, and returns the state that describes them.
    pub fn made_durable(mut self) -> LogState {
        let mut inner = self.log.inner.borrow_mut();
        for (file, written) in &self.files {
            if inner.dirty.get(file) == Some(written) {
                inner.dirty.remove(file);
            }
        }
        if inner.failed.is_none() {
            inner.synced = self.state;
        }
        drop(inner);
        self.names = false;
        self.state
    }
}

impl Drop for Unsynced<'_> {
    fn drop(&mut self) {
        self.log.inner.borrow_mut().dir_dirty |= self.names;
    }
}
