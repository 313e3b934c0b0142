//! Files of fixed size for a write-ahead log: direct, durable writes in place.

use std::io;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;

use super::SmallCommit;
use super::aligned_buf::{ALIGNMENT, AlignedBuf};
use super::mirror::{Access, MirroredFile, mirror_of_file};
use crate::world;

/// How the durable writes of a [`DirectFile`] are performed.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Default)]
pub enum WriteBackend {
    /// The shard's own io_uring ring (`writev` with `RWF_DSYNC`). Needs no extra thread, but the
    /// kernel syncs an asynchronous direct write on a worker of the CPU that receives the disk's
    /// interrupts. If that CPU is busy, each write waits for its next scheduler tick (4 ms). On the
    /// epoll backend an I/O thread performs the same write.
    IoUring,
    /// A thread per shard that blocks in `pwritev2` with `RWF_DSYNC`, or the shard itself
    /// ([`DirectFile::write_durable_alone`]). As fast on idle cores, and not slower on busy ones.
    #[default]
    CommitThread,
}

/// How a file is extended to its size.
#[derive(Copy, Clone, PartialEq, Eq)]
pub(crate) enum Fill {
    Zeros,
    Unwritten,
}

/// A file that bypasses the page cache; a write that has returned survives a power cut.
pub struct DirectFile(Opened);

enum Opened {
    Plain(world::direct_file::DirectFile),
    Mirrored(Rc<MirroredFile>),
}

impl DirectFile {
    /// Opens `path`, creating it if missing, and extends it with written zeros to at least `size`
    /// bytes (a multiple of [`ALIGNMENT`]). Existing content is kept. The zeros and the directory
    /// entry are durable on return.
    ///
    /// If the file system has no direct I/O, each write goes through the page cache and is synced;
    /// see [`DirectFile::is_direct`].
    pub async fn open(
        path: impl AsRef<Path>,
        size: u64,
        backend: WriteBackend,
    ) -> io::Result<DirectFile> {
        DirectFile::open_with(path.as_ref(), size, Fill::Zeros, backend).await
    }

    /// As [`DirectFile::open`], but only reserves the space if the file system can. The first
    /// durable write to each block then also waits for the file system's journal.
    pub async fn allocate(path: &Path, size: u64, backend: WriteBackend) -> io::Result<DirectFile> {
        DirectFile::open_with(path, size, Fill::Unwritten, backend).await
    }

    async fn open_with(
        path: &Path,
        size: u64,
        fill: Fill,
        backend: WriteBackend,
    ) -> io::Result<DirectFile> {
        if !size.is_multiple_of(ALIGNMENT as u64) {
            return Err(unaligned("size"));
        }
        if let Some((mirror, name)) = mirror_of_file(path) {
            let open = MirroredFile::open(&mirror, name, Access::Direct(backend, size, fill));
            return Ok(DirectFile(Opened::Mirrored(Box::pin(open).await?)));
        }
        let file = world::direct_file::DirectFile::open(path, size, fill, backend).await?;
        Ok(DirectFile(Opened::Plain(file)))
    }

    /// Overwrites `len` bytes from `pos` with zeros, through the drive's queue. Later writes to
    /// those blocks then need not wait for the file system's journal. The zeros may not be durable.
    pub async fn write_zeros(&self, pos: u64, len: u64) -> io::Result<()> {
        if !pos.is_multiple_of(ALIGNMENT as u64) || !len.is_multiple_of(ALIGNMENT as u64) {
            return Err(unaligned("position or length"));
        }
        self.check_end(pos, len)?;

        match &self.0 {
            Opened::Plain(file) => file.write_zeros(pos, len).await,
            Opened::Mirrored(file) => Box::pin(file.write_zeros(pos, len)).await,
        }
    }

    /// Announces that clients wait for small writes to this file. For a while, all other
    /// work on its drive makes room for them.
    pub fn expect_small_commits(&self, commit: SmallCommit) {
        match &self.0 {
            Opened::Plain(file) => file.queue().expect_small_commits(commit),
            Opened::Mirrored(file) => file.expect_small_commits(commit),
        }
    }

    /// Writes all of `bufs` one after another from `pos`; on stable storage when it returns.
    ///
    /// `pos` and every buffer's address and length must be multiples of [`ALIGNMENT`], and the
    /// write must end within the file; otherwise it fails with `InvalidInput`. A power cut during
    /// the write leaves any subset of its sectors. After an error the state on disk is unknown:
    /// stop, and never retry. If the future is dropped, the write still completes.
    pub async fn write_durable(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match (self.check(pos, &bufs)?, &self.0) {
            (0, _) => Ok(()),
            (_, Opened::Plain(file)) => file.write_durable(pos, bufs).await,
            (_, Opened::Mirrored(file)) => Box::pin(file.write_durable(pos, &bufs, false)).await,
        }
    }

    /// As [`DirectFile::write_durable`], for a caller that has nothing else pending, so the shard
    /// may block on the write. With [`WriteBackend::CommitThread`], if no other task is ready and
    /// recent writes were fast, the write is made inline, which saves two thread switches.
    pub async fn write_durable_alone(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match (self.check(pos, &bufs)?, &self.0) {
            (0, _) => Ok(()),
            (_, Opened::Plain(file)) => file.write_durable_alone(pos, bufs).await,
            (_, Opened::Mirrored(file)) => Box::pin(file.write_durable(pos, &bufs, true)).await,
        }
    }

    /// Checks that a write is aligned and within the file, and returns its length.
    fn check(&self, pos: u64, bufs: &[Bytes]) -> io::Result<u64> {
        if !pos.is_multiple_of(ALIGNMENT as u64) {
            return Err(unaligned("position"));
        }
        for buf in bufs {
            if !buf.len().is_multiple_of(ALIGNMENT)
                || !(buf.as_ptr() as usize).is_multiple_of(ALIGNMENT)
            {
                return Err(unaligned("buffer"));
            }
        }
        let len: u64 = bufs.iter().map(|b| b.len() as u64).sum();
        self.check_end(pos, len).map(|()| len)
    }

    fn check_end(&self, pos: u64, len: u64) -> io::Result<()> {
        if pos.saturating_add(len) > self.len() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("a write of {len} bytes at {pos} ends past {} bytes", self.len()),
            ));
        }
        Ok(())
    }

    /// Up to `len` bytes from `pos`, both multiples of [`ALIGNMENT`]; fewer only at the end.
    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<AlignedBuf> {
        if !pos.is_multiple_of(ALIGNMENT as u64) || !len.is_multiple_of(ALIGNMENT) {
            return Err(unaligned("position or length"));
        }
        match &self.0 {
            Opened::Plain(file) => file.read_at(pos, len).await,
            Opened::Mirrored(file) => Box::pin(file.read_direct(pos, len)).await,
        }
    }

    /// The bytes before the first block that the file system reports as never written.
    pub async fn written_len(&self) -> u64 {
        match &self.0 {
            Opened::Plain(file) => file.written_len().await,
            Opened::Mirrored(file) => file.written_len().await,
        }
    }

    /// The length in bytes; no write changes it.
    #[allow(clippy::len_without_is_empty, reason = "a log file is never empty")]
    pub fn len(&self) -> u64 {
        match &self.0 {
            Opened::Plain(file) => file.len(),
            Opened::Mirrored(file) => file.direct_len(),
        }
    }

    /// Whether writes bypass the page cache; false on file systems without direct I/O.
    pub fn is_direct(&self) -> bool {
        match &self.0 {
            Opened::Plain(file) => file.is_direct(),
            Opened::Mirrored(file) => file.is_direct(),
        }
    }
}

fn unaligned(what: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidInput,
        format!("the {what} of direct I/O is not a multiple of {ALIGNMENT}"),
    )
}
