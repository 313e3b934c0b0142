//! Finds every valid batch of a segment file, also behind corrupt bytes and unreadable blocks.
//!
//! No checksum covers a batch's base offset or its length. The search therefore trusts a length only
//! if it leads to another header, and otherwise looks for a header at each byte. A batch is valid if
//! its checksum matches, and its offsets overlap neither neighbour. A whole Kafka batch within the
//! value of a corrupt one can pass for valid.

use std::ops::Range;

use bytes::Bytes;
use record::layout::BATCH_OVERHEAD;
use record::{BatchHeader, BatchView};

use super::error::LogError;
use super::read::SEARCH_BYTES;
use super::readable::next_block;
use super::segment_scan::SegmentScan;

/// A search is given up once the batches that it has rejected add up to this multiple of its bytes.
const REJECTED_BYTES_FACTOR_MAX: u64 = 4;
/// The position of the magic byte in a header, and its value.
const MAGIC: (usize, u8) = (16, 2);

/// A valid batch.
pub(super) struct FoundBatch {
    pub header: BatchHeader,
    pub bytes: Bytes,
    pub position: u64,
}

/// A cursor over the valid batches of one file, in ascending order.
pub(super) struct BatchSearch {
    scan: SegmentScan,
    /// The base offsets that the next batch may have.
    offsets: Range<i64>,
    /// No batch begins here or later.
    end: u64,
    /// Where to look for a header if the cursor has none: the last length may have been corrupt.
    unsearched: u64,
    rejected_bytes_left: u64,
}

impl BatchSearch {
    /// Searches from the cursor of `scan` for batches whose base offset is one of `offsets`.
    pub fn new(scan: SegmentScan, offsets: Range<i64>) -> BatchSearch {
        BatchSearch {
            // Larger offsets could overflow.
            offsets: offsets.start.max(0)..offsets.end.min(i64::MAX / 2),
            end: scan.position + scan.remaining(),
            unsearched: scan.position,
            rejected_bytes_left: scan.remaining() * REJECTED_BYTES_FACTOR_MAX,
            scan,
        }
    }

    /// Ends the search before the batches that begin at `position` or later.
    pub fn until(mut self, position: u64) -> BatchSearch {
        self.end = self.end.min(position);
        self
    }

    /// The next valid batch that `is_wanted`; `None` at the end. Other batches are not read.
    ///
    /// # Errors
    /// Corruption if bytes could not be searched: a block is unreadable, or too many bytes only look
    /// like batches. The next call continues after them.
    pub async fn next(
        &mut self,
        is_wanted: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<Option<FoundBatch>, LogError> {
        while self.unsearched < self.end && !self.offsets.is_empty() {
            match self.step(is_wanted).await {
                Ok(None) => runtime::task::yield_if_needed().await,
                Ok(found) => return Ok(found),
                Err(error) => {
                    self.skip_past(&error);
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// Like [`BatchSearch::next`], but passes the bytes that cannot be searched.
    pub async fn next_readable(
        &mut self,
        is_wanted: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<Option<FoundBatch>, LogError> {
        loop {
            match self.next(is_wanted).await {
                Err(error) if error.is_corruption() => runtime::task::yield_if_needed().await,
                found => return found,
            }
        }
    }

    /// The header after the batch that was just found, unless it is corrupt.
    pub async fn header_at_cursor(&self) -> Result<Option<BatchHeader>, LogError> {
        self.scan.header_ahead(0).await
    }

    fn skip_past(&mut self, error: &LogError) {
        self.unsearched = match error {
            LogError::Corrupt { position, .. } => next_block(*position).max(self.unsearched),
            _ => self.end,
        };
        self.scan.seek(self.unsearched);
    }

    /// Advances the cursor, and returns the batch that it has passed if that is wanted and valid.
    async fn step(
        &mut self,
        is_wanted: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<Option<FoundBatch>, LogError> {
        let position = self.scan.position;
        let Some(header) = self.plausible_header().await? else {
            self.find_header(is_wanted).await?;
            return Ok(None);
        };
        self.unsearched = position + 1;

        let bytes = match is_wanted(&header) {
            true => self.verified_bytes(&header).await?,
            false => None,
        };
        let next = self.scan.header_ahead(header.size).await?.map(|next| next.base_offset);
        self.scan.skip(&header);

        // A corrupt base offset leaves a gap on one side, and overlaps the other.
        let follows_gap = header.base_offset > self.offsets.start;
        let overlaps_next = next.is_some_and(|next| (1..header.next_offset()).contains(&next));
        if follows_gap && overlaps_next {
            return Ok(None);
        }
        if bytes.is_some() || next == Some(header.next_offset()) {
            self.offsets.start = header.next_offset();
        }
        if bytes.is_some() {
            self.unsearched = self.scan.position;
        }
        Ok(bytes.map(|bytes| FoundBatch { header, bytes, position }))
    }

    /// The header at the cursor, if the next batch can have it.
    async fn plausible_header(&mut self) -> Result<Option<BatchHeader>, LogError> {
        if self.scan.position >= self.end || self.scan.remaining() < BATCH_OVERHEAD as u64 {
            return Ok(None);
        }
        let bytes = self.scan.peek(BATCH_OVERHEAD).await?;
        Ok(self.parse(&bytes).filter(|it| it.size as u64 <= self.scan.remaining()))
    }

    /// The batch at the cursor, if its checksum matches.
    async fn verified_bytes(&mut self, header: &BatchHeader) -> Result<Option<Bytes>, LogError> {
        let bytes = self.scan.peek(header.size).await?;
        if BatchView::parse(&bytes).and_then(|it| it.verify_crc()).is_ok() {
            return Ok(Some(bytes));
        }

        let Some(left) = self.rejected_bytes_left.checked_sub(header.size as u64) else {
            self.unsearched = self.end;
            return Err(self.scan.corrupt("too many false headers".to_owned()));
        };
        self.rejected_bytes_left = left;
        Ok(None)
    }

    /// Searches one buffer of the unsearched bytes, and moves the cursor to a wanted header in it.
    async fn find_header(
        &mut self,
        is_wanted: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<(), LogError> {
        self.scan.seek(self.unsearched);
        if self.scan.remaining() < BATCH_OVERHEAD as u64 {
            self.unsearched = self.end;
            return Ok(());
        }

        self.scan.peek(BATCH_OVERHEAD).await?;
        let buffered = self.scan.buffered();
        let bytes = &buffered[..buffered.len().min(SEARCH_BYTES)];
        let remaining = self.scan.remaining();
        let is_header = |(distance, bytes): (usize, &[u8])| {
            let fits = |it: &BatchHeader| (distance + it.size) as u64 <= remaining;
            bytes[MAGIC.0] == MAGIC.1
                && self.parse(bytes).filter(fits).as_ref().is_some_and(is_wanted)
        };

        let found = bytes.windows(BATCH_OVERHEAD).enumerate().position(is_header);
        self.unsearched += found.unwrap_or(bytes.len() - BATCH_OVERHEAD + 1) as u64;
        self.scan.seek(self.unsearched);
        Ok(())
    }

    fn parse(&self, bytes: &[u8]) -> Option<BatchHeader> {
        BatchHeader::parse_prefix(bytes).ok().filter(|it| {
            let counts = 0..=i64::from(it.last_offset_delta) + 1;
            self.offsets.contains(&it.base_offset) && counts.contains(&it.records_count.into())
        })
    }
}
