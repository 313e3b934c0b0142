//! Writes a new segment and swaps it in for a group of closed segments, for compaction and repair.
//!
//! A crash is safe at any point in these steps:
//!
//! 1. `.cleaned` files are written and synced. Recovery deletes any that it finds.
//! 2. They are renamed to `.swap`, the `.log` last. `.log.swap` commits the replacement: with it,
//!    recovery completes the remaining steps; without it, recovery deletes the `.swap` files.
//! 3. The old segments after the first are renamed to `.deleted`, and the `.swap` files replace the
//!    first, the `.log` last.
//!
//! Readers detect a replacement through `Segments::generation`. It is odd while a replacement is in
//! progress, when the files and the in-memory state disagree.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{self, File, OpenOptions};

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::{CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, with_suffix};
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::segments::{ClosedSegment, LargestTimestamp};
use super::state::ActiveState;

/// A segment is written in pieces of about this size.
const WRITE_BYTES: usize = 1 << 20;

/// The indexes that go with a `.log`, in the order in which they are renamed.
const INDEXES: [FileKind; 3] = [FileKind::Index, FileKind::TimeIndex, FileKind::TxnIndex];

/// A replacement segment that is being written.
pub(super) struct Cleaned {
    log: File,
    path: PathBuf,
    written: u64,
    buffer: Vec<u8>,
    active: ActiveState,
    pub indexes: PendingIndexes,
}

impl Log {
    /// Replaces `group` with the cleaned segment. The caller holds the lock.
    pub(super) async fn swap_in(
        &self,
        group: &[ClosedSegment],
        cleaned: ClosedSegment,
    ) -> Result<(), LogError> {
        let base = cleaned.base_offset;
        assert!(self.is_under_maintenance(), "replacing segment {base} while retention may run");
        assert_eq!(base, group[0].base_offset, "a replacement must begin where its group does");
        for kind in INDEXES {
            let path = self.dir.file(base, kind);
            rename(&with_suffix(&path, CLEANED_SUFFIX), &with_suffix(&path, SWAP_SUFFIX)).await?;
        }
        // This file must exist, or the group would be deleted without a replacement.
        let path = with_suffix(&self.dir.file(base, FileKind::Log), CLEANED_SUFFIX);
        let swap = with_suffix(&self.dir.file(base, FileKind::Log), SWAP_SUFFIX);
        let commit = async {
            fs::rename(&path, &swap).await.map_err(LogError::io("rename", &path))?;
            self.dir.sync_renames().await
        };
        let committed = commit.await;
        let others: Vec<i64> = group[1..].iter().map(|segment| segment.base_offset).collect();
        let mut replacement = Replacement::begin(self);
        // A failed commit may have taken effect, so it leaves the swap to the next listing too.
        committed?;
        self.replace_segments(group, cleaned);
        finish_swap(&self.dir, base, &others).await?;
        replacement.done = true;
        Ok(())
    }

    /// Replaces `group`, which may be empty, in memory, and forgets what was known about it.
    pub(super) fn replace_segments(&self, group: &[ClosedSegment], new: ClosedSegment) {
        let bases: Vec<i64> = group.iter().map(|segment| segment.base_offset).collect();
        let mut inner = self.inner.borrow_mut();
        inner.segments.replace(group, new);
        inner.indexes.note_replaced(new.base_offset);
        inner.corruption.forget_replaced(&bases);
        let kept = (new.base_offset, FileKind::Snapshot);
        self.dir.update_dirty(|it| {
            it.forget(|base, kind| bases.contains(&base) && (base, kind) != kept)
        });
    }

    /// Changes whenever a compaction, a repair or a rebuild may have removed batches.
    pub fn rewrites(&self) -> u64 {
        self.inner.borrow().segments.rewrites()
    }

    /// Waits until no replacement is in progress, and returns the generation, which is then even.
    pub(super) async fn generation(&self) -> Result<u64, LogError> {
        loop {
            let generation = self.inner.borrow().segments.generation();
            if generation.is_multiple_of(2) {
                return Ok(generation);
            }
            // The replacing task holds the lock.
            drop(self.lock().await?);
        }
    }
}

/// Renames the `.swap` files to segment `base`, replacing it and the segments in `others`.
pub(super) async fn finish_swap(dir: &LogDir, base: i64, others: &[i64]) -> Result<(), LogError> {
    for other in others {
        for kind in FileKind::ALL {
            dir.schedule_deletion(*other, kind).await?;
        }
        dir.close_segment(*other);
    }
    dir.schedule_deletion(base, FileKind::Unrepairable).await?;
    // Only `.log.swap` marks these segments as replaced, so their deletion must be durable
    // before it is renamed.
    if !others.is_empty() {
        dir.sync_renames().await?;
    }
    for kind in INDEXES {
        let path = dir.file(base, kind);
        rename(&with_suffix(&path, SWAP_SUFFIX), &path).await?;
    }
    let path = dir.file(base, FileKind::Log);
    let swap = with_suffix(&path, SWAP_SUFFIX);
    if fs::exists(&swap).await.map_err(LogError::io("stat", &swap))? {
        // Renaming over the old file would free all its blocks at once, on its last close.
        dir.schedule_deletion(base, FileKind::Log).await?;
        rename(&swap, &path).await?;
    }
    dir.close_segment(base);
    dir.sync_renames().await
}

/// Removes the `.cleaned` files of a group. They are as large as a segment, and on a full disk
/// they would use the space that retention needs before it can free any.
pub(super) async fn drop_cleaned(dir: &LogDir, base: i64) {
    if dir.check().is_err() {
        return; // If this log was deleted, a recreated one may use the same file names.
    }
    for kind in INDEXES.into_iter().chain([FileKind::Log]) {
        let path = with_suffix(&dir.file(base, kind), CLEANED_SUFFIX);
        let to_delete = with_suffix(&path, DELETED_SUFFIX);
        // A file that cannot be renamed is removed the next time the log is prepared.
        if fs::rename(&path, &to_delete).await.is_ok() {
            dir.store.reaper.add_file(to_delete, Duration::ZERO);
        }
    }
}

/// Renames a file if it exists.
async fn rename(from: &PathBuf, to: &PathBuf) -> Result<(), LogError> {
    match fs::rename(from, to).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.map_err(LogError::io("rename", from)),
    }
}

/// Keeps the generation odd until dropped, so that concurrent reads retry.
pub(super) struct Replacement<'a> {
    log: &'a Log,
    done: bool,
}

impl Replacement<'_> {
    fn begin(log: &Log) -> Replacement<'_> {
        log.inner.borrow_mut().segments.begin_swap();
        Replacement { log, done: false }
    }

    /// For one atomic rename, which leaves nothing to complete.
    pub fn of_one_file(log: &Log) -> Replacement<'_> {
        let mut replacement = Replacement::begin(log);
        replacement.done = true;
        replacement
    }
}

impl Drop for Replacement<'_> {
    fn drop(&mut self) {
        self.log.inner.borrow_mut().segments.end_swap(self.done);
    }
}

impl Cleaned {
    pub async fn create(dir: &LogDir, base: i64) -> Result<Cleaned, LogError> {
        dir.check()?;
        let path = with_suffix(&dir.file(base, FileKind::Log), CLEANED_SUFFIX);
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

    /// Writes the buffered batches and the indexes. All `.cleaned` files are durable on return.
    pub async fn finish(
        mut self,
        dir: &LogDir,
        written_ms: i64,
    ) -> Result<ClosedSegment, LogError> {
        let base = self.active.base_offset;
        self.flush().await?;
        dir.check()?;
        self.active.add_time_entry(&mut self.indexes);
        let synced = self.log.sync_data().await;
        synced.map_err(LogError::io("sync", &self.path))?;
        let PendingIndexes { index, time_index, txn_index } = self.indexes;
        let txn_index_bytes = txn_index.len() as u64;
        for (kind, bytes) in INDEXES.into_iter().zip([index, time_index, txn_index]) {
            let old = dir.file(base, kind);
            // An empty transaction index is only needed to replace an existing one.
            if kind == FileKind::TxnIndex
                && bytes.is_empty()
                && !fs::exists(&old).await.map_err(LogError::io("stat", &old))?
            {
                continue;
            }
            let path = with_suffix(&old, CLEANED_SUFFIX);
            let io = |operation| LogError::io(operation, &path);
            let file = File::open(&path, &OpenOptions::REPLACE).await.map_err(io("create"))?;
            file.write_all_at(0, Bytes::from(bytes)).await.map_err(io("write"))?;
            file.sync_data().await.map_err(io("sync"))?;
        }
        Ok(ClosedSegment {
            base_offset: base,
            bytes: self.written,
            max_timestamp: Some(LargestTimestamp::Exact(self.active.last_time_entry)),
            written_ms,
            txn_index_bytes,
        })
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
