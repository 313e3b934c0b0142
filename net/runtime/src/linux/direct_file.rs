//! Direct files: opened and pre-zeroed through `file_io.rs`, written by the chosen back end.

use std::cell::RefCell;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;

use super::commit_thread::CommitThread;
use super::drives::queue_of;
use super::file::{c_path, file_len};
use super::ring::is_transient;
use super::shard::Shard;
use super::syscalls;
use crate::fs::{ALIGNMENT, AlignedBuf, DriveQueue, Fill, Transfer, WriteBackend};
use crate::time::Instant;

/// The size of the buffer of zeros.
const ZERO_CHUNK: usize = 1 << 20;

/// Shared by all writes of zeros: filling a new buffer stalls a shard for a millisecond of faults.
static ZEROS: LazyLock<Bytes> = LazyLock::new(|| AlignedBuf::zeroed(ZERO_CHUNK).freeze());

thread_local! {
    /// The commit threads for the further copies of a mirrored WAL, started when first used.
    static MIRROR_THREADS: RefCell<Vec<Rc<CommitThread>>> = const { RefCell::new(Vec::new()) };
}

pub struct DirectFile {
    fd: Arc<OwnedFd>,
    len: u64,
    direct: bool,
    backend: WriteBackend,
    queue: Arc<DriveQueue>,
}

impl DirectFile {
    pub async fn open(
        path: &Path,
        size: u64,
        fill: Fill,
        backend: WriteBackend,
    ) -> io::Result<DirectFile> {
        let shard = Shard::current();
        let flags = libc::O_RDWR | libc::O_CREAT;
        let (fd, direct) =
            match shard.files.open(c_path(path)?, flags | libc::O_DIRECT, 0o644).await {
                Ok(fd) => (fd, true),
                Err(e) if e.raw_os_error() == Some(libc::EINVAL) => {
                    (shard.files.open(c_path(path)?, flags, 0o644).await?, false)
                }
                Err(e) => return Err(e),
            };
        let fd = Arc::new(fd);
        let (found, queue) = (file_len(&fd)?, queue_of(&fd));
        if found < size {
            let file = Arc::clone(&fd);
            let allocate = move || syscalls::allocate(&file, size);
            // Where allocating fails, writing either works or reports the cause.
            if fill == Fill::Zeros || shard.files.on_thread(allocate).await.is_err() {
                zero(&fd, &queue, found, size).await?;
            }
            shard.files.sync_data(&fd).await?;
            let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
            super::names::sync_dir(parent.unwrap_or(Path::new("."))).await?;
        }
        Ok(DirectFile { fd, len: found.max(size), direct, backend, queue })
    }

    pub fn queue(&self) -> &Arc<DriveQueue> {
        &self.queue
    }

    pub async fn write_zeros(&self, pos: u64, len: u64) -> io::Result<()> {
        zero(&self.fd, &self.queue, pos, pos + len).await
    }

    pub async fn write_durable(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let (shard, commit) = (Shard::current(), self.queue.begin_commit(&bufs));
        shard.writes.count();
        commit.end(match self.backend {
            WriteBackend::IoUring => {
                let began = Instant::now();
                let written = shard.files.write(&self.fd, pos, bufs, libc::RWF_DSYNC).await;
                written.map(|()| began.elapsed())
            }
            WriteBackend::CommitThread => {
                shard.commit_thread().write(Arc::clone(&self.fd), pos, bufs).await
            }
        })
    }

    pub async fn write_durable_alone(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        if self.backend == WriteBackend::CommitThread {
            let shard = Shard::current();
            let commit = shard.commit_thread();
            if commit.may_write_inline(&bufs) && shard.is_otherwise_idle() {
                shard.writes.count();
                return self
                    .queue
                    .begin_commit(&bufs)
                    .end(commit.write_inline(&self.fd, pos, bufs));
            }
        }
        self.write_durable(pos, bufs).await
    }

    /// As [`DirectFile::write_durable`], concurrently with it and with the other lanes.
    pub async fn write_durable_beside(
        &self,
        lane: usize,
        pos: u64,
        bufs: Vec<Bytes>,
    ) -> io::Result<()> {
        if self.backend == WriteBackend::IoUring {
            return self.write_durable(pos, bufs).await;
        }
        let thread = MIRROR_THREADS.with_borrow_mut(|threads| {
            while threads.len() <= lane {
                threads.push(Rc::new(CommitThread::start()?));
            }
            io::Result::Ok(threads[lane].clone())
        })?;
        self.queue.begin_commit(&bufs).end(thread.write(Arc::clone(&self.fd), pos, bufs).await)
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<AlignedBuf> {
        let shard = Shard::current();
        let mut into = AlignedBuf::with_capacity(len);
        let mut transfer = Transfer::read(Arc::clone(&self.queue), len);
        while let Some(piece) = transfer.next_piece().await {
            let wanted = into.len() + piece;
            while into.len() < wanted {
                let (from, left) = (pos + into.len() as u64, wanted - into.len());
                let (result, back) = shard.files.read_aligned(&self.fd, from, into, left).await;
                into = back;
                match result {
                    // Only the end of the file is not aligned.
                    Ok(n) if n == 0 || !n.is_multiple_of(ALIGNMENT) => return Ok(into),
                    Ok(_) => {}
                    Err(e) if is_transient(&e) => {}
                    Err(e) => return Err(e),
                }
            }
        }
        Ok(into)
    }

    pub async fn written_len(&self) -> u64 {
        let fd = Arc::clone(&self.fd);
        Shard::current()
            .files
            .on_thread(move || syscalls::first_hole(&fd))
            .await
            .unwrap_or(self.len)
    }

    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_direct(&self) -> bool {
        self.direct
    }
}

/// Writes zeros from `from` (rounded down) to `size`. With space that is only reserved, the first
/// durable write to each block would pay for converting its extent.
async fn zero(fd: &Arc<OwnedFd>, queue: &Arc<DriveQueue>, from: u64, size: u64) -> io::Result<()> {
    let shard = Shard::current();
    // Direct I/O cannot write a partial last block, so start at its beginning. It holds no data,
    // because a file shorter than its size was never given to a writer.
    let mut pos = from - from % ALIGNMENT as u64;
    let mut transfer = Transfer::write(Arc::clone(queue), size - pos);
    while let Some(len) = transfer.next_piece().await {
        let zeros = (0..len).step_by(ZERO_CHUNK).map(|at| ZEROS.slice(..ZERO_CHUNK.min(len - at)));

        shard.files.write(fd, pos, zeros.collect(), 0).await?;
        if queue.syncs_pieces() {
            shard.files.sync_data(fd).await?;
        }
        pos += len as u64;
    }
    Ok(())
}
