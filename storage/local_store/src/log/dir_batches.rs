//! Finds the first and the last batch of a partition directory that no log has open.

use std::ops::RangeInclusive;
use std::path::Path;
use std::rc::Rc;

use record::layout::BATCH_OVERHEAD;
use record::{BatchHeader, BatchView};
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{self, FileKind, segment_path};
use super::offset_index;
use super::read::SEARCH_BYTES;
use super::segment_scan::SegmentScan;

/// A search is given up once the batches that it has rejected add up to this multiple of its bytes.
const REJECTED_BYTES_FACTOR_MAX: u64 = 4;

/// How a partition directory ends.
#[derive(Clone, Copy, Debug)]
pub enum LastBatch {
    /// Its segments hold nothing but zeros, or are too short for a batch.
    Empty,
    /// Its last segment with data may hide batches: it has no valid one to search from, or cannot be
    /// searched to its end. No offsets prove it redundant.
    Unreadable,
    /// The header of its last valid batch, or of a later one within a corrupt batch's value.
    Found(BatchHeader),
}

impl LastBatch {
    /// Whether a valid batch shows that the directory reaches `end_offset`.
    pub fn reaches(self, end_offset: i64) -> bool {
        matches!(self, LastBatch::Found(last) if last.next_offset() >= end_offset)
    }
}

/// How a partition directory begins.
#[derive(Clone, Copy, Debug)]
pub struct FirstBatch {
    /// The first offset that it may hold: corrupt bytes can hide batches before `header`.
    pub start_offset: i64,
    /// The first valid batch that begins a segment, or else the directory's last batch.
    pub header: BatchHeader,
}

/// The beginning of a partition directory that ends with the batch `last`.
pub async fn first_batch_in(dir: &Path, last: BatchHeader) -> Result<FirstBatch, LogError> {
    let mut start_offset = last.base_offset;
    for entry in fs::read_dir(dir).await.map_err(LogError::io("list", dir))? {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        match scan(dir, base, 0).await?.next_verified().await {
            // No checksum covers the base offset, which a power loss may have zeroed.
            Ok(Some((header, _))) if offsets_of(base).contains(&header.base_offset) => {
                start_offset = start_offset.min(header.base_offset);
                return Ok(FirstBatch { start_offset, header });
            }
            Ok(None) => {}
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(Some(_)) | Err(_) => start_offset = start_offset.min(base),
        }
    }
    Ok(FirstBatch { start_offset, header: last })
}

/// The last valid batch in a partition directory, whatever any checkpoint says.
pub async fn last_batch_in(dir: &Path) -> Result<LastBatch, LogError> {
    let listed = match fs::read_dir(dir).await.map_err(LogError::io("list", dir)) {
        Err(error) if error.is_not_found() => return Ok(LastBatch::Empty),
        listed => listed?,
    };
    for entry in listed.iter().rev() {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        for position in search_starts(dir, base).await? {
            let scan = scan(dir, base, position).await?;
            match search_last_batch(scan, base, SearchFrom::ValidBatch).await {
                Ok(Some(batch)) => return Ok(LastBatch::Found(batch)),
                Ok(None) => {}
                Err(error) if error.is_corruption() => return Ok(LastBatch::Unreadable),
                Err(error) => return Err(error),
            }
        }
        if entry.len >= BATCH_OVERHEAD as u64 && end_of_data(dir, base).await? > 0 {
            return Ok(LastBatch::Unreadable);
        }
    }
    Ok(LastBatch::Empty)
}

/// The last valid batch of a directory that is [`LastBatch::Unreadable`], in whichever segment.
///
/// # Errors
/// Corruption if a segment after that batch cannot be searched to its end.
pub async fn last_valid_batch_in(dir: &Path) -> Result<Option<BatchHeader>, LogError> {
    for entry in fs::read_dir(dir).await.map_err(LogError::io("list", dir))?.iter().rev() {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        let last = search_last_batch(scan(dir, base, 0).await?, base, SearchFrom::Cursor).await?;
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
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

/// The offsets that a segment can hold.
fn offsets_of(base: i64) -> RangeInclusive<i64> {
    base..=base.saturating_add(u32::MAX.into())
}

/// The positions from which to look for a segment's last batch, the quicker one first.
async fn search_starts(dir: &Path, base: i64) -> Result<impl Iterator<Item = u64>, LogError> {
    Ok(last_index_entry(dir, base).await?.map(|(_, position)| position).into_iter().chain([0]))
}

/// Where a search begins to look for batches behind corrupt bytes.
#[derive(Clone, Copy, PartialEq)]
enum SearchFrom {
    Cursor,
    /// Until then it trusts the batches' lengths, and ends at a corrupt header.
    ValidBatch,
}

/// The last valid batch after the cursor, even behind corrupt bytes: a directory must not pass for
/// shorter than it is.
///
/// # Errors
/// Corruption if a sector is unreadable, or too many bytes only look like batches.
async fn search_last_batch(
    mut scan: SegmentScan,
    base: i64,
    from: SearchFrom,
) -> Result<Option<BatchHeader>, LogError> {
    let mut allowance = scan.remaining() * REJECTED_BYTES_FACTOR_MAX;
    // No checksum covers a batch's base offset or its length.
    let (mut offsets, mut last) = (offsets_of(base), None);
    while scan.remaining() >= BATCH_OVERHEAD as u64 {
        let header = BatchHeader::parse_prefix(&scan.peek(BATCH_OVERHEAD).await?).ok();
        let header = header.filter(|it| it.size as u64 <= scan.remaining());
        let is_searching = from == SearchFrom::Cursor || last.is_some();
        match header {
            Some(it) if offsets.contains(&it.base_offset) && is_valid(&mut scan, &it).await? => {
                (offsets, last) = (it.next_offset()..=*offsets.end(), header);
                scan.skip(&it);
            }
            Some(it) if !is_searching => scan.skip(&it),
            None if !is_searching => break,
            _ => {
                let rest = allowance.checked_sub(header.map_or(0, |it| it.size as u64));
                allowance =
                    rest.ok_or_else(|| scan.corrupt("too many false headers".to_owned()))?;
                scan.position += 1;
                skip_to_header(&mut scan, &offsets).await?;
            }
        }
        runtime::task::yield_if_needed().await;
    }
    Ok(last)
}

/// Whether the batch at the cursor has the right checksum. An unreadable sector is an error.
async fn is_valid(scan: &mut SegmentScan, header: &BatchHeader) -> Result<bool, LogError> {
    Ok(BatchView::parse(&scan.peek(header.size).await?).is_ok_and(|it| it.verify_crc().is_ok()))
}

/// Advances to the next bytes that read as the header of a batch at one of these offsets, or else
/// until no header fits.
async fn skip_to_header(
    scan: &mut SegmentScan,
    offsets: &RangeInclusive<i64>,
) -> Result<(), LogError> {
    let is_header = |bytes: &[u8]| {
        BatchHeader::parse_prefix(bytes).is_ok_and(|it| {
            let counts = 0..=i64::from(it.last_offset_delta) + 1;
            offsets.contains(&it.base_offset) && counts.contains(&it.records_count.into())
        })
    };
    while scan.remaining() >= BATCH_OVERHEAD as u64 {
        scan.peek(BATCH_OVERHEAD).await?;
        let buffered = scan.buffered();
        let bytes = &buffered[..buffered.len().min(SEARCH_BYTES)];
        let found = bytes.windows(BATCH_OVERHEAD).position(is_header);
        scan.position += found.unwrap_or(bytes.len() - BATCH_OVERHEAD + 1) as u64;
        if found.is_some() {
            break;
        }
        runtime::task::yield_if_needed().await;
    }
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
