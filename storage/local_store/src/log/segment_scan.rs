//! Walks the batches of one segment file, front to back, in bounded reads.
//!
//! A read ends before an unreadable block, which is corruption only for the batches that need it.

use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use record::{BatchHeader, BatchView, layout};
use runtime::fs::File;

use super::error::LogError;
use super::readable::{Readable, read_until_unreadable};

/// A shorter read takes little more time than handing it to another thread.
const PREFETCH_BYTES_MIN: usize = 64 << 10;

/// A cursor over `position..limit` of a `.log` file.
pub(crate) struct SegmentScan {
    file: Rc<File>,
    path: PathBuf,
    pub position: u64,
    limit: u64,
    read_bytes: usize,
    window: Bytes,
    window_start: u64,
}

impl SegmentScan {
    /// `read_bytes` is the size of each read, unless a batch is larger.
    pub fn new(
        file: Rc<File>,
        path: PathBuf,
        position: u64,
        limit: u64,
        read_bytes: usize,
    ) -> SegmentScan {
        let window = Bytes::new();
        SegmentScan { file, path, position, limit, read_bytes, window, window_start: position }
    }

    /// Supplies the bytes from the cursor on, which the caller has read.
    pub fn set_buffered(&mut self, bytes: Bytes) {
        self.window = bytes;
        self.window_start = self.position;
    }

    /// Moves the cursor, in either direction.
    pub fn seek(&mut self, position: u64) {
        self.position = position;
        if position < self.window_start {
            self.set_buffered(Bytes::new());
        }
    }

    /// The header of the batch at the cursor; `None` at the end.
    pub async fn header(&mut self) -> Result<Option<BatchHeader>, LogError> {
        if self.position >= self.limit {
            return Ok(None);
        }

        let bytes = self.peek(layout::BATCH_OVERHEAD).await?;
        let header =
            BatchHeader::parse_prefix(&bytes).map_err(|error| self.corrupt(error.to_string()))?;
        if header.size as u64 > self.limit - self.position {
            return Err(self.corrupt(format!(
                "a batch of {} bytes does not end within the segment",
                header.size
            )));
        }
        Ok(Some(header))
    }

    /// The header `distance` bytes after the cursor, without advancing; `None` at the end or if the
    /// header is corrupt.
    pub async fn header_ahead(&self, distance: usize) -> Result<Option<BatchHeader>, LogError> {
        let position = self.position + distance as u64;
        if position >= self.limit {
            return Ok(None);
        }

        let start = (position - self.window_start) as usize;
        if let Some(bytes) = self.window.get(start..start + layout::BATCH_OVERHEAD) {
            return Ok(BatchHeader::parse_prefix(bytes).ok());
        }

        let read = self.file.read_at(position, layout::BATCH_OVERHEAD).await;
        match read.map_err(LogError::read(&self.path, position)) {
            Ok(bytes) => Ok(BatchHeader::parse_prefix(&bytes).ok()),
            Err(error) if error.is_corruption() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether the batch at the cursor is the one that begins with `offset`.
    pub async fn begins_at(&mut self, offset: i64) -> Result<bool, LogError> {
        match self.header().await {
            Ok(header) => Ok(header.is_some_and(|header| header.base_offset == offset)),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Advances past the batch at the cursor.
    pub fn skip(&mut self, header: &BatchHeader) {
        self.position += header.size as u64;
    }

    /// Returns the whole batch at the cursor and advances past it.
    pub async fn next(&mut self) -> Result<Option<(BatchHeader, Bytes)>, LogError> {
        let Some(header) = self.header().await? else { return Ok(None) };
        let bytes = self.peek(header.size).await?;
        self.skip(&header);
        Ok(Some((header, bytes)))
    }

    /// Like [`SegmentScan::next`], but also verifies the batch's checksum.
    pub async fn next_verified(&mut self) -> Result<Option<(BatchHeader, Bytes)>, LogError> {
        let at = self.position;
        let Some((header, bytes)) = self.next().await? else { return Ok(None) };
        let verified = BatchView::parse(&bytes).and_then(|batch| batch.verify_crc());
        verified.map_err(|error| LogError::Corrupt {
            file: self.path.clone(),
            position: at,
            reason: error.to_string(),
        })?;
        Ok(Some((header, bytes)))
    }

    /// Verifies the checksum of the batch at the cursor and advances past it.
    pub async fn verify(&mut self) -> Result<(), LogError> {
        self.next_verified().await.map(drop)
    }

    /// The number of bytes after the cursor.
    pub fn remaining(&self) -> u64 {
        self.limit.saturating_sub(self.position)
    }

    /// Announces a read of up to `len` bytes, `distance` bytes after the cursor.
    pub fn prefetch(&self, distance: usize, len: usize) {
        let len = self.remaining().saturating_sub(distance as u64).min(len as u64) as usize;
        if len >= PREFETCH_BYTES_MIN {
            self.file.prefetch(self.position + distance as u64, len);
        }
    }

    /// The bytes after the cursor that are already in memory.
    pub fn buffered(&self) -> Bytes {
        let start = (self.position - self.window_start) as usize;
        if start < self.window.len() { self.window.slice(start..) } else { Bytes::new() }
    }

    /// The first `len` of those bytes, for a caller that keeps them longer than the scan.
    pub fn keep(&self, len: usize) -> Bytes {
        let start = (self.position - self.window_start) as usize;
        runtime::buffer_pool::slice(&self.window, start..start + len)
    }

    /// Exactly `len` bytes at the cursor. Fails if they extend past the limit.
    pub async fn peek(&mut self, len: usize) -> Result<Bytes, LogError> {
        self.fill(len, len).await?;
        let start = (self.position - self.window_start) as usize;
        Ok(self.window.slice(start..start + len))
    }

    /// Buffers `len` bytes at the cursor, or fewer if they are unreadable from there on. Fails with
    /// fewer than `len_min`.
    pub async fn fill(&mut self, len_min: usize, len: usize) -> Result<(), LogError> {
        let start = (self.position - self.window_start) as usize;
        if start + len <= self.window.len() {
            return Ok(());
        }
        if len_min as u64 > self.remaining() {
            return Err(self.corrupt("the file ends within a batch header".to_owned()));
        }

        let wanted = (self.read_bytes.max(len) as u64).min(self.remaining()) as usize;
        let read = read_until_unreadable(&self.file, self.position, wanted).await;
        let Readable { bytes, error } = read.map_err(LogError::read(&self.path, self.position))?;
        let end = self.position + bytes.len() as u64;
        self.set_buffered(bytes);

        match error {
            _ if self.window.len() >= len_min => Ok(()),
            Some(error) => Err(LogError::read(&self.path, end)(error)),
            None => {
                let file = self.path.clone();
                Err(LogError::Truncated { file, expected: self.limit, found: end })
            }
        }
    }

    pub fn corrupt(&self, reason: String) -> LogError {
        LogError::Corrupt { file: self.path.clone(), position: self.position, reason }
    }
}
