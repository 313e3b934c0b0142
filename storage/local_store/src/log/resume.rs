//! Finds the first valid batch after corruption, so that a replica can copy the rest of the log.
//!
//! The search covers one interval of the offset index at a time, so that a call ends soon. A batch
//! counts only if an ordinary read returns it.

use futures_util::future::LocalBoxFuture;
use record::BatchHeader;

use super::batch_search::{BatchSearch, FoundBatch};
use super::corruption::read_small;
use super::error::LogError;
use super::file_names::FileKind;
use super::holes::HoleKind;
use super::known_corruption::Corruption;
use super::offset_index;
use super::partition_log::Log;
use super::read::{Place, ReadRequest};
use super::segment_scan::SegmentScan;

/// Index entries that one search tries; the caller searches again from where it ended.
const INDEX_ENTRIES_MAX: usize = 4096;
/// If a read reaches none of so many valid batches, it does not reach the later ones either.
const READS_PER_INTERVAL_MAX: usize = 4;
const READ_BYTES: usize = 16 << 10;

/// Where reading continues after corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResumePoint {
    /// The records from the searched offset up to this one cannot be read.
    pub offset: i64,
    /// The offset to read. The index leads to a batch by its last offset; a read of an earlier
    /// one starts at the previous index entry and may run into the corruption again.
    pub read_offset: i64,
}

impl ResumePoint {
    fn at(offset: i64) -> ResumePoint {
        ResumePoint { offset, read_offset: offset }
    }
}

impl Log {
    /// Where reading continues at or after `offset`; at most the end of that offset's segment.
    /// Callers have tried every replica and skip the offsets before it, so a corrupt segment is
    /// durably marked as unrepairable.
    ///
    /// # Errors
    /// Those of [`Log::read`], except corruption; or the mark cannot be written.
    pub fn resume_point(&self, offset: i64) -> LocalBoxFuture<'_, Result<ResumePoint, LogError>> {
        Box::pin(async move {
            let point = self.find_resume_point(offset, Corruption::Everywhere).await?;
            let corrupt =
                self.known_holes().of(HoleKind::Unrepairable).rfind(|it| it.contains(&offset));
            if let Some(corrupt) = corrupt {
                self.mark_unrepairable(corrupt.start).await?;
            }
            Ok(point)
        })
    }

    /// Like [`Log::resume_point`], but notes the corruption only in memory, as `known`.
    pub(super) async fn find_resume_point(
        &self,
        offset: i64,
        known: Corruption,
    ) -> Result<ResumePoint, LogError> {
        loop {
            let generation = self.generation().await?;
            if offset >= self.end_offset() || self.first_header(offset).await?.is_some() {
                return Ok(ResumePoint::at(offset));
            }
            let place = self.find_segment(offset).await?;
            let found = match self.search_valid_batch(&place, offset).await {
                Err(error) if error.is_corruption() => Ok(ResumePoint::at(place.end_offset)),
                found => found,
            };
            if self.inner.borrow().segments.generation() == generation {
                self.note_corruption(place.base_offset, known);
                return found;
            }
        }
    }

    async fn search_valid_batch(
        &self,
        place: &Place,
        offset: i64,
    ) -> Result<ResumePoint, LogError> {
        let base = place.base_offset;
        let (file, path) = self.dir.open_required(base, FileKind::Log).await?;
        let mut entries = self.index_entries(base).await?;
        let after = entries.partition_point(|(last_offset, _)| *last_offset <= offset);
        let mut start = after.checked_sub(1).map_or(0, |nth| entries[nth].1);
        entries.push((place.end_offset - 1, place.limit));
        for (tried, (last_offset, next_start)) in entries[after..].iter().enumerate() {
            let scan = SegmentScan::new(file.clone(), path.clone(), start, place.limit, READ_BYTES);
            let mut search = BatchSearch::new(scan, base..place.end_offset).until(*next_start);
            let is_wanted = |it: &BatchHeader| place.holds(it) && it.last_offset() >= offset;
            for _ in 0..READS_PER_INTERVAL_MAX {
                let found = search.next_readable(&is_wanted).await?;
                let Some(FoundBatch { header, .. }) = found else { break };
                let read = self.first_header(header.last_offset()).await?;
                if read
                    .is_some_and(|it| (it.base_offset, it.crc) == (header.base_offset, header.crc))
                {
                    let (first, read_offset) = (header.base_offset, header.last_offset());
                    return Ok(ResumePoint { offset: first.max(offset), read_offset });
                }
            }
            if tried >= INDEX_ENTRIES_MAX && (offset..place.end_offset).contains(last_offset) {
                let valid = self.first_header(*last_offset).await?;
                if valid.is_none() {
                    return Ok(ResumePoint::at(last_offset + 1));
                }
            }
            start = *next_start;
            runtime::task::yield_if_needed().await;
        }
        Ok(ResumePoint::at(place.end_offset))
    }

    /// Last offset and position of each indexed batch of a segment.
    async fn index_entries(&self, base: i64) -> Result<Vec<(i64, u64)>, LogError> {
        let stored = read_small(&self.dir.file(base, FileKind::Index)).await?;
        let mut bytes = stored.unwrap_or_default().to_vec();
        let inner = self.inner.borrow();
        if base == inner.segments.state().active.base_offset {
            bytes.truncate(
                inner.segments.state().active.index_bytes as usize
                    - inner.segments.pending().index.len(),
            );
            bytes.extend_from_slice(&inner.segments.pending().index);
        }
        let entries = bytes.as_chunks::<{ offset_index::ENTRY_BYTES }>().0.iter().map(|entry| {
            let (relative_offset, position) = offset_index::entry(entry, 0);
            (base + i64::from(relative_offset), u64::from(position))
        });
        Ok(entries.collect())
    }

    /// The header of the batch that a read of `offset` returns; `None` if the read hits corruption.
    async fn first_header(&self, offset: i64) -> Result<Option<BatchHeader>, LogError> {
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
        match self.read(request).await {
            Ok(read) => Ok(BatchHeader::parse(&read.bytes).ok()),
            Err(error) if error.is_corruption() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
