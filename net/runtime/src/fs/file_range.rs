//! Bytes of a file that a socket can send without a copy.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::world;

/// The most ranges of one shard at a time. Each may keep a descriptor open.
const RANGES_MAX: usize = 256;

thread_local! {
    /// Cloned by each of the shard's ranges.
    static RANGES: Arc<()> = Arc::new(());
}

/// A range of an open file, for [`crate::net::TcpStream::send_file`]. It can be sent to other shards.
///
/// The socket shares the file's pages until its peer has received them. The bytes must therefore
/// never be rewritten, and the file be truncated only at multiples of [`TRUNCATION_BYTES`].
#[derive(Clone)]
pub struct FileRange {
    pub(crate) file: world::file::SharedFile,
    pub(crate) pos: u64,
    pub(crate) len: usize,
    _counted: Arc<()>,
}

/// The largest folio of the page cache, with pages of 4 KiB. A truncation within a folio zeroes its
/// rest, which a socket may have yet to send.
pub const TRUNCATION_BYTES: u64 = 2 << 20;

impl FileRange {
    /// `None` if the shard has too many ranges, or the bytes are not in the page cache.
    pub(super) fn new(file: &world::file::File, pos: u64, len: usize) -> Option<FileRange> {
        let _counted =
            RANGES.with(|it| (Arc::strong_count(it) <= RANGES_MAX).then(|| it.clone()))?;
        let range = FileRange { file: file.share(pos, len)?, pos, len, _counted };
        range.is_cached().then_some(range)
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no byte is left.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes and returns the first `len` bytes, or all if there are fewer.
    pub fn split_to(&mut self, len: usize) -> FileRange {
        let first = FileRange { len: len.min(self.len), ..self.clone() };
        self.advance(first.len);
        first
    }

    /// Copies the bytes into memory. Fails if the file has become shorter.
    pub async fn read(&self) -> io::Result<Bytes> {
        let bytes = self.file.read_at(self.pos, self.len).await?;
        if bytes.len() < self.len { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
    }

    pub(crate) fn is_cached(&self) -> bool {
        self.file.is_cached(self.pos, self.len)
    }

    pub(crate) fn advance(&mut self, len: usize) {
        (self.pos, self.len) = (self.pos + len as u64, self.len - len);
    }
}

impl std::fmt::Debug for FileRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes of a file at {}", self.len, self.pos)
    }
}
