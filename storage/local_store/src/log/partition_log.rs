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

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::sync::{Permit, Semaphore};

use super::active_segment::PendingIndexes;
use super::config::LogConfig;
use super::error::LogError;
use super::extents::WrittenAhead;
use super::file_names::{FileKind, segment_path};
use super::index_rebuild::IndexState;
use super::known_corruption::Corruption;
use super::leader_epochs::LeaderEpochs;
use super::partition_metadata::TopicId;
use super::producers::Producers;
use super::state::LogState;
use super::store::LogStore;
use super::time_index::TimestampOffset;
use crate::checkpoint::{ChangeMark, Tracked};

impl ClosedSegment {
    /// The largest timestamp, for time-based retention and compaction lag.
    pub fn largest_ms(&self, now_ms: i64) -> i64 {
        match self.max_timestamp {
            Some(last) if last.timestamp >= 0 => last.timestamp,
            Some(_) => self.written_ms,
            None => now_ms,
        }
    }
}

/// A segment that is no longer appended to.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClosedSegment {
    pub base_offset: i64,
    pub bytes: u64,
    /// Last entry of its time index; `None` until it was read.
    pub max_timestamp: Option<TimestampOffset>,
    /// The modification time, used in place of a timestamp if the segment has none.
    pub written_ms: i64,
    pub txn_index_bytes: u64,
}

/// The file position at which a sequential reader continues.
#[derive(Clone, Copy)]
pub(super) struct Hint {
    pub offset: i64,
    pub base_offset: i64,
    pub position: u64,
}

/// The number of sequential readers per partition that can skip the index lookup.
pub(super) const HINTS: usize = 4;

pub(super) struct Inner {
    pub config: Rc<LogConfig>,
    /// Counts pending index bytes as if they were in the files.
    pub state: LogState,
    pub pending: PendingIndexes,
    /// Oldest first; `None` until the directory was listed.
    pub closed: Option<Vec<ClosedSegment>>,
    pub indexes: IndexState,
    pub epochs: Option<LeaderEpochs>,
    pub epochs_dirty: bool,
    /// The producer state at `state.end_offset`.
    pub producers: Producers,
    /// The offset of a snapshot that belongs to no segment, left by a clean shutdown.
    pub loose_snapshot: Option<i64>,
    /// The active segment must be rolled before the first append after `ahead`.
    pub needs_roll: bool,
    pub ahead: Option<Box<WrittenAhead>>,
    /// The active segment's file may continue with extents that nothing needs.
    pub has_discarded: bool,
    /// An extent did not fit into the active segment.
    pub is_full_for_extents: bool,
    pub is_active_name_synced: bool,
    /// Files written since their last sync, each with the value of `writes` at its last write.
    pub dirty: BTreeMap<(i64, FileKind), u64>,
    pub writes: u64,
    pub dir_dirty: bool,
    /// This log started creating the directory, so it owns it even without `partition.metadata`.
    pub began_dir: bool,
    /// This process created the directory, and its name and `partition.metadata` are durable.
    pub made_dir: bool,
    /// This process has listed the directory and resumed the deletions of an earlier process.
    pub tidied: bool,
    /// Empty until the first read of a segment, then [`HINTS`] long.
    pub hints: Box<[Option<Hint>]>,
    pub next_hint: usize,
    pub failed: Option<LogError>,
    /// Changes when a segment is replaced, which invalidates reads in progress.
    pub generation: u64,
    /// Base offset of the last segment that compaction or recovery found corrupt.
    pub corrupted: Option<i64>,
    /// By the base offset of the segment.
    pub known_corruption: BTreeMap<i64, Corruption>,
    /// The base offset of each scrub in progress; removed when its segment is replaced.
    pub scrubbed_segments: Vec<std::rc::Weak<i64>>,
    /// Base offset of the active segment in the last durable checkpoint. Recovery may return to
    /// that state, so neither this segment nor a later one is deleted or rewritten.
    pub checkpointed_base: i64,
    /// Log start offset in the last durable checkpoint. Recovery never restores a lower one, so
    /// segments before it may be deleted.
    pub checkpointed_start: i64,
    /// Log start offset requested by retention. Takes effect once the next checkpoint records it.
    pub wanted_start: i64,
    /// End offset in the last durable checkpoint.
    pub checkpointed_end: i64,
    /// The position of the last index entry of that checkpoint's active segment.
    pub checkpointed_position: u32,
    /// The newest state that is durable in the files; an offline log reopens at it.
    pub synced: LogState,
    /// Until the directory is reconciled: records in it from this offset on may exist nowhere else.
    pub surplus_from: Option<i64>,
    /// Other replicas are expected to have those records.
    pub is_surplus_replicated: bool,
    /// None of them can be an extent.
    pub are_extents_ruled_out: bool,
    /// Until then too: the base offset and the checksum of each batch that the WAL replays.
    pub replayed: Box<[(i64, u32)]>,
}

/// One partition's log.
pub struct Log {
    pub(super) store: Rc<LogStore>,
    pub(super) id: u64,
    dir: RefCell<Rc<PathBuf>>,
    topic_id: TopicId,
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
        let id = store.next_log.get();
        store.next_log.set(id + 1);
        let is_new = state.end_offset == state.active.base_offset && state.closed_bytes == 0;
        let producers = match is_new {
            true => Producers::default(),
            false => Producers::unknown(runtime::time::wall_clock_ms()),
        };
        Rc::new(Log {
            store: Rc::clone(store),
            id,
            dir: RefCell::new(Rc::new(dir)),
            topic_id,
            inner: Tracked::new(Inner {
                config,
                state,
                pending: PendingIndexes::default(),
                closed: None,
                indexes: IndexState::new(state.end_offset),
                epochs: None,
                epochs_dirty: false,
                producers,
                loose_snapshot: None,
                needs_roll: false,
                ahead: None,
                has_discarded: false,
                is_full_for_extents: false,
                is_active_name_synced: false,
                dirty: BTreeMap::new(),
                writes: 0,
                dir_dirty: false,
                began_dir: false,
                made_dir: false,
                tidied: false,
                hints: Box::default(),
                next_hint: 0,
                failed: None,
                generation: 0,
                corrupted: None,
                known_corruption: BTreeMap::new(),
                scrubbed_segments: Vec::new(),
                checkpointed_base: state.active.base_offset,
                checkpointed_start: state.log_start_offset,
                wanted_start: state.log_start_offset,
                checkpointed_end: state.end_offset,
                checkpointed_position: state.active.last_indexed_position(),
                synced: state,
                surplus_from: None,
                is_surplus_replicated: false,
                are_extents_ruled_out: false,
                replayed: Box::default(),
            }),
            mutation: Semaphore::new(1),
            maintenance: Semaphore::new(1),
            rebuilding: Semaphore::new(1),
        })
    }

    /// Sets `mark` from now on whenever the log may have changed.
    pub fn track_changes(&self, mark: &Rc<ChangeMark>) {
        self.inner.track(mark);
    }

    /// The log's directory.
    pub fn dir(&self) -> Rc<PathBuf> {
        Rc::clone(&self.dir.borrow())
    }

    /// Changes the directory. The log must be offline, or its files must have been copied there.
    pub fn set_dir(&self, dir: PathBuf) {
        self.dir.replace(Rc::new(dir));
    }

    /// The id of its topic.
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    /// The log's current configuration.
    pub fn config(&self) -> Rc<LogConfig> {
        Rc::clone(&self.inner.borrow().config)
    }

    /// New settings take effect with the next append or retention.
    pub fn set_config(&self, config: Rc<LogConfig>) {
        let mut inner = self.inner.borrow_mut();
        inner.config = config;
        inner.is_full_for_extents = false;
    }

    /// First offset that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.inner.borrow().state.log_start_offset
    }

    /// Offset of the batch that will be appended next.
    pub fn end_offset(&self) -> i64 {
        self.inner.borrow().state.end_offset
    }

    /// The offset below which this log has been compacted.
    pub fn cleaned_offset(&self) -> i64 {
        self.inner.borrow().state.cleaned_offset
    }

    /// Bytes of all batches on disk, including those before the log start offset.
    pub fn bytes(&self) -> u64 {
        let inner = self.inner.borrow();
        inner.state.closed_bytes + u64::from(inner.state.active.log_bytes)
    }

    /// Whether something was written since the last [`Log::sync`].
    pub fn is_dirty(&self) -> bool {
        let inner = self.inner.borrow();
        !inner.dirty.is_empty() || !inner.pending.is_empty() || inner.epochs_dirty
    }

    /// Records that a checkpoint with `state`, from [`Log::sync`], is durable. Only segments that
    /// it records as closed may be deleted or compacted. Its log start offset takes effect, so the
    /// records that retention expired can no longer be read.
    pub fn mark_checkpointed(&self, state: &LogState) {
        {
            let mut inner = self.inner.borrow_mut();
            inner.checkpointed_base = state.active.base_offset;
            inner.checkpointed_start = state.log_start_offset;
            inner.checkpointed_end = state.end_offset;
            inner.checkpointed_position = state.active.last_indexed_position();
        }
        self.delete_before(state.log_start_offset);
    }

    /// Returns `earlier`, a checkpointed state, with the currently requested log start offset,
    /// clamped to that state's offset range.
    pub fn with_log_start(&self, earlier: &LogState) -> LogState {
        let wanted = self.inner.borrow().state_to_checkpoint().log_start_offset;
        let log_start_offset = wanted.clamp(earlier.log_start_offset, earlier.end_offset);
        LogState { log_start_offset, ..*earlier }
    }

    /// Makes records before `offset` unreadable (Kafka's DeleteRecords). The next retention run
    /// deletes their segments. Returns the new log start offset.
    pub fn delete_before(&self, offset: i64) -> i64 {
        let mut inner = self.inner.borrow_mut();
        if offset > inner.state.log_start_offset {
            inner.state.log_start_offset = offset;
            let changed =
                inner.epochs.as_mut().is_some_and(|epochs| epochs.truncate_from_start(offset));
            inner.epochs_dirty |= changed;
        }
        inner.state.log_start_offset
    }

    /// `file.delete.delay.ms`.
    pub(super) fn delete_delay(&self) -> Duration {
        Duration::from_millis(self.inner.borrow().config.file_delete_delay_ms)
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
        self.store.files.close_log(self.id);
        let mut inner = self.inner.borrow_mut();
        inner.pending = PendingIndexes::default();
        inner.hints = Box::default();
        if inner.dirty.is_empty() && !inner.epochs_dirty {
            inner.closed = None;
            inner.forget_indexes();
            inner.epochs = None;
            // Makes lookups that are using the segment list retry.
            inner.generation += 2;
            if !inner.producers.is_empty() {
                inner.producers = Producers::unknown(runtime::time::wall_clock_ms());
            }
        }
        Ok(())
    }

    /// Makes the next write check the directory as after a restart. Used when a write fails for a
    /// reason other than a full disk: files may have been removed, or a sector may be unreadable.
    pub fn recheck_files(&self) {
        let Some(_maintenance) = self.maintenance.try_acquire(1) else { return };
        self.forget_listing();
    }

    /// Makes the next `prepare` list the directory again. The caller holds `maintenance`.
    pub(super) fn forget_listing(&self) {
        self.store.files.close_log(self.id);
        let mut inner = self.inner.borrow_mut();
        inner.pending = PendingIndexes::default();
        inner.hints = Box::default();
        inner.closed = None;
        inner.generation += 2;
    }

    /// Takes the write lock. Fails if the log has failed, is offline or was deleted.
    pub(super) async fn lock(&self) -> Result<Permit, LogError> {
        let permit = self.mutation.acquire(1).await;
        self.check()?;
        Ok(permit)
    }

    /// Fails with the error that closed the log, if any.
    pub(super) fn check(&self) -> Result<(), LogError> {
        match &self.inner.borrow().failed {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    pub(super) fn path(&self, base_offset: i64, kind: FileKind) -> PathBuf {
        segment_path(&self.dir.borrow(), base_offset, kind)
    }

    /// Writes to a file of a segment, creating the file if necessary.
    pub(super) async fn write(
        &self,
        base_offset: i64,
        kind: FileKind,
        position: u64,
        bufs: Vec<Bytes>,
    ) -> Result<(), LogError> {
        let path = self.path(base_offset, kind);
        let file = self.store.files.open((self.id, base_offset, kind), &path, true).await?;
        file.write_vectored_at(position, bufs).await.map_err(LogError::io("write", &path))?;
        self.inner.borrow_mut().mark_dirty(base_offset, kind);
        Ok(())
    }

    /// Writes pending index bytes to the files of the active segment, which exist afterwards.
    pub(super) async fn flush_indexes(&self) -> Result<(), LogError> {
        let (pending, active) = {
            let inner = self.inner.borrow();
            if inner.pending.is_empty() {
                return Ok(());
            }
            (inner.pending.clone(), inner.state.active)
        };
        let base = active.base_offset;
        for (kind, bytes, end) in [
            (FileKind::Index, pending.index, active.index_bytes),
            (FileKind::TimeIndex, pending.time_index, active.time_index_bytes),
            (FileKind::TxnIndex, pending.txn_index, active.txn_index_bytes),
        ] {
            if !bytes.is_empty() {
                let position = u64::from(end) - bytes.len() as u64;
                self.write(base, kind, position, vec![Bytes::from(bytes)]).await?;
            }
        }
        self.inner.borrow_mut().pending = PendingIndexes::default();
        Ok(())
    }
}

impl Inner {
    /// The state that the next checkpoint will record.
    pub fn state_to_checkpoint(&self) -> LogState {
        let log_start_offset = self.state.log_start_offset.max(self.wanted_start);
        LogState { log_start_offset, ..self.state }
    }

    /// The closed segment with this base offset, if the directory is listed.
    pub fn closed_segment(&self, base_offset: i64) -> Option<&ClosedSegment> {
        let closed = self.closed.as_deref()?;
        closed.binary_search_by_key(&base_offset, |it| it.base_offset).ok().map(|at| &closed[at])
    }

    pub fn mark_dirty(&mut self, base_offset: i64, kind: FileKind) {
        self.writes += 1;
        if self.dirty.insert((base_offset, kind), self.writes).is_none() {
            // The file may be new.
            self.dir_dirty = true;
        }
    }

    pub fn add_hint(&mut self, hint: Hint) {
        if let Some(old) = self.hints.iter_mut().flatten().find(|old| old.offset == hint.offset) {
            *old = hint;
            return;
        }
        if self.hints.is_empty() {
            self.hints = Box::new([None; HINTS]);
        }
        self.hints[self.next_hint] = Some(hint);
        self.next_hint = (self.next_hint + 1) % HINTS;
    }

    pub fn forget_hints_before(&mut self, base_offset: i64) {
        for hint in &mut self.hints {
            if hint.is_some_and(|hint| hint.base_offset < base_offset) {
                *hint = None;
            }
        }
    }
}
