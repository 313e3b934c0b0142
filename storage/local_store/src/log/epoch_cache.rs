//! The leader epochs of one log in memory, and whether their file is behind.
//!
//! Owned by the log's shard. The file is read on first use, and written by the next sync. It lists
//! only epochs of which the log has a batch, because `surplus.rs` takes an entry as proof of one.

use record::BatchHeader;

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::LEADER_EPOCH_CHECKPOINT;
use super::leader_epochs::LeaderEpochs;
use super::partition_log::Log;

/// The state of `leader-epoch-checkpoint`.
#[derive(Default)]
pub(super) struct EpochCache(Option<Loaded>);

struct Loaded {
    epochs: LeaderEpochs,
    is_dirty: bool,
}

impl EpochCache {
    pub fn is_dirty(&self) -> bool {
        self.0.as_ref().is_some_and(|loaded| loaded.is_dirty)
    }

    /// Applies `change`, which returns whether it changed anything. Returns false if the epochs are
    /// not loaded.
    pub fn update(&mut self, change: impl FnOnce(&mut LeaderEpochs) -> bool) -> bool {
        let Some(loaded) = &mut self.0 else { return false };
        let has_changed = change(&mut loaded.epochs);
        loaded.is_dirty |= has_changed;
        true
    }

    /// The content that the file should have, if it lacks it.
    pub fn unsaved(&self) -> Option<String> {
        self.0.as_ref().filter(|loaded| loaded.is_dirty).map(|loaded| loaded.epochs.to_file())
    }

    pub fn mark_saved(&mut self) {
        if let Some(loaded) = &mut self.0 {
            loaded.is_dirty = false;
        }
    }
}

impl Log {
    /// The log's leader epochs.
    pub async fn leader_epochs(&self) -> Result<LeaderEpochs, LogError> {
        self.load_epochs().await?;
        Ok(self.inner.borrow().epochs.0.as_ref().map(|it| it.epochs.clone()).unwrap_or_default())
    }

    /// Lists the epoch of a batch that a repair supplies, if it is the latest one.
    pub(super) async fn raise_latest_epoch(&self, batch: &BatchHeader) -> Result<(), LogError> {
        let epoch = batch.partition_leader_epoch;
        if epoch <= self.state().latest_epoch {
            return Ok(());
        }

        self.load_epochs().await?;
        let mut inner = self.inner.borrow_mut();
        let is_loaded = inner.epochs.update(|epochs| epochs.assign(epoch, batch.base_offset));
        if is_loaded {
            inner.segments.note_epoch(epoch);
        }
        Ok(())
    }

    /// Loads the leader epochs, once. Epochs without an offset in the log are dropped.
    pub(super) async fn load_epochs(&self) -> Result<(), LogError> {
        if self.inner.borrow().epochs.0.is_some() {
            return Ok(());
        }

        let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
        let mut epochs = LeaderEpochs::default();
        let mut is_corrupt = false;
        if let Some(bytes) = read_small(&path).await? {
            let read = LeaderEpochs::from_file(&String::from_utf8_lossy(&bytes));
            is_corrupt = read.is_none();
            epochs = read.unwrap_or_default();
        }
        if is_corrupt {
            tracing::error!(file = %path.display(), "resetting corrupt leader epoch checkpoint");
        }

        let was_truncated = epochs.truncate_to(self.log_start_offset()..self.end_offset());
        let is_dirty = is_corrupt || was_truncated;

        // Another task may have loaded the epochs, and changed them, during the read.
        self.inner.borrow_mut().epochs.0.get_or_insert(Loaded { epochs, is_dirty });
        Ok(())
    }
}

/// Replaces the leader epochs with `known`, those of the partition, if their file was lost.
/// Returns whether it did; the next sync writes the file.
pub async fn restore_epochs(log: &Log, mut known: LeaderEpochs) -> Result<bool, LogError> {
    let stored = log.leader_epochs().await?;
    let start = log.log_start_offset();
    known.truncate_to(start..log.end_offset());
    if stored.epoch_of(start).is_some() || known.epoch_of(start).is_none() {
        return Ok(false);
    }

    for entry in stored.entries() {
        known.assign(entry.epoch, entry.start_offset);
    }
    log.inner.borrow_mut().epochs.0 = Some(Loaded { epochs: known, is_dirty: true });
    Ok(true)
}
