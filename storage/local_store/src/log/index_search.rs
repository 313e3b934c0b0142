//! Binary search in an index file, without reading all of it.
//!
//! A corrupt index is treated as empty, so the lookup scans from the start of the segment.

use std::path::PathBuf;
use std::rc::Rc;

use record::{BatchHeader, layout};
use runtime::Mutant;
use runtime::fs::File;

use super::error::LogError;
use super::file_names::FileKind;
use super::log_dir::LogDir;
use super::offset_index;
use super::time_index::{self, TimestampOffset};

/// Once the search range has narrowed to this many entries, it is read at once.
const BLOCK_ENTRIES: usize = 256;

/// Index entries that a lookup tries, from the best one backwards, until one matches its batch.
const INDEX_ENTRIES_TRIED_MAX: usize = 4;

/// The valid part of an index file.
pub(super) struct IndexFile {
    file: Rc<File>,
    path: PathBuf,
    base: i64,
    bytes: u64,
}

/// Where to begin the search for an offset, from the index file.
///
/// The index has no checksum, and a wrong entry could silently skip batches. So an entry is
/// used only if the batch that it points to has its offset.
pub(super) async fn index_position(
    dir: &LogDir,
    base: i64,
    index_bytes: Option<u64>,
    offset: i64,
) -> Result<u64, LogError> {
    // Without an index the segment is walked from its start.
    let Some(index) = IndexFile::open(dir, base, FileKind::Index, index_bytes).await? else {
        return Ok(0);
    };
    let (segment, _) = dir.open_required(base, FileKind::Log).await?;

    let mut wanted = offset - base;
    let mut fallback = 0;
    for _ in 0..INDEX_ENTRIES_TRIED_MAX {
        let before = |entry: &[u8]| i64::from(offset_index::entry(entry, 0).0) <= wanted;
        let Some(entry) = index.last_entry(offset_index::ENTRY_BYTES, before).await? else {
            return Ok(0);
        };
        let (relative, position) = offset_index::entry(&entry, 0);
        let relative = i64::from(relative);
        let position = u64::from(position);

        let Ok(bytes) = segment.read_at(position, layout::BATCH_OVERHEAD).await else {
            // The caller's own read reports the error.
            return Ok(position);
        };
        fallback = match BatchHeader::parse_prefix(&bytes) {
            Ok(header) if header.last_offset() == base + relative => return Ok(position),
            _ if Mutant::IndexPointsTooFar.is_on() => return Ok(position),
            // The segment is probably what is corrupt: fail there instead of walking all of it.
            Err(_) if bytes.len() == layout::BATCH_OVERHEAD => position,
            _ => 0,
        };
        wanted = relative - 1;
    }
    Ok(fallback)
}

impl IndexFile {
    /// Opens an index of which `bytes` are valid (`None`: all). Returns `None` if it is missing.
    pub async fn open(
        dir: &LogDir,
        base: i64,
        kind: FileKind,
        bytes: Option<u64>,
    ) -> Result<Option<IndexFile>, LogError> {
        let (file, path) = match dir.open(base, kind, false).await {
            Err(error) if error.is_not_found() => return Ok(None),
            opened => opened?,
        };
        let bytes = match bytes {
            Some(bytes) => bytes,
            None => file.len().await.map_err(LogError::io("stat", &path))?,
        };
        Ok(Some(IndexFile { file, path, base, bytes }))
    }

    /// The last entry of a time index at or before `timestamp`.
    pub async fn time_entry(&self, timestamp: i64) -> Result<Option<TimestampOffset>, LogError> {
        let before = |entry: &[u8]| time_index::entry(entry, 0).0 <= timestamp;
        let found = self.last_entry(time_index::ENTRY_BYTES, before).await?;
        let found = found.map(|entry| time_index::entry(&entry, 0));
        Ok(found.map(|(timestamp, relative)| TimestampOffset {
            timestamp,
            offset: self.base + i64::from(relative),
        }))
    }

    async fn last_entry(
        &self,
        entry_bytes: usize,
        before: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, LogError> {
        let IndexFile { file, path, bytes: index_bytes, .. } = self;
        let read = async |first: usize, count: usize| {
            let wanted = count * entry_bytes;
            let position = (first * entry_bytes) as u64;
            let bytes = file.read_at(position, wanted).await;
            match bytes.map_err(LogError::read(path, position)) {
                Err(error) if error.is_corruption() => Ok(None),
                read => read.map(|bytes| (bytes.len() >= wanted).then_some(bytes)),
            }
        };

        let mut low = 0;
        let mut high = *index_bytes as usize / entry_bytes;
        let mut found = None;
        while high - low > BLOCK_ENTRIES {
            let middle = low + (high - low) / 2;
            let Some(entry) = read(middle, 1).await? else { return Ok(None) };
            if before(&entry) {
                found = Some(entry.to_vec());
                low = middle + 1;
            } else {
                high = middle;
            }
        }

        if high > low {
            let Some(block) = read(low, high - low).await? else { return Ok(None) };
            let entries = block.chunks_exact(entry_bytes);
            if let Some(last) = entries.take_while(|entry| before(entry)).last() {
                found = Some(last.to_vec());
            }
        }
        Ok(found)
    }
}
