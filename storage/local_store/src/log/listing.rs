//! The files in a log's directory, while it is reconciled with a state (`prepare.rs`).
//!
//! The holder has the log's lock. Invariant: an entry leaves the listing only after its file has
//! left the directory, and the listing has no file of an interrupted deletion or compaction.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use record::layout;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{
    self, CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, segment_path, with_suffix,
};
use super::log_dir::LogDir;
use super::offset_index;
use super::prepare::REBUILD_READ_BYTES;
use super::replacement::finish_swap;
use super::segment_scan::SegmentScan;
use super::segments::ClosedSegment;
use super::state::LogState;

type Files = BTreeMap<(i64, FileKind), Listed>;

/// The size and modification time of a listed file.
#[derive(Clone, Copy)]
struct Listed {
    bytes: u64,
    written_ms: i64,
}

/// The files of a directory, by base offset and kind.
pub(super) struct Listing<'a> {
    dir: &'a LogDir,
    /// The base offset of the active segment.
    active: i64,
    files: Files,
}

impl<'a> Listing<'a> {
    /// Lists the directory, and cleans up after interrupted deletions and compactions.
    pub async fn read(dir: &'a LogDir, active: i64) -> Result<Listing<'a>, LogError> {
        let (mut listing, mut swaps) = (Listing { dir, active, files: Files::new() }, Files::new());
        let parent = dir.path();
        for entry in fs::read_dir(&**parent).await.map_err(LogError::io("list", &parent))? {
            let path = parent.join(&entry.name);
            let listed = Listed { bytes: entry.len, written_ms: entry.modified_ms };
            if entry.name.ends_with(DELETED_SUFFIX) {
                dir.store.reaper.add_file(path, dir.delete_delay.get());
            } else if entry.name.ends_with(CLEANED_SUFFIX) {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            } else if let Some(name) = entry.name.strip_suffix(SWAP_SUFFIX) {
                swaps.extend(file_names::parse(name).map(|file| (file, listed)));
            } else if let Some(file) = file_names::parse(&entry.name) {
                listing.files.insert(file, listed);
            }
        }
        listing.finish_compactions(&swaps).await?;
        Ok(listing)
    }

    pub fn contains(&self, base: i64, kind: FileKind) -> bool {
        self.files.contains_key(&(base, kind))
    }

    /// The size of a file; 0 if it is missing.
    pub fn bytes(&self, base: i64, kind: FileKind) -> u64 {
        self.files.get(&(base, kind)).map_or(0, |listed| listed.bytes)
    }

    pub fn has_indexes(&self, base: i64) -> bool {
        self.contains(base, FileKind::Index) && self.contains(base, FileKind::TimeIndex)
    }

    /// The base offset and the size of each file of this kind, in order.
    pub fn of_kind(&self, kind: FileKind) -> impl DoubleEndedIterator<Item = (i64, u64)> {
        let files = self.files.iter().filter(move |(file, _)| file.1 == kind);
        files.map(|(file, listed)| (file.0, listed.bytes))
    }

    pub fn closed_segments(&self) -> Vec<ClosedSegment> {
        let closed = self.of_kind(FileKind::Log).filter(|(base, _)| *base < self.active);
        let segment = |(base_offset, bytes)| ClosedSegment {
            base_offset,
            bytes,
            max_timestamp: None,
            written_ms: self.files[&(base_offset, FileKind::Log)].written_ms,
            txn_index_bytes: self.bytes(base_offset, FileKind::TxnIndex),
        };
        closed.map(segment).collect()
    }

    /// Moves the segments after the active one to the directory `stray`.
    pub async fn move_later_segments(&mut self, stray: &Path) -> Result<(), LogError> {
        let later = self.of_kind(FileKind::Log).filter(|(base, _)| *base > self.active);
        for (base, _) in later.collect::<Vec<_>>() {
            let path = self.dir.file(base, FileKind::Log);
            let renamed = fs::rename(&path, segment_path(stray, base, FileKind::Log)).await;
            renamed.map_err(LogError::io("rename", &path))?;
            self.files.remove(&(base, FileKind::Log));
        }
        Ok(())
    }

    /// Removes segments after the active one, segments unknown to the state, and orphaned indexes.
    pub async fn remove_beyond(&mut self, state: &LogState) -> Result<(), LogError> {
        let active = self.active;
        // A log that was reset to a higher offset starts at its active segment; earlier files are
        // stale.
        let has_closed = state.closed_bytes > 0 || state.log_start_offset < active;
        let is_closed =
            |base: i64| has_closed && base < active && self.contains(base, FileKind::Log);
        let keep = |base: i64, kind: FileKind| match kind {
            FileKind::Snapshot => base == state.end_offset || base == active || is_closed(base),
            _ => base == active || is_closed(base),
        };
        let to_delete: Vec<(i64, FileKind)> =
            self.files.keys().filter(|(base, kind)| !keep(*base, *kind)).copied().collect();
        for (base, kind) in to_delete {
            let path = self.dir.file(base, kind);
            fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            self.files.remove(&(base, kind));
        }
        Ok(())
    }

    /// Finishes compactions that were committed (`.log.swap` is there) and undoes the others.
    async fn finish_compactions(&mut self, swaps: &Files) -> Result<(), LogError> {
        for ((base, kind), listed) in swaps {
            let path = with_suffix(&self.dir.file(*base, *kind), SWAP_SUFFIX);
            let Some(log) = swaps.get(&(*base, FileKind::Log)) else {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
                continue;
            };
            let mut listed = *listed;
            if *kind == FileKind::Log {
                let end_offset;
                (end_offset, listed.bytes) = self.end_of_swap(*base, &path, log.bytes).await?;
                let replaced: Vec<i64> = self
                    .files
                    .keys()
                    .filter(|(other, _)| *base < *other && *other < end_offset)
                    .map(|(other, _)| *other)
                    .collect();
                finish_swap(self.dir, *base, &replaced).await?;
                self.files.retain(|(other, _), _| !replaced.contains(other));
            }
            self.files.insert((*base, *kind), listed);
        }
        Ok(())
    }

    /// Returns the offset after the last in-order batch of a `.log.swap`, and the file's size. If
    /// no segment begins at that offset, writes an invalid header there so that reads fail.
    async fn end_of_swap(
        &self,
        base: i64,
        path: &Path,
        bytes: u64,
    ) -> Result<(i64, u64), LogError> {
        // A compacted group ends where a segment begins.
        let is_boundary = |offset| offset == self.active || self.contains(offset, FileKind::Log);
        let file = File::open(path, &OpenOptions { write: true, ..OpenOptions::READ }).await;
        let file = Rc::new(file.map_err(LogError::io("open", path))?);
        let read_bytes = REBUILD_READ_BYTES;
        let mut scan = SegmentScan::new(file.clone(), path.to_owned(), 0, bytes, read_bytes);
        let mut end_offset = base;
        let reason = loop {
            match scan.header().await {
                Ok(Some(header)) if header.base_offset < end_offset => break "offset goes back",
                Ok(Some(header)) if header.next_offset() > self.active => break "offset too high",
                Ok(Some(header)) => {
                    end_offset = header.next_offset();
                    scan.skip(&header);
                }
                Ok(None) if end_offset > base && is_boundary(end_offset) => {
                    return Ok((end_offset, bytes));
                }
                Ok(None) => break "unexpected end of file",
                Err(error) if error.is_corruption() => break "corrupt batch",
                Err(error) => return Err(error),
            }
        };
        let position = scan.position;
        tracing::error!(
            file = %path.display(), position, reason,
            "compacted segment is corrupt; reads past this position fail with CORRUPT_MESSAGE"
        );
        let mark = Bytes::from_static(&[0; layout::BATCH_OVERHEAD]);
        file.write_all_at(position, mark).await.map_err(LogError::io("write", path))?;
        self.truncate_swap_index(base, bytes).await?;
        Ok((end_offset, bytes.max(position + layout::BATCH_OVERHEAD as u64)))
    }

    /// Removes the index entries that point past the end of a `.log.swap`.
    async fn truncate_swap_index(&self, base: i64, log_bytes: u64) -> Result<(), LogError> {
        let path = with_suffix(&self.dir.file(base, FileKind::Index), SWAP_SUFFIX);
        // The index already has its final name, or does not exist.
        let Some(bytes) = read_small(&path).await? else { return Ok(()) };
        let count = bytes.len() / offset_index::ENTRY_BYTES;
        let is_within = |at| u64::from(offset_index::entry(&bytes, at).1) < log_bytes;
        let within = offset_index::partition_point(count, is_within) * offset_index::ENTRY_BYTES;
        let file = File::open(&path, &OpenOptions { write: true, ..OpenOptions::default() }).await;
        let file = file.map_err(LogError::io("open", &path))?;
        file.set_len(within as u64).await.map_err(LogError::io("truncate", &path))
    }
}
