//! Reads the batches of one segment or snapshot file, verifying each.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes, BytesMut};
use record::{BatchError, BatchHeader, layout};

use crate::error::ImportError;

const READ_BYTES: usize = 128 << 10;
/// A larger length field counts as corrupt, so it cannot make the reader load a whole segment.
const BATCH_BYTES_MAX: usize = 256 << 20;
/// How far after invalid bytes a valid batch is searched for. Preallocated files end in a gigabyte
/// of zeros.
const SEARCH_BYTES_MAX: u64 = 32 << 20;
/// The size of an entry of an offset index.
const INDEX_ENTRY_BYTES: u64 = 8;

/// A verified batch.
pub(super) type Batch = (BatchHeader, Bytes);

/// What a file holds at the reader's position.
pub(super) enum Found {
    Batch(BatchHeader),
    End,
    Invalid(String),
}

pub(super) struct SegmentFile {
    path: PathBuf,
    file: File,
    len: u64,
    /// The position of the first byte of `buffer`.
    pub position: u64,
    buffer: BytesMut,
    /// The offsets that the next batch may have; its checksum does not cover them.
    offsets: Range<i64>,
}

impl SegmentFile {
    pub fn open(path: &Path, offsets: Range<i64>) -> Result<SegmentFile, ImportError> {
        let file = File::open(path).map_err(ImportError::io(path))?;
        let len = file.metadata().map_err(ImportError::io(path))?.len();
        Ok(SegmentFile {
            path: path.to_owned(),
            file,
            len,
            position: 0,
            buffer: BytesMut::new(),
            offsets,
        })
    }

    /// Moves a new reader towards `offset` with the segment's index, unless that is wrong.
    pub fn seek(&mut self, offset: i64) -> Result<(), ImportError> {
        let relative = offset.saturating_sub(self.offsets.start);
        let indexed = indexed_position(&self.path.with_extension("index"), relative);
        self.position = indexed.unwrap_or(0).min(self.len);
        if !matches!(self.peek()?, Found::Batch(header) if header.base_offset <= offset) {
            self.position = 0;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Verifies the bytes at the position, and stays there.
    pub fn peek(&mut self) -> Result<Found, ImportError> {
        self.fill(layout::BATCH_OVERHEAD)?;
        if self.buffer.is_empty() {
            return Ok(Found::End);
        }
        let header = match BatchHeader::parse_prefix(&self.buffer) {
            Ok(header) => header,
            Err(error) => return Ok(Found::Invalid(error.to_string())),
        };
        let (first, last) = (header.base_offset, header.last_offset());
        if first < self.offsets.start || !(first..self.offsets.end).contains(&last) {
            return Ok(Found::Invalid(format!("offsets {first} to {last} are out of order")));
        }
        if header.size > BATCH_BYTES_MAX || header.size as u64 > self.len - self.position {
            return Ok(Found::Invalid(format!("a batch of {} bytes does not fit", header.size)));
        }
        self.fill(header.size)?;
        Ok(record::validate(&self.buffer)
            .map_or_else(|it| Found::Invalid(it.to_string()), Found::Batch))
    }

    /// Moves past the batch that [`SegmentFile::peek`] found.
    pub fn take(&mut self, header: BatchHeader) -> Batch {
        self.position += header.size as u64;
        self.offsets.start = header.next_offset();
        (header, self.buffer.split_to(header.size).freeze())
    }

    /// Moves from invalid bytes to the next valid batch, or to the end if there is none.
    pub fn skip_invalid(&mut self) -> Result<Option<BatchHeader>, ImportError> {
        self.reject_old_format()?;
        let limit = self.len.min(self.position + SEARCH_BYTES_MAX);
        while self.position + (layout::BATCH_OVERHEAD as u64) < limit {
            self.fill(layout::BATCH_OVERHEAD)?;
            let later = &self.buffer[layout::MAGIC + 1..];
            let candidate = later.iter().position(|byte| *byte == layout::MAGIC_V2 as u8);
            let skipped = candidate.map_or(later.len(), |at| at + 1);
            self.buffer.advance(skipped);
            self.position += skipped as u64;
            if let Found::Batch(header) = self.peek()? {
                return Ok(Some(header));
            }
        }
        self.position = self.len;
        self.buffer.clear();
        Ok(None)
    }

    /// Whether the position is at the zeros of a preallocated file rather than at a torn batch.
    pub fn is_at_zeros(&self) -> bool {
        self.buffer.iter().take(layout::BATCH_OVERHEAD).all(|byte| *byte == 0)
    }

    /// An error for the position.
    pub fn corruption(&self, problem: String) -> ImportError {
        ImportError::Corrupt { path: self.path.clone(), position: self.position, problem }
    }

    /// Messages in the formats before Kafka 0.11 must not pass for a torn tail.
    fn reject_old_format(&self) -> Result<(), ImportError> {
        let offset = self.buffer.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
        // A header that was torn before its magic byte continues with zeros.
        let mut message = self.buffer.iter().take(layout::BATCH_OVERHEAD).skip(layout::MAGIC);
        let is_first_message = self.position == 0 && message.any(|byte| *byte != 0);
        match BatchHeader::parse(&self.buffer) {
            Err(BatchError::Magic { magic: magic @ (0 | 1) })
                if is_first_message && offset.is_some_and(|it| self.offsets.contains(&it)) =>
            {
                let problem = format!(
                    "message format v{magic} is not supported; copy this topic with MirrorMaker"
                );
                Err(ImportError::invalid(&self.path, problem))
            }
            _ => Ok(()),
        }
    }

    /// Buffers `bytes` from the position on, or the rest of the file.
    fn fill(&mut self, bytes: usize) -> Result<(), ImportError> {
        let (had, left) = (self.buffer.len(), self.len - self.position);
        if had < bytes {
            self.buffer.resize(left.min(bytes.max(had + READ_BYTES) as u64) as usize, 0);
            let read = self.file.read_exact_at(&mut self.buffer[had..], self.position + had as u64);
            read.map_err(ImportError::io(&self.path))?;
        }
        Ok(())
    }
}

/// The position in the last index entry up to a relative offset. An active index ends in zeros.
fn indexed_position(path: &Path, relative_offset: i64) -> Option<u64> {
    let file = File::open(path).ok()?;
    let (mut entries, mut found) = (0..file.metadata().ok()?.len() / INDEX_ENTRY_BYTES, None);
    while !entries.is_empty() {
        let (middle, mut entry) = (entries.start.midpoint(entries.end), [0; 8]);
        file.read_exact_at(&mut entry, middle * INDEX_ENTRY_BYTES).ok()?;
        let entry = u64::from_be_bytes(entry);
        let (offset, position) = ((entry >> 32) as i64, u64::from(entry as u32));
        match position > 0 && offset <= relative_offset {
            true => (entries.start, found) = (middle + 1, Some(position)),
            false => entries.end = middle,
        }
    }
    found
}
