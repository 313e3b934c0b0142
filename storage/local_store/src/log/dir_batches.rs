//! Finds the first and the last batch of a partition directory that no log has open.

use std::ops::RangeInclusive;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use record::BatchHeader;
use record::layout::BATCH_OVERHEAD;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{self, FileKind, segment_path};
use super::offset_index;
use super::read::SEARCH_BYTES;
use super::segment_scan::SegmentScan;

/// How a partition directory ends.
#[derive(Clone, Copy, Debug)]
pub enum LastBatch {
    /// Its segments hold nothing but zeros, or are too short for a batch.
    Empty,
    /// Its last segment with data has no valid batch, but a corrupt header may hide some. No offsets
    /// prove it redundant.
    Unreadable,
    /// The header of its last valid batch.
    Found(BatchHeader),
}

impl LastBatch {
    /// Whether a valid batch shows that the directory reaches `end_offset`.
    pub fn reaches(self, end_offset: i64) -> bool {
        matches!(self, LastBatch::Found(last) if last.next_offset() >= end_offset)
    }
}

/// The header of the first valid batch that begins a segment of a partition directory.
pub async fn first_batch_in(dir: &Path) -> Result<Option<BatchHeader>, LogError> {
    for entry in fs::read_dir(dir).await.map_err(LogError::io("list", dir))? {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        let mut cursor = scan(dir, base, 0).await?;
        match cursor.next_verified().await {
            // No checksum covers the base offset, which a power loss may have zeroed.
            Ok(Some((header, _))) if header.base_offset >= base => return Ok(Some(header)),
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(None)
}

/// The last valid batch in a partition directory, whatever any checkpoint says.
pub async fn last_batch_in(dir: &Path) -> Result<LastBatch, LogError> {
    let listed = match fs::read_dir(dir).await.map_err(LogError::io("list", dir)) {
        Err(error) if error.is_not_found() => return Ok(LastBatch::Empty),
        listed => listed?,
    };
    for entry in listed.iter().rev() {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        if let Some(batch) = search_last_batch(dir, base, true).await? {
            return Ok(LastBatch::Found(batch));
        }
        if entry.len >= BATCH_OVERHEAD as u64 && end_of_data(dir, base).await? > 0 {
            return Ok(LastBatch::Unreadable);
        }
    }
    Ok(LastBatch::Empty)
}

/// The position from which a segment reads as zeros, as after a power loss before a sync.
pub(super) async fn end_of_data(dir: &Path, base: i64) -> Result<u64, LogError> {
    let mut scan = scan(dir, base, 0).await?;
    let mut end = scan.remaining();
    while end > 0 {
        let start = end.saturating_sub(SEARCH_BYTES as u64);
        scan.seek(start);
        let bytes = match scan.peek((end - start) as usize).await {
            Err(error) if error.is_corruption() => return Ok(end),
            read => read?,
        };
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
        runtime::task::yield_if_needed().await;
    }
    Ok(0)
}

/// The header of the last batch of one segment, up to its first corrupt batch.
pub(super) async fn last_batch_of(dir: &Path, base: i64) -> Result<Option<BatchHeader>, LogError> {
    search_last_batch(dir, base, false).await
}

/// With `skips_corrupt`, the search continues after a batch whose checksum fails, and after a corrupt
/// header that follows a valid batch: a directory must not pass for shorter than it is.
async fn search_last_batch(
    dir: &Path,
    base: i64,
    skips_corrupt: bool,
) -> Result<Option<BatchHeader>, LogError> {
    let indexed = last_index_entry(dir, base).await?.map(|(_, position)| position);
    for position in indexed.into_iter().chain([0]) {
        let (mut scan, mut last) = (scan(dir, base, position).await?, None::<BatchHeader>);
        loop {
            let before = scan.position;
            match scan.next_verified().await {
                Ok(Some((header, _))) => last = Some(header),
                Err(error) if !error.is_corruption() => return Err(error),
                Err(_) if skips_corrupt && let Some(last) = last => {
                    // No checksum covers the batch's length.
                    scan.seek(before + 1);
                    let offsets = last.next_offset()..=base.saturating_add(u32::MAX.into());
                    skip_to_header(&mut scan, offsets).await?;
                }
                Err(_) if skips_corrupt && scan.position > before => {}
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

/// Advances to the next bytes that read as the header of a batch at one of these offsets, or else to
/// the end.
async fn skip_to_header(
    scan: &mut SegmentScan,
    offsets: RangeInclusive<i64>,
) -> Result<(), LogError> {
    let is_header = |bytes: &[u8]| {
        BatchHeader::parse_prefix(bytes).is_ok_and(|it| offsets.contains(&it.base_offset))
    };
    while scan.remaining() >= BATCH_OVERHEAD as u64 {
        let len = scan.remaining().min(SEARCH_BYTES as u64) as usize;
        let bytes = match scan.peek(len).await {
            Err(error) if error.is_corruption() => Bytes::new(),
            read => read?,
        };
        let found = bytes.windows(BATCH_OVERHEAD).position(is_header);
        scan.position += found.unwrap_or(len - BATCH_OVERHEAD + 1) as u64;
        if found.is_some() {
            return Ok(());
        }
        runtime::task::yield_if_needed().await;
    }
    scan.position += scan.remaining();
    Ok(())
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
