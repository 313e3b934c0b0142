//! Reads that verify batches and leave them in their file, from which a socket sends them.
//!
//! The batches pass through one small buffer, which stays in the CPU's cache. This covers only the
//! plain case of a sequential reader of cached, synced batches. Everything else, errors included, is
//! left to [`Log::read`].
//!
//! Every reader verifies for itself. An earlier result would say nothing about pages that the kernel
//! has dropped and read again since.

use std::rc::Rc;

use bytes::{Buf, Bytes};
use record::{BatchHeader, layout};
use runtime::fs::{File, FileRange};

use super::file_names::FileKind;
use super::partition_log::Log;
use super::read::{READ_BYTES_MAX, ReadRequest};
use super::segments::Hint;

/// Copying fewer bytes costs less than the additional system calls. The simulator's logs are small.
const BYTES_MIN: usize = if cfg!(simulation) { 1 << 10 } else { 128 << 10 };
/// The size of the buffer.
const PIECE_BYTES: usize = if cfg!(simulation) { 700 } else { 256 << 10 };

/// Whole, verified batches of one segment. None of them is empty.
#[derive(Clone, Debug)]
pub struct BatchesInFile {
    pub range: FileRange,
    /// The offset for the next read.
    pub next_offset: i64,
    /// The number of records, without transaction markers.
    pub records: u64,
}

/// Reads a file front to back.
struct Pieces {
    file: Rc<File>,
    /// The position of `piece`.
    position: u64,
    end: u64,
    piece: Bytes,
}

impl Log {
    /// Like [`Log::read`], without a copy of the batches. `None` if the caller should use that.
    pub async fn read_in_place(&self, request: ReadRequest) -> Option<BatchesInFile> {
        let (generation, hint, segment_end, synced_end) = {
            let inner = self.inner.borrow();
            let hint = inner.segments.hint(request.offset)?;
            let is_plain = !inner.config.compact && inner.segments.generation().is_multiple_of(2);
            let is_listed = inner.segments.can_locate(request.offset);
            if !is_plain || !is_listed || request.offset < self.log_start_offset() {
                return None;
            }
            let place = inner.segments.place_of(request.offset);
            // A log that is reopened after a failure truncates what was not synced.
            let synced_end = inner.synced.end_offset.min(place.end_offset);
            (
                inner.segments.generation(),
                (place.base_offset == hint.base_offset).then_some(hint)?,
                place.limit,
                synced_end,
            )
        };
        let wanted = request.bytes_max.min(READ_BYTES_MAX);
        let wanted = wanted.min(segment_end.checked_sub(hint.position)? as usize);
        if wanted < BYTES_MIN || request.offset >= synced_end {
            return None;
        }
        let (file, _) = self.dir.open_required(hint.base_offset, FileKind::Log).await.ok()?;
        // Small reads from the disk would be slow.
        file.range(hint.position, wanted)?;
        let (position, end) = (hint.position, segment_end);
        let mut pieces = Pieces { file: file.clone(), position, end, piece: Bytes::new() };
        let (mut bytes, mut next_offset, mut records) = (0, request.offset, 0);
        while next_offset < request.offset_end
            && let Some(header) = pieces.header().await
        {
            let bytes_max =
                if bytes == 0 && request.min_one_batch { READ_BYTES_MAX } else { wanted };
            // No checksum covers the base offset, so it must follow from the previous batch.
            let is_next = header.base_offset == next_offset && header.last_offset_delta >= 0;
            let is_wanted = is_next && header.records_count > 0 && bytes + header.size <= bytes_max;
            if !is_wanted || header.next_offset() > synced_end || !pieces.verify(&header).await {
                break;
            }
            (bytes, next_offset) = (bytes + header.size, header.next_offset());
            records += header.data_records();
            runtime::task::yield_if_needed().await;
        }
        let mut inner = self.inner.borrow_mut();
        if bytes == 0
            || inner.segments.generation() != generation
            || !inner.segments.contains(hint.base_offset)
        {
            return None;
        }
        let (range, end) = (file.range(hint.position, bytes)?, hint.position + bytes as u64);
        inner.segments.add_hint(Hint { offset: next_offset, position: end, ..hint });
        let ahead = (segment_end - end).min(wanted as u64) as usize;
        if ahead >= BYTES_MIN {
            file.prefetch(end, ahead);
        }
        Some(BatchesInFile { range, next_offset, records })
    }
}

impl Pieces {
    /// Reads the next piece, unless `bytes_min` are at hand. `None` if the file lacks them.
    async fn fill(&mut self, bytes_min: usize, bytes_max: usize) -> Option<()> {
        if self.piece.len() < bytes_min {
            // Dropped first, so that its buffer is used again.
            self.piece = Bytes::new();
            let len = (self.end - self.position).min(bytes_max.min(PIECE_BYTES) as u64) as usize;
            self.piece = self.file.read_at(self.position, len).await.ok()?;
        }
        (self.piece.len() >= bytes_min).then_some(())
    }

    fn advance(&mut self, bytes: usize) {
        self.piece.advance(bytes);
        self.position += bytes as u64;
    }

    /// The header of the next batch; `None` at the end, or if it is corrupt.
    async fn header(&mut self) -> Option<BatchHeader> {
        self.fill(layout::BATCH_OVERHEAD, PIECE_BYTES).await?;
        BatchHeader::parse_prefix(&self.piece).ok()
    }

    /// Advances past the batch with this header. Returns whether its checksum is correct.
    async fn verify(&mut self, header: &BatchHeader) -> bool {
        self.advance(layout::ATTRIBUTES);
        let (mut left, mut sum) = (header.size - layout::ATTRIBUTES, 0);
        // The next batch may not be wanted, so the last piece of a large one ends with its header.
        let is_large = header.size >= PIECE_BYTES / 2;
        while left > 0 {
            let bytes_max = if is_large { left + layout::BATCH_OVERHEAD } else { PIECE_BYTES };
            if self.fill(1, bytes_max).await.is_none() {
                return false;
            }
            let bytes = left.min(self.piece.len());
            sum = record::crc32c_append(sum, &self.piece[..bytes]);
            self.advance(bytes);
            left -= bytes;
        }
        sum == header.crc
    }
}
