//! Reading batches by offset, from the files. Consumers try `cached_read.rs` first.
//!
//! The positions of sequential readers are cached (`hints.rs`). Any other read looks up the index
//! and walks batch headers from there, for at most one index interval. Each large read prefetches
//! the next one. One call reads from one segment.
//!
//! Every returned batch is verified, because librdkafka does not check CRCs by default. The CRC
//! does not cover the base offset; a wrong one is detected when the batch overlaps a neighbour or
//! falls outside its segment. Nor does it cover the leader epoch (`epoch_check.rs`).

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::{BatchHeader, BatchView, layout};

use super::batch_search::BatchSearch;
use super::epoch_check::{Neighbours, with_epoch};
use super::error::LogError;
use super::file_names::FileKind;
use super::hints::Hint;
use super::index_rebuild::rebuild_if_unindexed;
use super::index_search::index_position;
use super::log_dir::LogDir;
use super::offset_index;
use super::partition_log::Log;
use super::segment_check::missing_offsets;
use super::segment_scan::SegmentScan;
use super::segments::Segments;

/// The maximum size of one read, unless a single batch is larger.
pub const READ_BYTES_MAX: usize = 16 << 20;
/// The read size while scanning for the first batch.
pub(super) const SEARCH_BYTES: usize = 64 << 10;

/// How far a read looks for its batch beyond a corrupt one: twice the default limit of a batch.
const HIDDEN_BYTES_MAX: u64 = 2 << 20;

/// The parameters of a read.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The first offset wanted. The first batch returned contains it or follows it.
    pub offset: i64,
    /// The size limit for the returned batches.
    pub bytes_max: usize,
    /// Return the first batch even if it exceeds `bytes_max`.
    pub min_one_batch: bool,
    /// Batches that begin here or later are not returned (a stable offset, or `i64::MAX`).
    pub offset_end: i64,
}

/// Whole batches from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatches {
    /// Batches as they are stored, concatenated; empty at the end of the log.
    pub bytes: Bytes,
    /// The offset for the next read.
    pub next_offset: i64,
}

/// The batches at a cursor that a read may return.
#[derive(Clone, Copy)]
pub(super) struct ValidBatches {
    /// Their size.
    pub end: usize,
    pub next_offset: i64,
    /// The leader epoch that the only batch should have, if it has another one.
    first_epoch: Option<i32>,
}

impl ValidBatches {
    /// The result of the read, given the stored `bytes` of the batches.
    pub fn corrected(self, bytes: Bytes) -> ReadBatches {
        let corrected = self.first_epoch.map(|epoch| with_epoch(&bytes, epoch));
        ReadBatches { bytes: corrected.unwrap_or(bytes), next_offset: self.next_offset }
    }
}

/// The segment that holds an offset, and the position to start scanning from.
pub(super) struct Place {
    pub base_offset: i64,
    /// Where the next segment begins, or the log ends.
    pub end_offset: i64,
    /// Bytes of batches that may be read.
    pub limit: u64,
    start: Start,
}

impl Place {
    /// Whether the batch's offsets lie within this segment.
    pub fn holds(&self, header: &BatchHeader) -> bool {
        self.base_offset <= header.base_offset
            && (header.base_offset..self.end_offset).contains(&header.last_offset())
    }

    /// Where the batch with `offset` should begin, if that is known without a search.
    pub fn expected_position(&self, offset: i64) -> Option<u64> {
        match self.start {
            Start::Exact(position) => Some(position),
            Start::From(_) | Start::Index(_) => (offset <= self.base_offset).then_some(0),
        }
    }

    /// The error for a segment whose batches end before `offset`.
    pub fn ends_before(&self, dir: &LogDir, offset: i64) -> LogError {
        let reason = missing_offsets(&(offset..self.end_offset));
        LogError::Corrupt {
            file: dir.file(self.base_offset, FileKind::Log),
            position: self.limit,
            reason,
        }
    }
}

#[derive(Clone, Copy)]
enum Start {
    /// A cached reader position: the wanted batch begins exactly here.
    Exact(u64),
    /// The wanted batch begins here or later.
    From(u64),
    /// Look up the index file, of which this many bytes are valid (`None`: all).
    Index(Option<u64>),
}

impl Start {
    /// The position in the segment file to start scanning from.
    async fn position(self, dir: &LogDir, base: i64, offset: i64) -> Result<u64, LogError> {
        match self {
            Start::Exact(position) | Start::From(position) => Ok(position),
            Start::Index(index_bytes) => index_position(dir, base, index_bytes, offset).await,
        }
    }
}

impl Log {
    /// Reads whole batches from an offset on.
    ///
    /// Fails with [`LogError::OutOfRange`] outside `log_start_offset..=end_offset`, and returns no
    /// batches at the end offset. Stops before a corrupt batch, or fails with [`LogError::Corrupt`]
    /// if that is the first one. Costs one copy from the page cache and one checksum pass.
    pub fn read(&self, request: ReadRequest) -> LocalBoxFuture<'_, Result<ReadBatches, LogError>> {
        Box::pin(async move {
            let offset = request.offset;
            self.inner.borrow().segments.check_range(offset)?;

            loop {
                if offset >= self.end_offset() {
                    return Ok(ReadBatches { bytes: Bytes::new(), next_offset: offset });
                }

                let generation = self.generation().await?;
                let place = self.find_segment(offset).await?;
                let read = self.read_at(&place, offset, &request).await;
                if self.inner.borrow().segments.generation() != generation {
                    // A segment was replaced meanwhile, so the read may mix old and new data.
                    continue;
                }

                match read {
                    Ok(Some(batches)) => return Ok(batches),
                    // Every segment's last batch ends where the next segment begins, even after
                    // compaction.
                    Ok(None) => return Err(place.ends_before(&self.dir, offset)),
                    Err(error) if error.is_corruption() => {
                        // The segment was deleted meanwhile, or its files are lost.
                        self.inner.borrow().segments.check_range(offset)?;
                        self.dir.check()?;
                        if self.inner.borrow().segments.contains(place.base_offset) {
                            return Err(error);
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Like [`Log::locate`], for a caller that reads the segment.
    pub(super) async fn find_segment(&self, offset: i64) -> Result<Place, LogError> {
        let place = self.locate(offset).await?;
        rebuild_if_unindexed(self, place.base_offset).await?;
        Ok(place)
    }

    /// The segment that holds `offset`, which lies before the end.
    pub(super) async fn locate(&self, offset: i64) -> Result<Place, LogError> {
        if !self.inner.borrow().segments.can_locate(offset) {
            let _permit = self.lock_prepared().await?;
            self.inner.borrow().segments.check_range(offset)?;
        }
        Ok(self.inner.borrow().segments.place_of(offset))
    }

    /// A cursor at the batch that contains `offset` or is the first after it, if there is one.
    pub(super) async fn scan_from(
        &self,
        place: &Place,
        offset: i64,
        read_bytes: usize,
    ) -> Result<Option<(SegmentScan, BatchHeader)>, LogError> {
        let base = place.base_offset;
        let (file, path) = self.dir.open_required(base, FileKind::Log).await?;
        let scan_at = |position| {
            SegmentScan::new(file.clone(), path.clone(), position, place.limit, read_bytes)
        };

        let mut scan = scan_at(place.start.position(&self.dir, base, offset).await?);
        if matches!(place.start, Start::Exact(_)) && !scan.begins_at(offset).await? {
            // Compaction left a gap here, or the hint is based on a misread batch length.
            let start = self.inner.borrow().segments.start_without_hint(base, offset);
            scan = scan_at(start.position(&self.dir, base, offset).await?);
        }

        let began = scan.position;
        let (passed, found) = match walk_to(&mut scan, place, offset).await {
            Err(error) if error.is_corruption() => {
                let end = scan.position + HIDDEN_BYTES_MAX;
                let hidden =
                    Box::pin(self.find_hidden(began..place.limit, end, place, offset)).await?;
                let (position, header) = hidden.ok_or(error)?;
                return Ok(Some((scan_at(position), header)));
            }
            walked => walked?,
        };

        if let Some(passed) = passed
            && found.is_none_or(|header| header.base_offset > offset)
        {
            // Either compaction left a gap here, or the previous batch's last offset is corrupt.
            scan_at(passed).verify().await?;
            if passed == began && offset > base {
                // Or its base offset is corrupt, which only its predecessor reveals.
                let start = self.inner.borrow().segments.start_without_hint(base, offset - 1);
                let earlier = start.position(&self.dir, base, offset - 1).await?;
                walk_to(&mut scan_at(earlier), place, offset).await?;
            }
        }
        Ok(found.map(|header| (scan, header)))
    }

    async fn read_at(
        &self,
        place: &Place,
        offset: i64,
        request: &ReadRequest,
    ) -> Result<Option<ReadBatches>, LogError> {
        let wanted = request.bytes_max.min(READ_BYTES_MAX);
        let read_bytes = match place.start {
            Start::Exact(_) => wanted.max(layout::BATCH_OVERHEAD),
            _ => wanted.clamp(layout::BATCH_OVERHEAD, SEARCH_BYTES),
        };
        let Some((scan, first)) = self.scan_from(place, offset, read_bytes).await? else {
            return Ok(None);
        };

        let position = scan.position;
        match self.read_from(scan, &first, place, request).await {
            // Its header may claim the offsets of the batches after it.
            Err(error) if error.is_corruption() => {
                let after = position + 1..place.limit;
                let end = position + HIDDEN_BYTES_MAX;
                let hidden = Box::pin(self.find_hidden(after, end, place, offset)).await?;
                let (position, first) = hidden.ok_or(error)?;

                let scan =
                    self.dir.scan(place.base_offset, position..place.limit, read_bytes).await?;
                Box::pin(self.read_from(scan, &first, place, request)).await.map(Some)
            }
            read => read.map(Some),
        }
    }

    /// Reads from the batch `first`, which is at the cursor.
    async fn read_from(
        &self,
        mut scan: SegmentScan,
        first: &BatchHeader,
        place: &Place,
        request: &ReadRequest,
    ) -> Result<ReadBatches, LogError> {
        let offset = request.offset;
        let nothing = ReadBatches { bytes: Bytes::new(), next_offset: offset };
        let is_too_large = first.size > request.bytes_max && !request.min_one_batch;
        if first.base_offset >= request.offset_end || is_too_large {
            return Ok(nothing);
        }

        let wanted = request.bytes_max.min(READ_BYTES_MAX);
        let wanted = (wanted.max(first.size) as u64).min(scan.remaining()) as usize;
        if scan.buffered().len() < first.size.max(wanted / 2) {
            scan.fill(first.size, wanted).await?;
        }

        let valid = self.valid_batches(&scan, wanted, request.offset_end, place).await?;
        let ValidBatches { end, next_offset, .. } = valid;
        if next_offset < request.offset_end {
            scan.prefetch(end, wanted);
        }

        let hint = Hint {
            offset: next_offset,
            base_offset: place.base_offset,
            position: scan.position + end as u64,
            batch_bytes: 0,
            read_from: offset,
        };
        self.inner.borrow_mut().segments.add_hint(hint);
        Ok(valid.corrected(scan.keep(end)))
    }

    /// Finds the batch that contains `offset` behind corrupt bytes, if it lies in `bytes` and begins
    /// before `end`. Returns its position.
    async fn find_hidden(
        &self,
        bytes: Range<u64>,
        end: u64,
        place: &Place,
        offset: i64,
    ) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let scan = self.dir.scan(place.base_offset, bytes, SEARCH_BYTES).await?;
        let mut search = BatchSearch::new(scan, place.base_offset..place.end_offset).until(end);
        let reaches_offset = |it: &BatchHeader| place.holds(it) && it.last_offset() >= offset;
        let found = search.next_readable(&reaches_offset).await?;
        let Some(found) = found.filter(|it| it.header.base_offset <= offset) else {
            return Ok(None);
        };

        // Only what follows confirms its base offset, and that it is no part of a corrupt batch's value.
        let found_end = found.position + found.header.size as u64;
        let next = match found_end == place.limit {
            true => Some(place.end_offset),
            false => search.header_at_cursor().await?.map(|it| it.base_offset),
        };
        Ok((next == Some(found.header.next_offset())).then_some((found.position, found.header)))
    }

    /// Finds the whole, valid batches that begin the buffered bytes of `scan`, within the limits.
    pub(super) async fn valid_batches(
        &self,
        scan: &SegmentScan,
        wanted: usize,
        offset_end: i64,
        place: &Place,
    ) -> Result<ValidBatches, LogError> {
        let bytes = scan.buffered();
        let mut valid = ValidBatches { end: 0, next_offset: place.base_offset, first_epoch: None };
        let mut before_last = valid;
        let mut previous = None;
        let mut next = scan.header_ahead(0).await?;

        while let Some(header) = next.filter(|header| place.holds(header)) {
            if header.base_offset < valid.next_offset {
                // Either of the two batches may be the corrupt one.
                return match before_last.end {
                    0 => Err(out_of_order(scan, &header)),
                    _ => Ok(before_last),
                };
            }
            let end = valid.end + header.size;
            if end > wanted.min(bytes.len()) || header.base_offset >= offset_end {
                break;
            }

            match BatchView::parse(&bytes[valid.end..]).and_then(|batch| batch.verify_crc()) {
                Ok(()) => {}
                Err(_) if valid.end > 0 => break,
                Err(error) => return Err(scan.corrupt(error.to_string())),
            }

            next = scan.header_ahead(end).await?;
            let known = Neighbours { previous: previous.as_ref(), next: next.as_ref() };
            let epoch = self.corrected_epoch(&header, known).await?;
            // A batch with a wrong epoch is returned alone, so that only it is copied.
            if valid.end > 0 && epoch.or(valid.first_epoch).is_some() {
                break;
            }

            before_last = valid;
            valid = ValidBatches { end, next_offset: header.next_offset(), first_epoch: epoch };
            previous = Some(header);
            runtime::task::yield_if_needed().await;
        }

        match valid.end {
            0 => Err(scan.corrupt("a batch changed while it was being read".to_owned())),
            _ => Ok(valid),
        }
    }
}

/// Advances to the batch that contains `offset` or is the first after it. Returns the position of
/// the last batch skipped, and the header of the batch found.
async fn walk_to(
    scan: &mut SegmentScan,
    place: &Place,
    offset: i64,
) -> Result<(Option<u64>, Option<BatchHeader>), LogError> {
    let mut passed = None;
    let mut next_offset = place.base_offset;
    while let Some(header) = scan.header().await? {
        if header.base_offset < next_offset || !place.holds(&header) {
            return Err(out_of_order(scan, &header));
        }
        if header.last_offset() >= offset {
            return Ok((passed, Some(header)));
        }

        passed = Some(scan.position);
        next_offset = header.next_offset();
        scan.skip(&header);
    }
    Ok((passed, None))
}

fn out_of_order(scan: &SegmentScan, header: &BatchHeader) -> LogError {
    scan.corrupt(format!("a batch with base offset {} is out of order", header.base_offset))
}

impl Segments {
    /// Finds the segment that holds `offset`. If that is a closed segment, the directory must have
    /// been listed.
    pub(super) fn place_of(&self, offset: i64) -> Place {
        let active = &self.state().active;
        let closed = self.closed();
        let after = closed.partition_point(|segment| segment.base_offset <= offset);

        let is_active = offset >= active.base_offset || closed.is_empty();
        let (base_offset, end_offset, limit) = if is_active {
            (active.base_offset, self.state().end_offset, u64::from(active.log_bytes))
        } else {
            let nth = after.saturating_sub(1);
            let end = closed.get(nth + 1).map_or(active.base_offset, |next| next.base_offset);
            (closed[nth].base_offset, end, closed[nth].bytes)
        };

        let start = match self.hint(offset) {
            Some(hint) if hint.base_offset == base_offset => Start::Exact(hint.position),
            _ => self.start_without_hint(base_offset, offset),
        };
        Place { base_offset, end_offset, limit, start }
    }

    /// In the active segment, checks the pending index entries before the index file.
    fn start_without_hint(&self, base_offset: i64, offset: i64) -> Start {
        let active = &self.state().active;
        let pending = &self.pending().index;
        if offset <= base_offset {
            return Start::From(0);
        }
        if base_offset != active.base_offset {
            return Start::Index(None);
        }

        match offset_index::lookup(pending, offset - base_offset) {
            Some(position) => Start::From(u64::from(position)),
            None => Start::Index(Some(u64::from(active.index_bytes) - pending.len() as u64)),
        }
    }
}
