//! One partition's log: a directory of segments.
//!
//! Owned by the shard that owns the partition. One task writes (append, retention, deletion,
//! checkpoint); any task of the shard may read meanwhile. Writers queue on a semaphore. The state
//! changes in synchronous steps between awaits, after the bytes it describes are written, so
//! readers only see states whose bytes are all in the files.
//!
//! Opening does no I/O: a log is built from its [`LogState`], and the directory is listed only on
//! the first write or the first read of a closed segment (`prepare`). An idle log holds no
//! descriptor, no timer and, after [`Log::hibernate`], a few hundred bytes.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::sync::{Permit, Semaphore};

use super::checkpointed::Checkpointed;
use super::config::LogConfig;
use super::epoch_cache::EpochCache;
use super::error::LogError;
use super::extents::Extents;
use super::file_names::FileKind;
use super::index_rebuild::IndexState;
use super::known_corruption::KnownCorruption;
use super::log_dir::LogDir;
use super::lost_ranges::LostRanges;
use super::partition_metadata::TopicId;
use super::producers::Producers;
use super::segments::Segments;
use super::state::LogState;
use super::store::LogStore;
use super::surplus::Surplus;
use crate::checkpoint::{ChangeMark, Tracked};
use crate::cleaner::Tombstone;

/// The parts of a log that are in memory. Each keeps its own invariants.
pub(super) struct Inner {
    pub config: Rc<LogConfig>,
    pub segments: Segments,
    pub extents: Extents,
    pub indexes: IndexState,
    pub epochs: EpochCache,
    pub producers: Producers,
    pub corruption: KnownCorruption,
    pub checkpointed: Checkpointed,
    /// The newest state that is durable in the files; an offline log reopens at it.
    pub synced: LogState,
    /// Present until the directory is reconciled.
    pub surplus: Option<Box<Surplus>>,
    /// The batches to save before the directory is reconciled (`lost_batches.rs`).
    pub protected: LostRanges,
    /// This process has listed the directory and resumed the deletions of an earlier process.
    pub is_tidied: bool,
    /// The compacted tombstone that expires first. Until a pass has looked, an expired one is assumed.
    pub next_tombstone: Option<Tombstone>,
    /// See [`Log::compacted_end`]. It never decreases, and is at least the state's cleaned offset.
    pub compacted_end: i64,
}

impl Inner {
    /// `segments` must be at a checkpointed state.
    pub fn new(config: Rc<LogConfig>, segments: Segments) -> Inner {
        let state = *segments.state();
        Inner {
            config,
            segments,
            extents: Extents::default(),
            indexes: IndexState::new(state.end_offset),
            epochs: EpochCache::default(),
            producers: Producers::at(&state),
            corruption: KnownCorruption::default(),
            checkpointed: Checkpointed::of(&state),
            synced: state,
            surplus: None,
            protected: LostRanges::default(),
            is_tidied: false,
            next_tombstone: (state.cleaned_offset > 0)
                .then_some(Tombstone { horizon_ms: 0, offset: 0 }),
            compacted_end: state.cleaned_offset,
        }
    }
}

/// One partition's log.
pub struct Log {
    pub(super) dir: LogDir,
    pub(super) inner: Tracked<Inner>,
    pub(super) mutation: Semaphore,
    /// Held while closed segments are removed or replaced.
    pub(super) maintenance: Semaphore,
    /// Held while a transaction index is rebuilt.
    pub(super) rebuilding: Semaphore,
}

impl Log {
    /// Opens the log in `dir` as `state` describes it; touches no file.
    ///
    /// `state` comes from the last checkpoint, or from [`LogState::new`] for a log that was never
    /// checkpointed. Data in the directory beyond that state is truncated before the first write.
    pub fn open(
        store: &Rc<LogStore>,
        dir: PathBuf,
        topic_id: TopicId,
        config: Rc<LogConfig>,
        state: LogState,
    ) -> Rc<Log> {
        let delete_delay = Duration::from_millis(config.file_delete_delay_ms);
        Rc::new(Log {
            dir: LogDir::new(store, dir, topic_id, delete_delay),
            inner: Tracked::new(Inner::new(config, Segments::new(state))),
            mutation: Semaphore::new(1),
            maintenance: Semaphore::new(1),
            rebuilding: Semaphore::new(1),
        })
    }

    /// Sets `mark` from now on whenever the log may have changed.
    pub fn track_changes(&self, mark: &Rc<ChangeMark>) {
        self.inner.track(mark);
        self.dir.track_changes(mark);
    }

    /// The log's directory.
    pub fn dir(&self) -> Rc<PathBuf> {
        self.dir.path()
    }

    /// Changes the directory. The log must be offline, or its files must have been copied there.
    pub fn set_dir(&self, dir: PathBuf) {
        self.dir.set_path(dir);
    }

    /// The id of its topic.
    pub fn topic_id(&self) -> TopicId {
        self.dir.topic_id
    }

    /// The log's current configuration.
    pub fn config(&self) -> Rc<LogConfig> {
        Rc::clone(&self.inner.borrow().config)
    }

    /// New settings take effect with the next append or retention.
    pub fn set_config(&self, config: Rc<LogConfig>) {
        self.dir.delete_delay.set(Duration::from_millis(config.file_delete_delay_ms));
        let mut inner = self.inner.borrow_mut();
        inner.config = config;
        inner.extents.forget_full();
    }

    /// First offset that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.state().log_start_offset
    }

    /// Offset of the batch that will be appended next.
    pub fn end_offset(&self) -> i64 {
        self.state().end_offset
    }

    /// See [`LogState::cleaned_offset`].
    pub fn cleaned_offset(&self) -> i64 {
        self.state().cleaned_offset
    }

    /// The offset below which compaction may have removed records. It exceeds the cleaned offset
    /// once a pass has skipped a corrupt segment, or a repair has replaced segments.
    pub fn compacted_end(&self) -> i64 {
        self.inner.borrow().compacted_end
    }

    /// Restores [`Log::compacted_end`], which the log's owner stores beside the state.
    pub fn restore_compacted_end(&self, end: i64) {
        let mut inner = self.inner.borrow_mut();
        inner.compacted_end = inner.compacted_end.max(end);
    }

    /// Bytes of all batches on disk, including those before the log start offset.
    pub fn bytes(&self) -> u64 {
        let state = self.state();
        state.closed_bytes + u64::from(state.active.log_bytes)
    }

    /// Whether something was written since the last [`Log::sync`].
    pub fn is_dirty(&self) -> bool {
        let inner = self.inner.borrow();
        !self.dir.dirty().is_empty() || inner.segments.are_indexes_due() || inner.epochs.is_dirty()
    }

    /// Records that a checkpoint with `state`, from [`Log::sync`], is durable. Only segments that
    /// it records as closed may be deleted or compacted. Its log start offset takes effect, so the
    /// records that retention expired can no longer be read.
    pub fn mark_checkpointed(&self, state: &LogState) {
        self.inner.borrow_mut().checkpointed = Checkpointed::of(state);
        self.delete_before(state.log_start_offset);
    }

    /// Returns `earlier`, a checkpointed state, with the currently requested log start offset,
    /// clamped to that state's offset range.
    pub fn with_log_start(&self, earlier: &LogState) -> LogState {
        let wanted = self.next_start_offset();
        let log_start_offset = wanted.clamp(earlier.log_start_offset, earlier.end_offset);
        LogState { log_start_offset, ..*earlier }
    }

    /// Makes records before `offset` unreadable (Kafka's DeleteRecords). The next retention run
    /// deletes their segments. Returns the new log start offset.
    pub fn delete_before(&self, offset: i64) -> i64 {
        let mut inner = self.inner.borrow_mut();
        if inner.segments.advance_start(offset) {
            let end_offset = inner.segments.state().end_offset;
            inner.epochs.update(|epochs| epochs.truncate_to(offset..end_offset));
        }
        inner.segments.state().log_start_offset
    }

    /// Releases the descriptors, segment list and caches of an idle log. Does nothing during
    /// compaction or retention: preparing the log again would mistake the files of a running
    /// compaction for those of a crashed one.
    pub async fn hibernate(&self) -> Result<(), LogError> {
        let Some(_maintenance) = self.maintenance.try_acquire(1) else {
            return Ok(());
        };
        let _permit = self.lock().await?;
        self.flush_indexes().await?;
        self.dir.close_files();
        let mut inner = self.inner.borrow_mut();
        inner.segments.drop_caches();
        if self.dir.dirty().is_empty() && !inner.epochs.is_dirty() {
            inner.segments.forget_listing();
            inner.forget_indexes();
            inner.epochs = EpochCache::default();
            inner.producers.evict(runtime::time::wall_clock_ms());
        }
        Ok(())
    }

    /// Makes the next write check the directory as after a restart. Used when a write fails for a
    /// reason other than a full disk: files may have been removed, or a sector may be unreadable.
    /// Does nothing while an operation relies on the listing; the next failed write repeats it.
    pub fn recheck_files(&self) {
        let Some(_maintenance) = self.maintenance.try_acquire(1) else { return };
        let Some(_permit) = self.mutation.try_acquire(1) else { return };
        self.forget_listing();
    }

    /// Makes the next reads open the files by their names.
    pub fn close_files(&self) {
        self.dir.close_files();
    }

    /// Makes the next `prepare` list the directory again. The caller holds `maintenance`.
    pub(super) fn forget_listing(&self) {
        self.dir.close_files();
        let mut inner = self.inner.borrow_mut();
        inner.segments.drop_caches();
        inner.segments.forget_listing();
    }

    /// Takes the write lock. Fails if the log has failed, is offline or was deleted.
    pub(super) async fn lock(&self) -> Result<Permit, LogError> {
        let permit = self.mutation.acquire(1).await;
        self.dir.check()?;
        Ok(permit)
    }

    pub(super) fn state(&self) -> LogState {
        *self.inner.borrow().segments.state()
    }

    /// Writes the pending entries of the offset index, and keeps them pending. If the WAL is put
    /// back, they show that the batches were committed (`surplus.rs`).
    pub(super) async fn write_index_ahead(&self) -> Result<(), LogError> {
        let entries = Bytes::copy_from_slice(&self.inner.borrow().segments.pending().index);
        if entries.is_empty() {
            return Ok(());
        }

        let active = self.state().active;
        let position = u64::from(active.index_bytes) - entries.len() as u64;
        self.dir.write_untracked(active.base_offset, FileKind::Index, position, vec![entries]).await
    }

    /// Writes pending index bytes to the files of the active segment, which exist afterwards.
    pub(super) async fn flush_indexes(&self) -> Result<(), LogError> {
        let (pending, active) = {
            let inner = self.inner.borrow();
            if inner.segments.pending().is_empty() {
                return Ok(());
            }
            (inner.segments.pending().clone(), inner.segments.state().active)
        };
        let base = active.base_offset;
        for (kind, bytes, end) in [
            (FileKind::Index, pending.index, active.index_bytes),
            (FileKind::TimeIndex, pending.time_index, active.time_index_bytes),
            (FileKind::TxnIndex, pending.txn_index, active.txn_index_bytes),
        ] {
            if !bytes.is_empty() {
                let position = u64::from(end) - bytes.len() as u64;
                self.dir.write(base, kind, position, vec![Bytes::from(bytes)]).await?;
            }
        }
        self.inner.borrow_mut().segments.clear_pending();
        Ok(())
    }
}
