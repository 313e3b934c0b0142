//! Reads a partition directory that no log has open.

use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use record::BatchHeader;
use record::layout::BATCH_OVERHEAD;
use runtime::fs::{self, File, OpenOptions};

use super::batch_search::BatchSearch;
use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{self, FileKind, segment_path};
use super::offset_index;
use super::read::SEARCH_BYTES;
use super::segment_scan::SegmentScan;

/// One call of [`DirCursor::next`] ends with the batch that reaches this size.
const STEP_BYTES: u64 = 1 << 20;

/// A part of a directory's segments that holds records, or may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    /// A valid batch.
    Batch(BatchHeader),
    /// Bytes that are neither a valid batch nor all zero.
    Invalid {
        /// The offsets between the valid batches and segments around them. After the last one, they
        /// end with `i64::MAX`.
        offsets: Range<i64>,
        /// Their size.
        bytes: u64,
    },
}

/// A position in the segments of a directory. It keeps no file open.
#[derive(Clone, Copy, Debug, Default)]
pub struct DirCursor {
    /// The segments with a lower base offset are done.
    base_offset: i64,
    /// The end of the last valid batch in that segment, and the offset after it.
    position: u64,
    next_offset: i64,
}

impl DirCursor {
    /// The next parts of `dir`, in order; `None` at its end.
    ///
    /// # Errors
    /// Those bytes cannot be read or searched. The cursor then stays where it was.
    pub async fn next(&mut self, dir: &Path) -> Result<Option<Vec<Stored>>, LogError> {
        let bases = segments_in(dir).await?;
        let mut rest = bases.into_iter().filter(|base| *base >= self.base_offset);
        let Some(base) = rest.next() else { return Ok(None) };
        let end_offset = rest.next().unwrap_or(i64::MAX);

        let (start, mut offset) = match base == self.base_offset {
            true => (self.position, self.next_offset.max(base)),
            false => (0, base),
        };
        let mut between = scan(dir, base, start).await?;
        let end = start + between.remaining();
        let mut search = BatchSearch::new(scan(dir, base, start).await?, offset..end_of(base));

        let mut parts = Vec::new();
        let mut position = start;
        while position - start < STEP_BYTES {
            let Some(found) = search.next(&|_| true).await? else {
                parts.extend(invalid(&mut between, position..end, offset..end_offset).await?);
                *self = DirCursor { base_offset: base + 1, position: 0, next_offset: 0 };
                return Ok(Some(parts));
            };

            let skipped = offset..found.header.base_offset;
            parts.extend(invalid(&mut between, position..found.position, skipped).await?);
            parts.push(Stored::Batch(found.header));
            position = found.position + found.header.size as u64;
            offset = found.header.next_offset();
        }
        *self = DirCursor { base_offset: base, position, next_offset: offset };
        Ok(Some(parts))
    }
}

/// Describes bytes without a valid batch, unless they hold no record: a placeholder is too short for
/// one, and a power cut leaves zeros.
async fn invalid(
    scan: &mut SegmentScan,
    bytes: Range<u64>,
    offsets: Range<i64>,
) -> Result<Option<Stored>, LogError> {
    if bytes.end - bytes.start < BATCH_OVERHEAD as u64 {
        return Ok(None);
    }

    for start in bytes.clone().step_by(SEARCH_BYTES) {
        scan.seek(start);
        let read = scan.peek(SEARCH_BYTES.min((bytes.end - start) as usize)).await?;
        if read.iter().any(|byte| *byte != 0) {
            return Ok(Some(Stored::Invalid { offsets, bytes: bytes.end - bytes.start }));
        }
        runtime::task::yield_if_needed().await;
    }
    Ok(None)
}

/// Whether a directory has bytes that are or may have been a batch.
pub async fn has_batches_in(dir: &Path) -> Result<bool, LogError> {
    let mut cursor = DirCursor::default();
    while let Some(parts) = cursor.next(dir).await? {
        if !parts.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The offset after the last valid batch of a directory, whatever any checkpoint says.
pub async fn end_offset_in(dir: &Path) -> Result<Option<i64>, LogError> {
    for base in segments_in(dir).await?.into_iter().rev() {
        for position in search_starts(dir, base).await? {
            let mut search = BatchSearch::new(scan(dir, base, position).await?, base..end_of(base));
            let mut end_offset = None;
            while let Some(found) = search.next_readable(&|_| true).await? {
                end_offset = Some(found.header.next_offset());
            }
            if end_offset.is_some() {
                return Ok(end_offset);
            }
        }
    }
    Ok(None)
}

/// The base offsets of a directory's segments, in order.
pub(super) async fn segments_in(dir: &Path) -> Result<Vec<i64>, LogError> {
    let listed = fs::read_dir(dir).await.map_err(LogError::io("list", dir))?;
    let files = listed.iter().filter_map(|entry| file_names::parse(&entry.name));
    Ok(files.filter(|(_, kind)| *kind == FileKind::Log).map(|(base, _)| base).collect())
}

/// The end of the offsets that a segment can hold.
fn end_of(base: i64) -> i64 {
    base.saturating_add(1 << 32)
}

/// The header of the last batch of one segment, up to its first corrupt batch.
pub(super) async fn last_batch_of(dir: &Path, base: i64) -> Result<Option<BatchHeader>, LogError> {
    for position in search_starts(dir, base).await? {
        let (mut scan, mut last) = (scan(dir, base, position).await?, None);
        loop {
            match scan.next_verified().await {
                Ok(Some((header, _))) => last = Some(header),
                Err(error) if !error.is_corruption() => return Err(error),
                Ok(None) | Err(_) => break,
            }
            runtime::task::yield_if_needed().await;
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

/// The positions from which to look for a segment's last batch, the quicker one first.
async fn search_starts(dir: &Path, base: i64) -> Result<impl Iterator<Item = u64>, LogError> {
    Ok(last_index_entry(dir, base).await?.map(|(_, position)| position).into_iter().chain([0]))
}

/// The offset and the position in the last entry of a segment's index.
pub(super) async fn last_index_entry(
    dir: &Path,
    base: i64,
) -> Result<Option<(i64, u64)>, LogError> {
    let index = read_small(&segment_path(dir, base, FileKind::Index)).await?.unwrap_or_default();
    let entries = (0..index.len() / offset_index::ENTRY_BYTES).rev();
    // A power loss may leave zeros, and no entry points to the first batch.
    let last = entries.map(|at| offset_index::entry(&index, at)).find(|(_, at)| *at > 0);
    Ok(last.map(|(relative, position)| (base + i64::from(relative), u64::from(position))))
}

pub(super) async fn scan(dir: &Path, base: i64, position: u64) -> Result<SegmentScan, LogError> {
    let path = segment_path(dir, base, FileKind::Log);
    let file = File::open(&path, &OpenOptions::READ).await.map_err(LogError::io("open", &path))?;
    let bytes = file.len().await.map_err(LogError::io("stat", &path))?;
    Ok(SegmentScan::new(Rc::new(file), path, position, bytes, SEARCH_BYTES))
}
