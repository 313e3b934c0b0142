//! Reads through the page cache: cached bytes at once, and the others through the drive's queue.
//!
//! The kernel's readahead is off, because it would bypass the queue. Sequential readers prefetch
//! their next range instead.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::drives::queue_of;
use super::ring::is_transient;
use super::shard::Shard;
use super::syscalls;
use crate::buffer_pool;
use crate::fs::{ALIGNMENT, AlignedBuf, DriveQueue, Transfer};
use crate::seccomp::OptionalCall;
use crate::sync::Semaphore;
use crate::task::{self, Class};

/// A read that must not block still starts to load its whole range on recent kernels, outside the
/// queue. So a longer one first checks that its pages are present.
const UNCHECKED_BYTES_MAX: usize = 32 << 10;
/// A smaller read is not worth a second descriptor.
pub(super) const BYPASS_BYTES_MIN: usize = 128 << 10;
/// The most that [`copy_cached`] copies without a check of the time slice.
const COPY_BYTES_MAX: usize = 256 << 10;
/// A longer range is prefetched up to this size.
const PREFETCH_BYTES_MAX: usize = 4 << 20;
/// A shard drops further ranges: their readers would get there first.
const QUEUED_PREFETCHES_MAX: usize = 64;
/// Each running prefetch takes one of the shard's I/O threads.
const RUNNING_PREFETCHES_MAX: usize = 4;

thread_local! {
    static QUEUED_PREFETCHES: Semaphore = Semaphore::new(QUEUED_PREFETCHES_MAX);
    static RUNNING_PREFETCHES: Semaphore = Semaphore::new(RUNNING_PREFETCHES_MAX);
}

/// Up to `len` bytes from `pos`; fewer only at the end of the file.
pub(super) async fn read_at(fd: &Arc<OwnedFd>, pos: u64, len: usize) -> io::Result<Bytes> {
    let mut into = buffer_pool::take(len);
    let is_present = (len > UNCHECKED_BYTES_MAX).then(|| is_present(fd, pos, len)).flatten();
    let is_at_end = is_present != Some(false) && read_cached(fd, pos, &mut into, len)?;
    if into.len() < len && !is_at_end {
        into = match is_present {
            // A prefetch has been charged for these pages.
            Some(true) => read_until(fd, pos, into, len).await?,
            Some(false) | None => Box::pin(read_in_pieces(fd, pos, into, len)).await?,
        };
    }
    Ok(buffer_pool::freeze(into))
}

async fn read_in_pieces(
    fd: &Arc<OwnedFd>,
    pos: u64,
    mut into: Vec<u8>,
    len: usize,
) -> io::Result<Vec<u8>> {
    let mut transfer = Transfer::read(queue_of(fd), len - into.len());
    while let Some(piece) = transfer.next_piece().await {
        let wanted = into.len() + piece;
        into = read_until(fd, pos, into, wanted).await?;
        if into.len() < wanted {
            break;
        }
    }
    Ok(into)
}

/// Extends `into`, which begins at `pos`, to `len` bytes or to the end of the file.
async fn read_until(
    fd: &Arc<OwnedFd>,
    pos: u64,
    mut into: Vec<u8>,
    len: usize,
) -> io::Result<Vec<u8>> {
    let shard = Shard::current();
    while into.len() < len {
        let (from, left) = (pos + into.len() as u64, len - into.len());
        let (result, back) = shard.files.read(fd, from, into, left).await;
        into = back;
        match result {
            Ok(0) => break,
            Ok(_) => {}
            Err(e) if is_transient(&e) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(into)
}

/// Copies the cached front of a range. Returns whether that completes the read.
pub(super) async fn copy_cached(
    fd: &OwnedFd,
    pos: u64,
    len: usize,
    into: &mut AlignedBuf,
) -> io::Result<bool> {
    if len > UNCHECKED_BYTES_MAX && !seems_cached(fd, pos, len) {
        return Ok(false);
    }
    while into.len() < len {
        let (done, step) = (into.len(), COPY_BYTES_MAX.min(len - into.len()));
        let is_at_end = read_cached(fd, pos + done as u64, into, step)?;
        if into.len() < done + step {
            return Ok(is_at_end);
        }
        task::yield_if_needed().await;
    }
    Ok(true)
}

/// Like [`read_in_pieces`], in whole blocks, so that `fd` may be open for direct I/O.
pub(super) async fn read_blocks(
    fd: &Arc<OwnedFd>,
    queue: Arc<DriveQueue>,
    pos: u64,
    len: usize,
    mut into: AlignedBuf,
) -> (io::Result<()>, AlignedBuf) {
    let (shard, mut end) = (Shard::current(), into.len() / ALIGNMENT * ALIGNMENT);
    into.truncate(end);
    let mut transfer = Transfer::read(queue, len.next_multiple_of(ALIGNMENT) - end);
    while let Some(piece) = transfer.next_piece().await {
        end += piece;
        while into.len() < end.min(len) {
            let (from, left) = (pos + into.len() as u64, end - into.len());
            let (result, back) = shard.files.read_aligned(fd, from, into, left).await;
            into = back;
            match result {
                Ok(0) => return (Ok(()), into),
                Ok(_) => {}
                Err(e) if is_transient(&e) => {}
                Err(e) => return (Err(e), into),
            }
        }
    }
    into.truncate(len);
    (Ok(()), into)
}

/// Loads a range in a task of its own. A range that waits does not keep its file open.
pub(super) fn prefetch(fd: &Arc<OwnedFd>, mut pos: u64, len: usize) {
    let len = len.min(PREFETCH_BYTES_MAX);
    if seems_cached(fd, pos, len) {
        return;
    }
    let Some(queued) = QUEUED_PREFETCHES.with(|it| it.try_acquire(1)) else { return };
    let (file, mut transfer) = (Arc::downgrade(fd), Transfer::read(queue_of(fd), len));
    let load_all = async move {
        let _permits = (queued, RUNNING_PREFETCHES.with(Semaphore::clone).acquire(1).await);
        if file.upgrade().is_none_or(|fd| is_present(&fd, pos, len) == Some(true)) {
            return;
        }
        while let Some(piece) = transfer.next_piece().await
            && let Some(fd) = file.upgrade()
        {
            Shard::current().files.on_thread(move || load(&fd, pos, piece)).await;
            pos += piece as u64;
        }
    };
    task::spawn(Class::Latency, load_all).detach();
}

fn seems_cached(fd: &OwnedFd, pos: u64, len: usize) -> bool {
    is_present(fd, pos, len).unwrap_or_else(|| {
        // The ends of a range are often cached by the reads next to it.
        let mut byte = Vec::with_capacity(1);
        read_cached(fd, pos + len as u64 / 2, &mut byte, 1).is_ok() && !byte.is_empty()
    })
}

/// Starts reading a range, and waits for its last byte. The reader meets any error itself.
fn load(fd: &OwnedFd, pos: u64, len: usize) {
    advise(fd, pos, len as u64, libc::POSIX_FADV_WILLNEED);
    let mut last = 0;
    // SAFETY: `last` is valid for writing one byte.
    let _ = unsafe { syscalls::read(fd, pos + len as u64 - 1, &mut last, 1) };
}

/// Whether all pages of a range are cached or being loaded. `None` without `cachestat`: before
/// Linux 6.5, or in a sandbox that denies it.
fn is_present(fd: &OwnedFd, pos: u64, len: usize) -> Option<bool> {
    const SYS_CACHESTAT: libc::c_long = OptionalCall::Cachestat.number();
    if !OptionalCall::Cachestat.is_allowed() {
        return None;
    }

    let (range, mut pages) = ([pos, len as u64], [0u64; 5]);
    // SAFETY: the arrays have the layouts of `cachestat_range` and `cachestat`.
    let result = unsafe { libc::syscall(SYS_CACHESTAT, fd.as_raw_fd(), &range, &mut pages, 0) };
    let ([cached, ..], page_bytes) = (pages, page_bytes());
    (result == 0).then(|| cached >= (pos + len as u64).div_ceil(page_bytes) - pos / page_bytes)
}

fn page_bytes() -> u64 {
    // SAFETY: a plain call without pointers.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as u64 }
}

/// Reads from the page cache without blocking; true if the file ends there.
fn read_cached(fd: &OwnedFd, pos: u64, into: &mut impl BufMut, len: usize) -> io::Result<bool> {
    if len == 0 {
        return Ok(true);
    }
    if !OptionalCall::Preadv2.is_allowed() {
        return Ok(false);
    }

    let iov = libc::iovec { iov_base: into.chunk_mut()[..len].as_mut_ptr().cast(), iov_len: len };
    // SAFETY: `into` has spare capacity for `len` bytes.
    let n = unsafe { libc::preadv2(fd.as_raw_fd(), &iov, 1, pos as libc::off_t, libc::RWF_NOWAIT) };
    if n < 0 {
        let e = io::Error::last_os_error();
        return match e.raw_os_error() {
            // Not in the page cache, or the file system does not support `RWF_NOWAIT`.
            Some(libc::EAGAIN | libc::EOPNOTSUPP | libc::ENOSYS | libc::EINTR) => Ok(false),
            _ => Err(e),
        };
    }
    // SAFETY: the kernel has filled `n` bytes.
    unsafe { into.advance_mut(n as usize) };
    Ok(n == 0)
}

/// `posix_fadvise`; a length of zero means the rest of the file.
pub(super) fn advise(fd: &OwnedFd, pos: u64, len: u64, advice: i32) {
    if !OptionalCall::Fadvise.is_allowed() {
        return;
    }
    // SAFETY: a plain call on a descriptor that is open. It is a hint, so its result does not
    // matter.
    unsafe { libc::posix_fadvise(fd.as_raw_fd(), pos as libc::off_t, len as libc::off_t, advice) };
}
