//! Buffered files.

use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;

use super::mirror::{Access, MirroredFile, mirror_of_file};
use super::{ALIGNMENT, AlignedBuf, DriveWatch};
use crate::world;

/// The smallest part of a file that is worth freeing by itself.
pub const TRUNCATION_BYTES: u64 = 2 << 20;

/// What a large read does with bytes that the page cache lacks.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum PageCache {
    /// Leaves a copy there.
    Fill,
    /// Reads them directly if the file system allows it, which takes a fraction of the CPU time.
    Bypass,
}

/// How to open a [`File`].
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenOptions {
    /// Readable.
    pub read: bool,
    /// Writable.
    pub write: bool,
    /// Create the file if it does not exist (needs `write`).
    pub create: bool,
    /// Create the file, and fail if it exists (needs `write`).
    pub create_new: bool,
    /// Truncate to length zero (needs `write`).
    pub truncate: bool,
}

impl OpenOptions {
    /// For reading.
    pub const READ: OpenOptions =
        OpenOptions { read: true, write: false, create: false, create_new: false, truncate: false };
    /// For reading and writing; created if missing.
    pub const READ_WRITE_CREATE: OpenOptions =
        OpenOptions { read: true, write: true, create: true, create_new: false, truncate: false };
    /// For writing an empty file; created if missing, truncated otherwise.
    pub const REPLACE: OpenOptions =
        OpenOptions { read: false, write: true, create: true, create_new: false, truncate: true };
}

/// The cause inside the error of a write whose sync has failed. As after a failed
/// [`File::sync_data`], the state of the whole file on disk is unknown.
#[derive(Debug, thiserror::Error)]
#[error("failed to sync: {0}")]
pub struct FailedSync(io::Error);

impl FailedSync {
    pub(crate) fn wrap(error: io::Error) -> io::Error {
        io::Error::other(FailedSync(error))
    }

    /// Whether a write has failed for this cause.
    pub fn caused(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<FailedSync>())
    }
}

/// A file read and written through the page cache. Operations may overlap; each takes `&self`.
///
/// Dropping it closes the descriptor once the operations in progress have ended.
pub struct File(Opened);

/// The futures of a mirrored file are boxed, so that they do not enlarge those of plain files.
enum Opened {
    Plain(world::file::File),
    Mirrored(Rc<MirroredFile>),
}

impl File {
    /// Opens `path`.
    pub async fn open(path: impl AsRef<Path>, options: &OpenOptions) -> io::Result<File> {
        Ok(File(match mirror_of_file(path.as_ref()) {
            Some((mirror, name)) => {
                let open = MirroredFile::open(&mirror, name, Access::Buffered(*options));
                Opened::Mirrored(Box::pin(open).await?)
            }
            None => Opened::Plain(world::file::File::open(path.as_ref(), options).await?),
        }))
    }

    /// Up to `len` bytes from `pos`; fewer only at the end of the file. One copy, from the page
    /// cache into the result.
    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        match &self.0 {
            Opened::Plain(file) => file.read_at(pos, len).await,
            Opened::Mirrored(file) => Box::pin(file.read_at(pos, len)).await,
        }
    }

    /// Writes all of `bytes` at `pos`, extending the file as needed. In the page cache when it
    /// returns, not on stable storage. A bulk write may sync the file for the sake of the drive's
    /// queue, so a caller that keeps the file after an error must check for [`FailedSync`].
    pub async fn write_all_at(&self, pos: u64, bytes: Bytes) -> io::Result<()> {
        self.write_vectored_at(pos, vec![bytes]).await
    }

    /// Writes all of `bufs` one after another from `pos`, as one operation where possible.
    pub async fn write_vectored_at(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match &self.0 {
            Opened::Plain(file) => file.write_at(pos, bufs).await,
            Opened::Mirrored(file) => Box::pin(file.write_at(pos, &bufs)).await,
        }
    }

    /// Writes all of `bufs` from `pos` into the page cache, on the calling thread. On return the
    /// bytes survive a crash of this process. It takes microseconds, but stalls the shard if the
    /// file system blocks, so it is only for small files that are overwritten in place.
    pub fn write_cached(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match &self.0 {
            Opened::Plain(file) => file.write_cached(pos, bufs),
            Opened::Mirrored(file) => file.write_cached(pos, &bufs),
        }
    }

    /// Prepares the first `len` bytes in the background, so that cached writes to them do not wait
    /// for the file system's journal. That lasts until the kernel writes the pages back.
    ///
    /// The file may grow to `len` with zeros. It must be readable, and must not shrink afterwards.
    pub fn prepare_cached(&self, len: usize) {
        match &self.0 {
            Opened::Plain(file) => file.prepare_cached(len),
            Opened::Mirrored(file) => file.prepare_cached(len),
        }
    }

    /// As [`File::write_cached`], without blocking the shard. That costs two thread switches.
    pub async fn write_cached_beside(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match &self.0 {
            Opened::Plain(file) => file.write_cached_beside(pos, bufs).await,
            Opened::Mirrored(file) => Box::pin(file.write_cached_beside(pos, &bufs)).await,
        }
    }

    /// Makes the content and length of the file durable (`fdatasync`). After an error the state on
    /// disk is unknown, and a successful retry proves nothing: stop.
    pub async fn sync_data(&self) -> io::Result<()> {
        match &self.0 {
            Opened::Plain(file) => file.sync_data().await,
            Opened::Mirrored(file) => Box::pin(file.sync_data()).await,
        }
    }

    /// Truncates or extends (with zeros) to `len` bytes.
    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        match &self.0 {
            Opened::Plain(file) => file.set_len(len).await,
            Opened::Mirrored(file) => Box::pin(file.set_len(len)).await,
        }
    }

    /// Watches the drive that holds the file.
    pub fn watch_drive(&self) -> io::Result<DriveWatch> {
        Ok(DriveWatch(match &self.0 {
            Opened::Plain(file) => file.queue(),
            Opened::Mirrored(file) => file.queue()?,
        }))
    }

    /// Frees the end of a file that is to be deleted, and returns the length that is left. Freeing a
    /// large file at once would hold the file system's journal, and with the mount option `discard`
    /// the drive, for so long that commits stall.
    pub async fn free_step(&self) -> io::Result<u64> {
        let DriveWatch(queue) = self.watch_drive()?;
        let left = self.len().await?.saturating_sub(queue.truncation_bytes());
        self.set_len(left).await?;
        if queue.is_limited() {
            // The journal's next commit would otherwise discard the blocks of many steps at once.
            self.sync_data().await?;
        }
        Ok(left)
    }

    /// The length in bytes.
    pub async fn len(&self) -> io::Result<u64> {
        match &self.0 {
            Opened::Plain(file) => file.len().await,
            Opened::Mirrored(file) => Box::pin(file.len()).await,
        }
    }

    /// Fills the empty buffer `into` with `len` bytes from the aligned position `pos`, or with fewer
    /// at the end of the file.
    pub async fn read_into(
        &self,
        pos: u64,
        len: usize,
        mut into: AlignedBuf,
        page_cache: PageCache,
    ) -> io::Result<AlignedBuf> {
        assert!(pos.is_multiple_of(ALIGNMENT as u64), "position {pos} is not aligned");
        assert!(into.is_empty() && len <= into.capacity(), "a read of {len} bytes into {into:?}");
        match &self.0 {
            Opened::Plain(file) => file.read_into(pos, len, into, page_cache).await,
            Opened::Mirrored(file) => {
                into.extend_from_slice(&Box::pin(file.read_at(pos, len)).await?);
                Ok(into)
            }
        }
    }

    /// Announces a read of `len` bytes from `pos`, so that the disk can work meanwhile. Only a hint.
    pub fn prefetch(&self, pos: u64, len: usize) {
        if let Opened::Plain(file) = &self.0 {
            file.prefetch(pos, len);
        }
    }

    /// Advises the kernel to drop the cached pages within `len` bytes from `pos`. Only a hint.
    pub fn drop_cached(&self, pos: u64, len: u64) {
        if len > 0
            && let Opened::Plain(file) = &self.0
        {
            file.drop_cached(pos, len);
        }
    }

    /// Whether the length is zero.
    pub async fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Closes the file and returns any error from closing it.
    pub async fn close(self) -> io::Result<()> {
        match self.0 {
            Opened::Plain(file) => file.close().await,
            Opened::Mirrored(_) => Ok(()),
        }
    }
}
