//! Recovers a log's directory on first use after startup, so that it matches the [`LogState`].
//!
//! Writes after the last checkpoint may have left longer files, newer segments and unfinished
//! renames. All such data is removed, because the WAL replays it, except the bytes that the WAL
//! refers to (`extents.rs`) and records that it lacks (`surplus.rs`). Segments may also be missing
//! at the front (`missing.rs`).
//!
//! [`LogState`]: super::LogState

use std::collections::BTreeMap;
use std::path::PathBuf;

use futures_util::future::LocalBoxFuture;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::{index_batches, read_small};
use super::error::LogError;
use super::file_names::{
    self, CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA,
    SWAP_SUFFIX, with_suffix,
};
use super::leader_epochs::LeaderEpochs;
use super::partition_log::{ClosedSegment, Log};
use super::partition_metadata::{self, DirOwner, owner_of_dir};
use super::producer_snapshot::ProducerEntries;
use super::producers::Producers;
use super::segment_scan::SegmentScan;
use super::state::{ActiveState, LogState};

/// Read size when indexes are rebuilt.
pub(super) const REBUILD_READ_BYTES: usize = 1 << 20;

/// The files of a directory, by base offset and kind.
pub(super) type Listing = BTreeMap<(i64, FileKind), Listed>;

/// The size and modification time of a listed file.
#[derive(Clone, Copy)]
pub(super) struct Listed {
    pub bytes: u64,
    written_ms: i64,
}

impl Listed {
    fn of(entry: &fs::DirEntry) -> Listed {
        Listed { bytes: entry.len, written_ms: entry.modified_ms }
    }
}

impl Log {
    /// Reconciles the directory with the state, once. The caller holds the lock.
    pub(super) async fn prepare(&self) -> Result<(), LogError> {
        if self.inner.borrow().closed.is_none() {
            self.reconcile_dir().await?;
        }
        if self.inner.borrow().needs_roll {
            self.roll_segment(runtime::time::wall_clock_ms()).await?;
        }
        Ok(())
    }

    /// The log's leader epochs.
    pub async fn leader_epochs(&self) -> Result<LeaderEpochs, LogError> {
        self.load_epochs().await?;
        Ok(self.inner.borrow().epochs.clone().unwrap_or_default())
    }
}

/// Replaces the leader epochs with `known`, those of the partition, if their file was lost.
/// Returns whether it did; the next sync writes the file.
pub async fn restore_epochs(log: &Log, mut known: LeaderEpochs) -> Result<bool, LogError> {
    let (stored, start) = (log.leader_epochs().await?, log.log_start_offset());
    known.truncate_from_end(log.end_offset());
    known.truncate_from_start(start);
    if stored.epoch_of(start).is_some() || known.epoch_of(start).is_none() {
        return Ok(false);
    }
    stored.entries().iter().for_each(|it| _ = known.assign(it.epoch, it.start_offset));
    let mut inner = log.inner.borrow_mut();
    (inner.epochs, inner.epochs_dirty) = (Some(known), true);
    Ok(true)
}

impl Log {
    fn reconcile_dir(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            let dir = self.dir();
            let state = self.inner.borrow().state;
            self.inner.borrow_mut().is_active_name_synced = false;
            if !fs::exists(&**dir).await.map_err(LogError::io("stat", &dir))? {
                self.create_dir().await?;
            } else if state.active.log_bytes == 0
                && state.closed_bytes == 0
                && !self.inner.borrow().made_dir
            {
                self.take_over_dir().await?;
            } else {
                self.check_dir_owner().await?;
            }
            let mut listing = self.list_dir().await?;
            self.set_surplus_aside(&mut listing).await?;
            self.remove_beyond(&state, &mut listing).await?;
            // Padding hides the truncation, so record it now in case a later step fails.
            if self.truncate_active(&state, &listing).await? {
                let mut inner = self.inner.borrow_mut();
                inner.needs_roll = true;
                inner.corrupted = Some(state.active.base_offset);
            } else if self.was_freed_in_place(&state).await? {
                self.inner.borrow_mut().needs_roll = true;
            }
            self.adopt_snapshots(&state, &listing).await?;
            self.adopt_closed(&listing).await
        })
    }

    /// Claims the directory for a log with no checkpointed data. One that another topic of the same
    /// name has left is moved away. If it is this log's, its name is synced,
    /// since the process that created it may have exited before doing so.
    async fn take_over_dir(&self) -> Result<(), LogError> {
        match self.set_foreign_dir_aside().await? {
            true => self.sync_parent_dir().await,
            false => self.create_dir().await,
        }
    }

    /// Fails if another topic owns the directory. A deleted log may still receive writes after a
    /// new topic of the same name has taken over the directory.
    async fn check_dir_owner(&self) -> Result<(), LogError> {
        let dir = self.dir();
        match owner_of_dir(&dir).await? {
            DirOwner::Topic(owner) if owner != self.topic_id() => {
                let deleted = LogError::Deleted { dir: dir.to_path_buf() };
                self.inner.borrow_mut().failed = Some(deleted.clone());
                Err(deleted)
            }
            DirOwner::Unknown => self.restore_owner_file().await,
            DirOwner::Topic(_) | DirOwner::Unfinished => Ok(()),
        }
    }

    /// Writes `partition.metadata` if it was removed; the checkpoint shows who owns the directory.
    async fn restore_owner_file(&self) -> Result<(), LogError> {
        let (path, text) = self.owner_file();
        if !fs::exists(&path).await.map_err(LogError::io("stat", &path))? {
            fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
        }
        Ok(())
    }

    async fn create_dir(&self) -> Result<(), LogError> {
        let dir = self.dir();
        self.inner.borrow_mut().began_dir = true;
        self.store.create_log_dir(&dir).await?;
        let (path, text) = self.owner_file();
        fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
        self.sync_parent_dir().await
    }

    /// Makes the name of the log's directory durable.
    async fn sync_parent_dir(&self) -> Result<(), LogError> {
        match self.dir().parent() {
            Some(parent) => fs::sync_dir(parent).await.map_err(LogError::io("sync", parent)),
            None => Ok(()),
        }
    }

    /// The path and content of `partition.metadata`.
    pub(super) fn owner_file(&self) -> (PathBuf, String) {
        let text = partition_metadata::to_file(&self.topic_id());
        (self.dir().join(PARTITION_METADATA), text)
    }

    /// Lists the directory, and cleans up after interrupted deletions and compactions.
    async fn list_dir(&self) -> Result<Listing, LogError> {
        let dir = self.dir();
        let mut listing = Listing::new();
        let mut swaps = Listing::new();
        for entry in fs::read_dir(&**dir).await.map_err(LogError::io("list", &dir))? {
            let path = dir.join(&entry.name);
            if entry.name.ends_with(DELETED_SUFFIX) {
                self.store.reaper.add_file(path, self.delete_delay());
            } else if entry.name.ends_with(CLEANED_SUFFIX) {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            } else if let Some(name) = entry.name.strip_suffix(SWAP_SUFFIX) {
                swaps.extend(file_names::parse(name).map(|file| (file, Listed::of(&entry))));
            } else if let Some(file) = file_names::parse(&entry.name) {
                listing.insert(file, Listed::of(&entry));
            }
        }
        self.finish_compactions(&swaps, &mut listing).await?;
        self.inner.borrow_mut().tidied = true;
        Ok(listing)
    }

    /// Finishes compactions that were committed (`.log.swap` is there) and undoes the others.
    async fn finish_compactions(
        &self,
        swaps: &Listing,
        listing: &mut Listing,
    ) -> Result<(), LogError> {
        for ((base, kind), listed) in swaps {
            let path = with_suffix(&self.path(*base, *kind), SWAP_SUFFIX);
            let Some(log) = swaps.get(&(*base, FileKind::Log)) else {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
                continue;
            };
            let mut listed = *listed;
            if *kind == FileKind::Log {
                let end_offset;
                (end_offset, listed.bytes) =
                    self.end_of_swap(*base, &path, log.bytes, listing).await?;
                let replaced: Vec<i64> = listing
                    .keys()
                    .filter(|(other, _)| *base < *other && *other < end_offset)
                    .map(|(other, _)| *other)
                    .collect();
                self.finish_swap(*base, &replaced).await?;
                listing.retain(|(other, _), _| !replaced.contains(other));
            }
            listing.insert((*base, *kind), listed);
        }
        Ok(())
    }

    /// Removes segments after the active one, segments unknown to the state, and orphaned indexes.
    async fn remove_beyond(&self, state: &LogState, listing: &mut Listing) -> Result<(), LogError> {
        let active = state.active.base_offset;
        // A log that was reset to a higher offset starts at its active segment; earlier files are
        // stale.
        let has_closed = state.closed_bytes > 0 || state.log_start_offset < active;
        let is_closed = |base: i64, listing: &Listing| {
            has_closed && base < active && listing.contains_key(&(base, FileKind::Log))
        };
        let keep = |base: i64, kind: FileKind, listing: &Listing| match kind {
            FileKind::Snapshot => {
                base == state.end_offset || base == active || is_closed(base, listing)
            }
            _ => base == active || is_closed(base, listing),
        };
        let to_delete: Vec<(i64, FileKind)> =
            listing.keys().filter(|(base, kind)| !keep(*base, *kind, listing)).copied().collect();
        for (base, kind) in to_delete {
            let path = self.path(base, kind);
            fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            listing.remove(&(base, kind));
        }
        Ok(())
    }

    /// Truncates or pads the active segment's files to the checkpointed sizes. Returns whether the
    /// segment is corrupt.
    async fn truncate_active(&self, state: &LogState, listing: &Listing) -> Result<bool, LogError> {
        let active = &state.active;
        let base = active.base_offset;
        let (mut rebuild, mut is_corrupt) = (false, false);
        for (kind, bytes) in [
            (FileKind::Log, active.log_bytes),
            (FileKind::Index, active.index_bytes),
            (FileKind::TimeIndex, active.time_index_bytes),
            (FileKind::TxnIndex, active.txn_index_bytes),
        ] {
            let expected = u64::from(bytes);
            let found = listing.get(&(base, kind)).map_or(0, |listed| listed.bytes);
            let mut kept = expected;
            if let (FileKind::Log, Some(ahead)) = (kind, &mut self.inner.borrow_mut().ahead) {
                kept = u64::from(ahead.active.log_bytes);
                ahead.is_in_file &= found >= kept;
            }
            if found > kept {
                self.truncate_file(base, kind, kept).await?;
            } else if found < expected {
                match kind {
                    FileKind::Log => {
                        self.pad_segment(base, expected, found).await?;
                        is_corrupt = true;
                    }
                    FileKind::TxnIndex => {
                        self.inner.borrow_mut().needs_roll = true;
                        self.pad_txn_index(base, expected, found).await?;
                    }
                    _ => {
                        let file = self.path(base, kind);
                        tracing::warn!(file = %file.display(), expected, found, "rebuilding index");
                        rebuild = true;
                    }
                }
            }
        }
        if rebuild {
            return Ok(self.rebuild_indexes(active).await? | is_corrupt);
        }
        Ok(is_corrupt || !self.leads_to_end(active, state.end_offset).await?)
    }

    pub(super) async fn truncate_file(
        &self,
        base: i64,
        kind: FileKind,
        bytes: u64,
    ) -> Result<(), LogError> {
        let path = self.path(base, kind);
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = File::open(&path, &options).await.map_err(LogError::io("open", &path))?;
        file.set_len(bytes).await.map_err(LogError::io("truncate", &path))?;
        self.inner.borrow_mut().mark_dirty(base, kind);
        Ok(())
    }

    /// Rebuilds both indexes of the active segment from its batches (`LogSegment.recover`). Returns
    /// whether the segment is corrupt.
    async fn rebuild_indexes(&self, active: &ActiveState) -> Result<bool, LogError> {
        let base = active.base_offset;
        let path = self.path(base, FileKind::Log);
        let file = self.store.files.open((self.id, base, FileKind::Log), &path, false).await?;
        let limit = u64::from(active.log_bytes);
        let mut scan = SegmentScan::new(file, path, 0, limit, REBUILD_READ_BYTES);
        let interval = self.config().index_interval_bytes;
        let (rebuilt, indexes, is_corrupt) = index_batches(&mut scan, active, interval).await?;
        for (kind, bytes) in
            [(FileKind::Index, &indexes.index), (FileKind::TimeIndex, &indexes.time_index)]
        {
            self.write(base, kind, 0, vec![bytes.clone().into()]).await?;
            self.truncate_file(base, kind, bytes.len() as u64).await?;
        }
        self.inner.borrow_mut().state.active = rebuilt;
        Ok(is_corrupt)
    }

    /// Loads the producer snapshot left by a clean shutdown or the last roll.
    async fn adopt_snapshots(&self, state: &LogState, listing: &Listing) -> Result<(), LogError> {
        let end = state.end_offset;
        if !listing.contains_key(&(end, FileKind::Snapshot)) {
            return Ok(());
        }
        let bytes = read_small(&self.path(end, FileKind::Snapshot)).await?.unwrap_or_default();
        let mut inner = self.inner.borrow_mut();
        if let Some(producers) = ProducerEntries::decode(&bytes) {
            inner.producers = Producers::known(producers);
        }
        if end != state.active.base_offset {
            inner.loose_snapshot = Some(end);
        }
        Ok(())
    }

    async fn adopt_closed(&self, listing: &Listing) -> Result<(), LogError> {
        let active = self.inner.borrow().state.active.base_offset;
        let mut closed: Vec<ClosedSegment> = listing
            .iter()
            .filter(|((base, kind), _)| *kind == FileKind::Log && *base < active)
            .map(|((base_offset, _), listed)| ClosedSegment {
                base_offset: *base_offset,
                bytes: listed.bytes,
                max_timestamp: None,
                written_ms: listed.written_ms,
                txn_index_bytes: listing
                    .get(&(*base_offset, FileKind::TxnIndex))
                    .map_or(0, |it| it.bytes),
            })
            .collect();
        let first = closed.first().map_or(active, |segment| segment.base_offset);
        let placeholder = self.write_placeholder_before(first).await?;
        let mut inner = self.inner.borrow_mut();
        match placeholder {
            Some(placeholder) => closed.insert(0, placeholder),
            None => inner.state.log_start_offset = inner.state.log_start_offset.max(first),
        }
        inner.state.closed_bytes = closed.iter().map(|segment| segment.bytes).sum();
        inner.forget_indexes();
        let lacks = |base, kind| !listing.contains_key(&(base, kind));
        inner.indexes.unindexed = (closed.iter().map(|segment| segment.base_offset))
            .filter(|base| lacks(*base, FileKind::Index) || lacks(*base, FileKind::TimeIndex))
            .collect();
        inner.closed = Some(closed);
        Ok(())
    }

    /// Loads the leader epochs, once. Epochs that start after the end of the log are dropped.
    pub(super) async fn load_epochs(&self) -> Result<(), LogError> {
        if self.inner.borrow().epochs.is_some() {
            return Ok(());
        }
        let path = self.dir().join(LEADER_EPOCH_CHECKPOINT);
        let (mut epochs, mut is_corrupt) = (LeaderEpochs::default(), false);
        if let Some(bytes) = read_small(&path).await? {
            let read = LeaderEpochs::from_file(&String::from_utf8_lossy(&bytes));
            is_corrupt = read.is_none();
            epochs = read.unwrap_or_default();
        }
        if is_corrupt {
            tracing::error!(file = %path.display(), "resetting corrupt leader epoch checkpoint");
        }
        let mut inner = self.inner.borrow_mut();
        if inner.epochs.is_none() {
            let changed = is_corrupt
                | epochs.truncate_from_end(inner.state.end_offset)
                | epochs.truncate_from_start(inner.state.log_start_offset);
            inner.epochs_dirty |= changed;
            inner.epochs = Some(epochs);
        }
        Ok(())
    }

    /// Renames a segment file to `.deleted`. The reaper removes it, now or after a restart.
    pub(super) async fn schedule_deletion(
        &self,
        base: i64,
        kind: FileKind,
    ) -> Result<(), LogError> {
        let path = self.path(base, kind);
        let to_delete = with_suffix(&path, DELETED_SUFFIX);
        match fs::rename(&path, &to_delete).await {
            Ok(()) => self.store.reaper.add_file(to_delete, self.delete_delay()),
            // The longer name may need another block of the directory.
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            }
            // Not every segment has every file.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(LogError::io("rename", &path)(error)),
        }
        Ok(())
    }
}
