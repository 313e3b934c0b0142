//! Writing a segment anew and putting it in the place of a group of closed ones, for compaction and repair.
//!
//! In steps that a crash may interrupt anywhere:
//!
//! 1. `.cleaned` files are written and synced; found at a start, they are deleted;
//! 2. they are renamed to `.swap`, the log last. From `.log.swap` on the group is committed, and a
//!    start finishes the rest; without it, `.swap` files are deleted;
//! 3. the old segments behind the first are renamed to `.deleted`, and the `.swap` files take the
//!    place of the first, the log last.
//!
//! Readers notice a replacement by `Inner::generation`, which is odd while one is under way: then files and what is
//! known of them do not fit each other.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::{CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, with_suffix};
use super::partition_log::{ClosedSegment, Inner, Log};
use super::state::ActiveState;

/// A segment is written in pieces of about this size.
const WRITE_BYTES: usize = 1 << 20;

/// The indexes that go with a `.log`, in the order in which they are renamed.
const INDEXES: [FileKind; 3] = [FileKind::Index, FileKind::TimeIndex, FileKind::TxnIndex];

/// A segment that is being written anew.
pub(super) struct Cleaned {
    log: File,
    path: PathBuf,
    written: u64,
    buffer: Vec<u8>,
    active: ActiveState,
    pub indexes: PendingIndexes,
}

impl Log {
    /// Writes the rest and the indexes; all `.cleaned` files are durable on return.
    pub(super) async fn finish_cleaned(
        &self,
        mut cleaned: Cleaned,
        base: i64,
        written_ms: i64,
    ) -> Result<ClosedSegment, LogError> {
        cleaned.flush().await?;
        self.check()?;
        cleaned.active.add_time_entry(&mut cleaned.indexes);
        let synced = cleaned.log.sync_data().await;
        synced.map_err(LogError::io("sync", &cleaned.path))?;
        let PendingIndexes { index, time_index, txn_index } = cleaned.indexes;
        for (kind, bytes) in INDEXES.into_iter().zip([index, time_index, txn_index]) {
            if kind == FileKind::TxnIndex && bytes.is_empty() {
                continue;
            }
            let path = with_suffix(&self.path(base, kind), CLEANED_SUFFIX);
            let io = |operation| LogError::io(operation, &path);
            let file = File::open(&path, &OpenOptions::REPLACE).await.map_err(io("create"))?;
            file.write_all_at(0, Bytes::from(bytes)).await.map_err(io("write"))?;
            file.sync_data().await.map_err(io("sync"))?;
        }
        Ok(ClosedSegment {
            base_offset: base,
            bytes: cleaned.written,
            max_timestamp: Some(cleaned.active.last_time_entry),
            written_ms,
        })
    }

    /// Removes the `.cleaned` files of a group. They are as large as a segment: on a full disk they would take the space
    /// that retention needs before it can free any.
    pub(super) async fn drop_cleaned(&self, base: i64) {
        if self.check().is_err() {
            return; // where this log was deleted, a new one of its name may have files of the same names
        }
        for kind in INDEXES.into_iter().chain([FileKind::Log]) {
            let path = with_suffix(&self.path(base, kind), CLEANED_SUFFIX);
            let doomed = with_suffix(&path, DELETED_SUFFIX);
            // What cannot be renamed goes when the log is prepared the next time.
            if fs::rename(&path, &doomed).await.is_ok() {
                self.store.reaper.add_file(doomed, Duration::ZERO);
            }
        }
    }

    /// Puts a cleaned segment in the place of its group. The caller holds the lock.
    pub(super) async fn swap_in(
        &self,
        group: &[ClosedSegment],
        cleaned: ClosedSegment,
    ) -> Result<(), LogError> {
        let base = cleaned.base_offset;
        for kind in INDEXES {
            let path = self.path(base, kind);
            rename(&with_suffix(&path, CLEANED_SUFFIX), &with_suffix(&path, SWAP_SUFFIX)).await?;
        }
        // This one is there, or the group would go with nothing in its place.
        let path = with_suffix(&self.path(base, FileKind::Log), CLEANED_SUFFIX);
        let swap = with_suffix(&self.path(base, FileKind::Log), SWAP_SUFFIX);
        fs::rename(&path, &swap).await.map_err(LogError::io("rename", &path))?;
        self.sync_own_dir().await?;
        let others: Vec<i64> = group[1..].iter().map(|segment| segment.base_offset).collect();
        let mut replacement = Replacement::begin(self);
        self.inner.borrow_mut().replace(group, cleaned);
        self.finish_swap(base, &others).await?;
        replacement.done = true;
        Ok(())
    }

    /// The number of replacements so far, twice, when none is under way.
    pub(super) async fn generation(&self) -> Result<u64, LogError> {
        loop {
            let generation = self.inner.borrow().generation;
            if generation.is_multiple_of(2) {
                return Ok(generation);
            }
            // who replaces holds it
            drop(self.lock().await?);
        }
    }

    /// Makes `.swap` files the segment `base`, in place of it and of the segments `others`.
    pub(super) async fn finish_swap(&self, base: i64, others: &[i64]) -> Result<(), LogError> {
        for other in others {
            for kind in FileKind::ALL {
                self.doom(*other, kind).await?;
            }
            self.store.files.close_segment(self.id, *other);
        }
        // Without `.swap` nothing says any more that these are replaced: they must not come back.
        if !others.is_empty() {
            self.sync_own_dir().await?;
        }
        for kind in INDEXES {
            let path = self.path(base, kind);
            rename(&with_suffix(&path, SWAP_SUFFIX), &path).await?;
        }
        let path = self.path(base, FileKind::Log);
        let swap = with_suffix(&path, SWAP_SUFFIX);
        if fs::exists(&swap).await.map_err(LogError::io("look for", &swap))? {
            // Were it replaced, all of it would be freed at once, by whoever closes it last.
            self.doom(base, FileKind::Log).await?;
            rename(&swap, &path).await?;
        }
        self.store.files.close_segment(self.id, base);
        self.sync_own_dir().await
    }

    pub(super) async fn sync_own_dir(&self) -> Result<(), LogError> {
        let dir = self.dir();
        fs::sync_dir(&**dir).await.map_err(LogError::io("sync", &dir))
    }
}

/// Renames a file if it is there.
async fn rename(from: &PathBuf, to: &PathBuf) -> Result<(), LogError> {
    match fs::rename(from, to).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.map_err(LogError::io("rename", from)),
    }
}

/// From here until it is dropped readers must not trust what they planned.
struct Replacement<'a> {
    log: &'a Log,
    done: bool,
}

impl Replacement<'_> {
    fn begin(log: &Log) -> Replacement<'_> {
        log.inner.borrow_mut().generation += 1;
        Replacement { log, done: false }
    }
}

impl Drop for Replacement<'_> {
    fn drop(&mut self) {
        let mut inner = self.log.inner.borrow_mut();
        inner.generation += 1;
        if !self.done {
            // Some files are swapped and some are not: preparing the log anew finishes it.
            inner.closed = None;
        }
    }
}

impl Cleaned {
    pub async fn create(of: &Log, base: i64) -> Result<Cleaned, LogError> {
        of.check()?;
        let path = with_suffix(&of.path(base, FileKind::Log), CLEANED_SUFFIX);
        let log = File::open(&path, &OpenOptions::REPLACE).await;
        let log = log.map_err(LogError::io("create", &path))?;
        Ok(Cleaned {
            log,
            path,
            written: 0,
            buffer: Vec::new(),
            active: ActiveState::new(base, 0),
            indexes: PendingIndexes::default(),
        })
    }

    /// Bytes of the batches pushed so far.
    pub fn bytes(&self) -> u64 {
        self.active.log_bytes.into()
    }

    /// Whether the format allows this batch too, and it is the first or all are within `bytes_max`.
    pub fn takes(&self, header: &record::BatchHeader, bytes_max: u64) -> bool {
        let bytes = u64::from(self.active.log_bytes) + header.size as u64;
        let is_near = header.last_offset() - self.active.base_offset <= i64::from(i32::MAX);
        is_near && (self.active.log_bytes == 0 || bytes <= bytes_max.min(i32::MAX as u64))
    }

    pub async fn push(&mut self, batch: &[u8], index_interval_bytes: u32) -> Result<(), LogError> {
        let header = record::BatchHeader::parse(batch)
            .map_err(|source| LogError::BadBatch { offset: self.active.base_offset, source })?;
        if !self.takes(&header, u64::MAX) {
            return Err(LogError::BatchTooLarge { bytes: header.size });
        }
        self.active.add_batch(&header, index_interval_bytes, &mut self.indexes);
        self.buffer.extend_from_slice(batch);
        if self.buffer.len() >= WRITE_BYTES { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), LogError> {
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        let len = bytes.len() as u64;
        let written = self.log.write_all_at(self.written, bytes).await;
        written.map_err(LogError::io("write", &self.path))?;
        self.written += len;
        Ok(())
    }
}

impl Inner {
    pub(super) fn replace(&mut self, group: &[ClosedSegment], cleaned: ClosedSegment) {
        let bases: Vec<i64> = group.iter().map(|segment| segment.base_offset).collect();
        let closed = self.closed.as_mut().expect("the log is prepared");
        closed.retain(|segment| !bases.contains(&segment.base_offset));
        let at = closed.partition_point(|segment| segment.base_offset < cleaned.base_offset);
        closed.insert(at, cleaned);
        let before: u64 = group.iter().map(|segment| segment.bytes).sum();
        self.state.closed_bytes = self.state.closed_bytes - before + cleaned.bytes;
        self.hints = Default::default();
        self.scrubbed_segment.take_if(|base| bases.contains(base));
        self.dirty.retain(|(base, kind), _| {
            *kind == FileKind::Snapshot && *base == cleaned.base_offset || !bases.contains(base)
        });
    }
}
