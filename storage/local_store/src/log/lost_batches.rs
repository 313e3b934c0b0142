//! Finds the batches of lost ranges in files that no log state describes: the bytes past the end of
//! a log, and strays.
//!
//! A drive that was away may return with the last copy of an extent, which recovery would truncate
//! or overwrite. A log therefore saves its *protected* batches as a stray before its first write.
//!
//! Unlike a read of a log, the search continues after a corrupt batch or header. An unreadable
//! sector is an error, because it may pass.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use record::layout::BATCH_OVERHEAD;
use record::{BatchHeader, BatchView};
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{self, FileKind, PARTITION_METADATA, UNCONFIRMED_DIR_SUFFIX, segment_path};
use super::listing::Listing;
use super::lost_ranges::{LostRange, LostRanges};
use super::offset_index;
use super::partition_log::Log;
use super::read::SEARCH_BYTES;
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

    /// Withdraws [`Log::protect`] for offsets that the caller has stored elsewhere.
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
        let path = log.dir.file(base, FileKind::Log);
        save(log, Search::open(path, position, state.end_offset, &wanted).await?, &stray).await?;
    }
    log.inner.borrow_mut().protected = LostRanges::default();
    Ok(())
}

async fn save(log: &Log, mut search: Search<'_>, stray: &Path) -> Result<(), LogError> {
    let (store, finished) = (&log.dir.store, stray.join(PARTITION_METADATA));
    let _incomplete = store.setting_aside.clone();
    if !fs::exists(&finished).await.map_err(LogError::io("stat", &finished))? {
        let mut chunk = search.next_chunk().await?;
        if chunk.is_empty() {
            return Ok(());
        }
        store.create_log_dir(stray).await?;
        while let Some((first, _)) = chunk.first() {
            let path = segment_path(stray, first.base_offset, FileKind::Log);
            let bytes = Vec::from_iter(chunk.iter().map(|(_, batch)| &batch[..])).concat();
            fs::write_atomic(&path, &bytes).await.map_err(LogError::io("write", &path))?;
            chunk = search.next_chunk().await?;
        }
    }
    // An earlier attempt may have ended before the stray's name was durable.
    finish_stray(stray, &log.topic_id()).await?;
    store.report_unconfirmed_stray(stray);
    Ok(())
}

/// The first batches of `range` that the segments in a directory have.
pub async fn lost_batches_in(dir: &Path, range: LostRange) -> Result<FoundBatches, LogError> {
    let listed = fs::read_dir(dir).await.map_err(LogError::io("list", dir))?;
    let files = listed.iter().filter_map(|entry| file_names::parse(&entry.name));
    let bases: Vec<i64> = files.filter(|it| it.1 == FileKind::Log).map(|it| it.0).collect();
    let first = bases.partition_point(|base| *base <= range.base_offset).saturating_sub(1);
    let wanted = LostRanges::from_iter([range]);
    for &base in bases[first..].iter().take_while(|base| **base < range.end_offset) {
        let index = read_small(&segment_path(dir, base, FileKind::Index)).await?;
        let position = offset_index::lookup(&index.unwrap_or_default(), range.base_offset - base);
        let (path, position) = (segment_path(dir, base, FileKind::Log), position.unwrap_or(0));
        let found = Search::open(path, position.into(), base, &wanted).await?.next_chunk().await?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// A cursor over the wanted batches of one file.
struct Search<'a> {
    wanted: &'a LostRanges,
    file: File,
    path: PathBuf,
    file_bytes: u64,
    /// The last read, and its position.
    window: (u64, Bytes),
    position: u64,
    /// Where to look for a header if `position` has none: the last length may have been corrupt.
    unsearched: u64,
    /// The offset after the last plausible batch.
    end_offset: i64,
}

impl<'a> Search<'a> {
    async fn open(
        path: PathBuf,
        position: u64,
        end_offset: i64,
        wanted: &'a LostRanges,
    ) -> Result<Search<'a>, LogError> {
        let file = File::open(&path, &OpenOptions::READ).await;
        let file = file.map_err(LogError::io("open", &path))?;
        let file_bytes = file.len().await.map_err(LogError::io("stat", &path))?;
        let (window, unsearched) = ((0, Bytes::new()), position);
        Ok(Search { wanted, file, path, file_bytes, window, position, unsearched, end_offset })
    }

    /// Empty at the end of the search.
    async fn next_chunk(&mut self) -> Result<FoundBatches, LogError> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while bytes < CHUNK_BYTES
            && self.position < self.file_bytes
            && self.end_offset < self.wanted.end_offset()
        {
            if let Some((header, batch)) = self.step().await? {
                bytes += batch.len();
                chunk.push((header, batch));
            }
            runtime::task::yield_if_needed().await;
        }
        Ok(chunk)
    }

    /// Advances the cursor, and returns the batch that it has passed if that is wanted and valid.
    async fn step(&mut self) -> Result<Option<(BatchHeader, Bytes)>, LogError> {
        let at = self.position;
        let Some(header) = self.header_at(at).await? else {
            return self.find_header().await.map(|()| None);
        };
        (self.position, self.unsearched) = (at + header.size as u64, at + 1);
        let next = self.header_at(self.position).await?.map(|next| next.base_offset);
        // No checksum covers the base offset, but a corrupt one overlaps a neighbour.
        let overlaps_next = next.is_some_and(|next| next < header.next_offset());
        if header.base_offset < self.end_offset
            || (header.base_offset > self.end_offset && overlaps_next)
        {
            return Ok(None);
        }
        if !self.is_wanted(&header) {
            if next == Some(header.next_offset()) {
                self.end_offset = header.next_offset();
            }
            return Ok(None);
        }
        let batch = self.read(at, header.size).await?;
        if BatchView::parse(&batch).and_then(|it| it.verify_crc()).is_err() {
            return Ok(None);
        }
        (self.end_offset, self.unsearched) = (header.next_offset(), self.position);
        Ok(Some((header, batch)))
    }

    fn is_wanted(&self, batch: &BatchHeader) -> bool {
        let has_epoch = |range: LostRange| {
            range.leader_epoch == batch.partition_leader_epoch || Mutant::StrayOfAnyEpoch.is_on()
        };
        // A batch without records may only fill a gap in another replica's files.
        batch.records_count > 0 && self.wanted.at(batch.last_offset()).is_some_and(has_epoch)
    }

    /// Moves the cursor to the next bytes that look like a wanted header, or to the end.
    async fn find_header(&mut self) -> Result<(), LogError> {
        self.position = self.file_bytes;
        while self.unsearched < self.position {
            let bytes = self.read(self.unsearched, SEARCH_BYTES + BATCH_OVERHEAD).await?;
            let is_header = |bytes: &[u8]| parse(bytes).is_some_and(|it| self.is_wanted(&it));
            match bytes.windows(BATCH_OVERHEAD).position(is_header) {
                Some(distance) => {
                    self.position = self.unsearched + distance as u64;
                    self.unsearched = self.position + 1;
                }
                None => self.unsearched += SEARCH_BYTES as u64,
            }
            runtime::task::yield_if_needed().await;
        }
        Ok(())
    }

    async fn header_at(&mut self, position: u64) -> Result<Option<BatchHeader>, LogError> {
        let header = parse(&self.read(position, BATCH_OVERHEAD).await?);
        Ok(header.filter(|it| position + it.size as u64 <= self.file_bytes))
    }

    /// Returns fewer bytes at the end of the file.
    async fn read(&mut self, position: u64, bytes: usize) -> Result<Bytes, LogError> {
        let (start, window) = &self.window;
        if position < *start || position + bytes as u64 > start + window.len() as u64 {
            let read = self.file.read_at(position, bytes.max(SEARCH_BYTES)).await;
            self.window = (position, read.map_err(LogError::io("read", &self.path))?);
        }
        let rest = self.window.1.slice((position - self.window.0) as usize..);
        Ok(rest.slice(..bytes.min(rest.len())))
    }
}

/// A header whose offsets cannot overflow.
fn parse(bytes: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse_prefix(bytes).ok().filter(|it| (0..i64::MAX / 2).contains(&it.base_offset))
}
