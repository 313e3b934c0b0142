//! Making a log durable for a checkpoint, and closing it as Kafka does.
//!
//! Syncing has separate steps, because many logs can share one sync (`sync_together`): write
//! everything out and record what is not durable ([`Unsynced`]), sync, then clear those dirty
//! marks. Dropping the [`Unsynced`] early leaves the log dirty.
//!
//! A log that is synced alone keeps its newest index entries in memory, and leaves them out of the
//! state. Writing them without a sync was rejected: indexes have no checksum, and the kernel may
//! forget a failed write once the file is closed.

use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use runtime::fs;

use super::dirty_files::DirtyFiles;
use super::error::LogError;
use super::file_check::verify_active_segment;
use super::file_names::{FileKind, LEADER_EPOCH_CHECKPOINT};
use super::partition_log::Log;
use super::producers::Rebuild;
use super::state::LogState;

/// What a sync does with the entries of the offset index and the time index that are due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Indexes {
    Synced,
    WrittenAhead,
}

/// A log's writes that are not synced yet.
pub(super) struct Unsynced<'a> {
    log: &'a Log,
    /// The log state that these writes produce.
    state: LogState,
    files: DirtyFiles,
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
        self.sync_with(Indexes::Synced)
    }

    /// Advances [`Log::synced_state`] over everything appended so far, and leaves the sync of the
    /// offset index and the time index to the next [`Log::sync`]. After extents alone, that syncs no file.
    pub async fn sync_batches(&self) -> Result<(), LogError> {
        self.sync_with(Indexes::WrittenAhead).await?;
        // If the write of an extent has failed the log meanwhile, the state has not advanced.
        self.dir.check()
    }

    async fn write_indexes(&self, indexes: Indexes) -> Result<(), LogError> {
        let are_due = self.inner.borrow().segments.are_indexes_due();
        let has_aborts = self.inner.borrow().segments.has_pending_aborts();
        if !are_due {
            return Ok(());
        }

        if indexes == Indexes::Synced || has_aborts {
            self.flush_indexes().await
        } else {
            self.write_index_ahead().await
        }
    }

    fn sync_with(&self, indexes: Indexes) -> LocalBoxFuture<'_, Result<LogState, LogError>> {
        Box::pin(async move {
            let unsynced = {
                let _permit = self.lock().await?;
                if !self.needs_sync() {
                    return Ok(Unsynced::of(self).made_durable());
                }
                verify_active_segment(&self.dir, self.state().active).await?;
                self.write_indexes(indexes).await?;
                self.write_epochs().await?;
                Unsynced::of(self)
            };
            for (base, kind) in unsynced.files.files_to_sync() {
                // The writer of an extent syncs the same descriptor, and only one of two concurrent
                // syncs would see an error.
                let is_active = (base, kind) == (unsynced.state.active.base_offset, FileKind::Log);
                let _permit = if is_active { Some(self.lock().await?) } else { None };
                self.dir.sync_file(base, kind).await?;
            }
            if unsynced.files.has_new_names() {
                self.dir.sync_new_names().await?;
            }
            Ok(unsynced.made_durable())
        })
    }

    /// The result of [`Log::sync`], if the log has not changed since the last one.
    pub fn state_if_synced(&self) -> Option<LogState> {
        let inner = self.inner.borrow();
        let is_clean = !self.needs_sync() && self.dir.check().is_ok();
        Some(inner.synced)
            .filter(|synced| is_clean && *synced == inner.segments.state_to_checkpoint())
    }

    /// Whether [`Log::close`] writes files that [`Log::sync`] does not.
    pub fn needs_closing(&self) -> bool {
        let inner = self.inner.borrow();
        let active = &inner.segments.state().active;
        let lacks_time = active.max_timestamp.timestamp > active.last_time_entry.timestamp;
        active.log_bytes > 0 && (inner.segments.is_listed() || lacks_time)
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
        self.dir.close_files();
        Ok(state)
    }

    /// The first step of [`Log::sync`] or [`Log::close`] when one `syncfs` does the rest.
    pub(super) async fn write_out(&self, closes: bool) -> Result<Unsynced<'_>, LogError> {
        let _permit = self.lock().await?;
        verify_active_segment(&self.dir, self.state().active).await?;
        if closes {
            self.write_shutdown_files().await?;
        }
        self.flush_indexes().await?;
        let (unsaved, mut epochs) = (self.inner.borrow().epochs.unsaved(), None);
        if let Some(text) = unsaved {
            // The epochs stay dirty until the temporary file is renamed.
            let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
            let written = fs::write_temp_file(&path, text.as_bytes()).await;
            epochs =
                Some(PendingEpochs { text, path: written.map_err(LogError::io("write", &path))? });
        }
        let mut unsynced = Unsynced::of(self);
        unsynced.epochs = epochs;
        Ok(unsynced)
    }

    async fn write_epochs(&self) -> Result<(), LogError> {
        let Some(text) = self.inner.borrow().epochs.unsaved() else { return Ok(()) };
        let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
        fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
        self.inner.borrow_mut().epochs.mark_saved();
        Ok(())
    }

    /// Writes the files of a clean shutdown, unless the log is untouched. The caller holds the
    /// lock.
    async fn write_shutdown_files(&self) -> Result<(), LogError> {
        if !self.needs_closing() {
            return Ok(());
        }
        // The log may have hibernated since it was last prepared.
        self.prepare().await?;
        self.inner.borrow_mut().segments.finish_time_index();
        self.flush_indexes().await?;
        for kind in [FileKind::Log, FileKind::Index, FileKind::TimeIndex] {
            self.dir.write(self.state().active.base_offset, kind, 0, Vec::new()).await?;
        }
        self.write_snapshot(runtime::time::wall_clock_ms(), Rebuild::Never).await
    }

    /// Whether the log has unsynced writes or names.
    pub(super) fn needs_sync(&self) -> bool {
        self.is_dirty() || self.dir.dirty().has_new_names()
    }
}

impl<'a> Unsynced<'a> {
    /// Captures the unsynced writes of `log`. The caller holds the lock.
    fn of(log: &'a Log) -> Unsynced<'a> {
        let state = log.inner.borrow().segments.state_to_checkpoint();
        Unsynced { log, state, files: log.dir.update_dirty(DirtyFiles::capture), epochs: None }
    }

    /// Renames the leader epoch file into place. Returns whether another sync is needed to make the
    /// rename durable. The content must already be durable, or a power loss could leave an empty
    /// file.
    pub async fn place_epochs(&mut self) -> Result<bool, LogError> {
        let Some(PendingEpochs { text, path }) = self.epochs.take() else { return Ok(false) };
        let _permit = self.log.lock().await?;
        let unsaved = self.log.inner.borrow().epochs.unsaved();
        if unsaved.is_none() {
            // A concurrent sync has already written them.
            return Ok(false);
        }
        self.files.mark_names(true);
        let place = self.log.dir().join(LEADER_EPOCH_CHECKPOINT);
        if unsaved.as_ref() == Some(&text) {
            fs::rename(&path, &place).await.map_err(LogError::io("rename", &path))?;
            self.log.inner.borrow_mut().epochs.mark_saved();
        } else {
            self.log.write_epochs().await?;
        }
        Ok(true)
    }

    /// Marks the captured writes as synced, and returns the state that describes them.
    pub fn made_durable(mut self) -> LogState {
        self.log.dir.update_dirty(|dirty| dirty.clear_synced(&mut self.files));
        if self.log.dir.check().is_ok() {
            self.log.inner.borrow_mut().synced = self.state;
        }
        self.state
    }
}

impl Drop for Unsynced<'_> {
    fn drop(&mut self) {
        self.log.dir.update_dirty(|dirty| dirty.mark_names(self.files.has_new_names()));
    }
}
