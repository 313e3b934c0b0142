//! Finds the batches of lost ranges in files that no log state describes: the bytes past the end of
//! a log, and strays.
//!
//! A drive that was away may return with the last copy of an extent, which recovery would truncate
//! or overwrite. A log therefore saves its *protected* batches as a stray before its first write.
//!
//! An unreadable sector that may hold such a batch is an error, because it may pass.

use std::path::Path;

use bytes::Bytes;
use record::BatchHeader;
use runtime::{Mutant, fs};

use super::batch_search::{BatchSearch, FoundBatch};
use super::corruption::read_small;
use super::dir_batches::{scan, segments_in};
use super::error::LogError;
use super::file_names::{FileKind, PARTITION_METADATA, UNCONFIRMED_DIR_SUFFIX, segment_path};
use super::listing::Listing;
use super::lost_ranges::{LostRange, LostRanges};
use super::offset_index;
use super::partition_log::Log;
use super::removal::path_with_id;
use super::surplus::finish_stray;

/// Begins the name of a stray whose batches were not known to be committed. No topic's name can.
pub const UNCOMMITTED_PREFIX: &str = "uncommitted+";

/// A chunk ends with the batch that reaches this size.
const CHUNK_BYTES: usize = 1 << 20;
/// For the hash of the ranges that names their stray.
const FNV_PRIME: u128 = (1 << 88) + 0x13b;

/// Valid batches in ascending order, perhaps with gaps.
pub type FoundBatches = Vec<(BatchHeader, Bytes)>;

impl Log {
    /// Declares that the bytes past the end of the log may hold the last copy of this range. Takes
    /// effect when the directory is next reconciled.
    pub fn protect(&self, range: LostRange) {
        self.inner.borrow_mut().protected.add(range);
    }

    /// The ranges of [`Log::protect`] that have yet to be saved.
    pub fn protected(&self) -> LostRanges {
        self.inner.borrow().protected.clone()
    }

    /// Withdraws [`Log::protect`] for offsets that are deleted, or stored elsewhere.
    pub fn unprotect(&self, offsets: std::ops::Range<i64>) {
        self.inner.borrow_mut().protected.remove(offsets);
    }
}

/// Durably copies the protected batches to an unconfirmed stray. The caller holds the lock.
pub(super) async fn keep_protected(log: &Log, listing: &Listing<'_>) -> Result<(), LogError> {
    let (state, dir) = (log.state(), log.dir());
    let wanted: LostRanges =
        log.inner.borrow().protected.within(state.end_offset..i64::MAX).collect();
    let (base, position) = (state.active.base_offset, u64::from(state.active.log_bytes));
    if !wanted.is_empty()
        && listing.bytes(base, FileKind::Log) > position
        && !Mutant::LastCopyOverwritten.is_on()
    {
        // A recovery that fails later is repeated, and must not leave a stray each time.
        let fields =
            wanted.iter().flat_map(|it| [it.base_offset, it.end_offset, it.leader_epoch.into()]);
        let mix = |id: u128, field: i64| (id ^ field as u128).wrapping_mul(FNV_PRIME);
        let id = fields.fold(u128::from_be_bytes(log.topic_id()), mix);
        let name = format!("{UNCOMMITTED_PREFIX}{}", dir.file_name().unwrap_or_default().display());
        let stray = path_with_id(&dir.with_file_name(name), id, UNCONFIRMED_DIR_SUFFIX);
        let offsets = state.end_offset..wanted.end_offset();
        let search = BatchSearch::new(scan(&dir, base, position).await?, offsets);
        save(log, search, wanted, &stray).await?;
    }
    log.inner.borrow_mut().protected = LostRanges::default();
    Ok(())
}

async fn save(
    log: &Log,
    mut search: BatchSearch,
    mut wanted: LostRanges,
    stray: &Path,
) -> Result<(), LogError> {
    let (store, finished) = (&log.dir.store, stray.join(PARTITION_METADATA));
    let _incomplete = store.setting_aside.clone();
    if !fs::exists(&finished).await.map_err(LogError::io("stat", &finished))? {
        let mut chunk = next_chunk(&mut search, &mut wanted).await?;
        if chunk.is_empty() {
            return Ok(());
        }
        store.create_log_dir(stray).await?;
        while let Some((first, _)) = chunk.first() {
            let path = segment_path(stray, first.base_offset, FileKind::Log);
            let bytes = Vec::from_iter(chunk.iter().map(|(_, batch)| &batch[..])).concat();
            fs::write_atomic(&path, &bytes).await.map_err(LogError::io("write", &path))?;
            chunk = next_chunk(&mut search, &mut wanted).await?;
        }
    }
    // An earlier attempt may have ended before the stray's name was durable.
    finish_stray(stray, &log.topic_id()).await?;
    store.report_unconfirmed_stray(stray);
    Ok(())
}

/// The first batches of `range` that the segments in a directory have.
pub async fn lost_batches_in(dir: &Path, range: LostRange) -> Result<FoundBatches, LogError> {
    let bases = segments_in(dir).await?;
    let first = bases.partition_point(|base| *base <= range.base_offset).saturating_sub(1);
    for &base in bases[first..].iter().take_while(|base| **base < range.end_offset) {
        let index = read_small(&segment_path(dir, base, FileKind::Index)).await?;
        let position = offset_index::lookup(&index.unwrap_or_default(), range.base_offset - base);
        let scan = scan(dir, base, position.unwrap_or(0).into()).await?;

        let found = first_chunk(BatchSearch::new(scan, base..range.end_offset), range).await?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// The first batches of `range` in one segment. Bytes that cannot be searched end the chunk, and are
/// an error if they may hold its first batch.
async fn first_chunk(mut search: BatchSearch, range: LostRange) -> Result<FoundBatches, LogError> {
    let (mut chunk, mut wanted) = (Vec::new(), LostRanges::from_iter([range]));
    match extend_chunk(&mut chunk, &mut search, &mut wanted).await {
        Err(error) if chunk.is_empty() || !error.is_corruption() => Err(error),
        Ok(()) | Err(_) => Ok(chunk),
    }
}

/// Empty at the end of the search.
async fn next_chunk(
    search: &mut BatchSearch,
    wanted: &mut LostRanges,
) -> Result<FoundBatches, LogError> {
    let mut chunk = Vec::new();
    extend_chunk(&mut chunk, search, wanted).await?;
    Ok(chunk)
}

/// Removes the offsets that the search has passed from `wanted`.
async fn extend_chunk(
    chunk: &mut FoundBatches,
    search: &mut BatchSearch,
    wanted: &mut LostRanges,
) -> Result<(), LogError> {
    let mut bytes = 0;
    while bytes < CHUNK_BYTES
        && let Some(found) = next_batch(search, wanted).await?
    {
        wanted.remove(0..found.header.next_offset());
        bytes += found.header.size;
        chunk.push((found.header, found.bytes));
    }
    Ok(())
}

/// Bytes that cannot be searched are an error only if they may hold the first `wanted` offset.
async fn next_batch(
    search: &mut BatchSearch,
    wanted: &LostRanges,
) -> Result<Option<FoundBatch>, LogError> {
    let Some(first) = wanted.iter().next() else { return Ok(None) };
    let is_wanted = |batch: &BatchHeader| is_in_ranges(batch, wanted);
    match search.next(&is_wanted).await {
        Err(error) if error.is_corruption() => {
            let later = search.next_readable(&is_wanted).await?;
            later.filter(|it| it.header.base_offset <= first.base_offset).ok_or(error).map(Some)
        }
        found => found,
    }
}

fn is_in_ranges(batch: &BatchHeader, ranges: &LostRanges) -> bool {
    let has_epoch = |range: LostRange| {
        range.leader_epoch == batch.partition_leader_epoch || Mutant::StrayOfAnyEpoch.is_on()
    };
    // A batch without records may only fill a gap in another replica's files.
    batch.records_count > 0 && ranges.at(batch.last_offset()).is_some_and(has_epoch)
}
