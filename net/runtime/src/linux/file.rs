//! Buffered files: reads from the page cache inline, the rest through `file_io.rs`.
//!
//! Bulk writes bypass the page cache: filling new pages costs several times as much as the write
//! itself, and data that is needed again soon is in the shard's own cache. Whole blocks are
//! gathered in a slab, unless they are one aligned buffer already, and written directly. Partial
//! blocks at both ends go through the cache, so the file is never padded. Direct and buffered parts
//! never share a block, and the kernel drops cached blocks that a direct write replaces.

use std::cell::{Cell, RefCell};
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use super::blocking;
use super::ring::is_transient;
use super::shard::Shard;
use super::syscalls;
use crate::buffer_pool;
use crate::fs::{ALIGNMENT, AlignedBuf, OpenOptions, SLAB_BYTES};

/// From this size on a write is bulk, and its pages leave the page cache as soon as they are on
/// disk.
const BULK_BYTES_MIN: usize = 64 << 10;
/// From this size on a write is worth three calls instead of one.
const DIRECT_BYTES_MIN: usize = 256 << 10;

/// One page in this many bytes shows whether a range is cached.
const SAMPLED_BYTES: usize = 512 << 10;

/// Gather buffers kept for reuse; more exist only while more writes are in flight.
const GATHERED_MAX: usize = 2;

thread_local! {
    /// Free gather buffers, reused last in, first out. Their memory is resident, whereas a new
    /// buffer costs a fault per page: 5 ms per huge page on a virtual machine that must get it from
    /// its host.
    static GATHERED: RefCell<Vec<AlignedBuf>> = const { RefCell::new(Vec::new()) };
}

pub struct File {
    fd: Arc<OwnedFd>,
    /// The file system (or a kernel before 6.14) does not support `RWF_DONTCACHE`.
    keeps_pages: Cell<bool>,
    /// The same file with `O_DIRECT`, opened by the first large write.
    direct: RefCell<Direct>,
}

/// An open file that any shard may read.
#[derive(Clone)]
pub struct SharedFile(pub(super) Arc<OwnedFd>);

#[derive(Default)]
enum Direct {
    #[default]
    Unknown,
    Open(Arc<OwnedFd>),
    /// The file system does not support direct I/O.
    Unsupported,
}

impl File {
    pub async fn open(path: &Path, options: &OpenOptions) -> io::Result<File> {
        let mut flags = match (options.read, options.write) {
            (true, true) => libc::O_RDWR,
            (false, true) => libc::O_WRONLY,
            (_, false) => libc::O_RDONLY,
        };
        if options.create_new {
            flags |= libc::O_CREAT | libc::O_EXCL;
        } else if options.create {
            flags |= libc::O_CREAT;
        }
        if options.truncate {
            flags |= libc::O_TRUNC;
        }
        let shard = Shard::current();
        // Updating the access time can block on the file system's journal, even for a cached read.
        let quiet = if options.read { libc::O_NOATIME } else { 0 };
        let fd = match shard.files.open(c_path(path)?, flags | quiet, 0o644).await {
            // Only the file's owner may use `O_NOATIME`.
            Err(error) if error.raw_os_error() == Some(libc::EPERM) && quiet != 0 => {
                shard.files.open(c_path(path)?, flags, 0o644).await?
            }
            opened => opened?,
        };
        if options.read {
            disable_readahead(&fd);
        }
        Ok(File { fd: Arc::new(fd), keeps_pages: Cell::new(false), direct: RefCell::default() })
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        read_at(&self.fd, pos, len).await
    }

    /// `None` on glommio, whose sockets cannot wait for room without sending, and with large pages,
    /// whose folios exceed [`crate::fs::TRUNCATION_BYTES`].
    pub fn share(&self, _pos: u64, _len: usize) -> Option<SharedFile> {
        // SAFETY: a plain call without pointers.
        let has_small_pages = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } <= 4 << 10;
        (cfg!(not(feature = "glommio")) && has_small_pages)
            .then(|| SharedFile(Arc::clone(&self.fd)))
    }

    pub fn prefetch(&self, pos: u64, len: usize) {
        // The ends of a range are often cached by the reads next to it.
        let (middle, mut byte) = (pos + len as u64 / 2, Vec::with_capacity(1));
        if matches!(read_cached(&self.fd, middle, &mut byte, 1), Ok(false)) && byte.is_empty() {
            Shard::current().threads.prefetch(Arc::downgrade(&self.fd), pos, len);
        }
    }

    pub async fn write_at(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let len = bufs.iter().map(Bytes::len).sum::<usize>();
        if len >= DIRECT_BYTES_MIN
            && let Some(direct) = self.direct().await
        {
            return self.write_large(&direct, pos, bufs, len).await;
        }
        self.write_buffered(pos, bufs, len >= BULK_BYTES_MIN).await
    }

    pub fn write_cached(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        syscalls::write_all(&self.fd, pos, bufs, 0)
    }

    async fn write_buffered(&self, pos: u64, bufs: Vec<Bytes>, is_bulk: bool) -> io::Result<()> {
        let shard = Shard::current();
        if is_bulk && !self.keeps_pages.get() {
            match shard.files.write(&self.fd, pos, bufs.clone(), libc::RWF_DONTCACHE).await {
                Err(e) if is_unsupported(&e) => self.keeps_pages.set(true),
                done => return done,
            }
        }
        shard.files.write(&self.fd, pos, bufs, 0).await
    }

    /// Whole blocks directly, the ends through the page cache.
    async fn write_large(
        &self,
        direct: &Arc<OwnedFd>,
        pos: u64,
        bufs: Vec<Bytes>,
        len: usize,
    ) -> io::Result<()> {
        let head = (pos.next_multiple_of(ALIGNMENT as u64) - pos) as usize;
        let tail = (len - head) % ALIGNMENT;
        let mut pieces = Pieces(bufs);
        let first = pieces.take(head);
        self.write_ends(pos, first).await?;
        let (mut at, mut left) = (pos + head as u64, len - head - tail);
        if let [whole] = &pieces.0[..]
            && (whole.as_ptr() as usize).is_multiple_of(ALIGNMENT)
        {
            let blocks = vec![whole.slice(..left)];
            match Shard::current().files.write(direct, at, blocks, 0).await {
                Err(e) if is_unsupported(&e) => {}
                written => {
                    written?;
                    pieces.take(left);
                    (at, left) = (at + left as u64, 0);
                }
            }
        }
        while left > 0 {
            let part = left.min(SLAB_BYTES);
            let mut gathered = warm_buffer();
            for piece in pieces.take(part) {
                gathered.extend_from_slice(&piece);
            }
            let shard = Shard::current();
            let (written, gathered) = shard.files.write_aligned(direct, at, gathered).await;
            match written {
                Err(e) if is_unsupported(&e) => {
                    self.direct.replace(Direct::Unsupported);
                    self.write_buffered(at, vec![gathered.freeze()], true).await?;
                }
                written => {
                    keep_warm(gathered);
                    written?;
                }
            }
            at += part as u64;
            left -= part;
        }
        self.write_ends(at, pieces.0).await
    }

    async fn write_ends(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        match bufs.is_empty() {
            true => Ok(()),
            false => self.write_buffered(pos, bufs, false).await,
        }
    }

    /// The descriptor for direct writes. The file may have been renamed or deleted since it was
    /// opened, so it is reopened through the existing descriptor.
    async fn direct(&self) -> Option<Arc<OwnedFd>> {
        match &*self.direct.borrow() {
            Direct::Unknown => {}
            Direct::Open(fd) => return Some(Arc::clone(fd)),
            Direct::Unsupported => return None,
        }
        let path = CString::new(format!("/proc/self/fd/{}", self.fd.as_raw_fd()));
        let path = path.expect("digits and slashes");
        let shard = Shard::current();
        let opened = shard.files.try_open(path, libc::O_WRONLY | libc::O_DIRECT, 0).await;
        let (state, fd) = match opened {
            Ok(fd) => {
                let fd = Arc::new(fd);
                (Direct::Open(Arc::clone(&fd)), Some(fd))
            }
            Err(_) => (Direct::Unsupported, None),
        };
        self.direct.replace(state);
        fd
    }

    pub async fn sync_data(&self) -> io::Result<()> {
        let shard = Shard::current();
        shard.files.sync_data(&self.fd).await
    }

    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let fd = Arc::clone(&self.fd);
        blocking::run(move || syscalls::set_len(&fd, len)).await
    }

    pub fn drop_cached(&self, pos: u64, len: u64) {
        let (pos, len) = (pos as libc::off_t, len as libc::off_t);
        // SAFETY: a plain call on a descriptor that is open. It is a hint, so its result does not
        // matter.
        unsafe { libc::posix_fadvise(self.fd.as_raw_fd(), pos, len, libc::POSIX_FADV_DONTNEED) };
    }

    pub async fn len(&self) -> io::Result<u64> {
        file_len(&self.fd)
    }

    pub async fn close(self) -> io::Result<()> {
        Ok(())
    }
}

impl SharedFile {
    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        read_at(&self.0, pos, len).await
    }

    /// Looks at samples only: the kernel drops the pages of one read in their order.
    pub fn is_cached(&self, pos: u64, len: usize) -> bool {
        let mut byte = Vec::with_capacity(1);
        (0..len).step_by(SAMPLED_BYTES).chain(len.checked_sub(1)).all(|at| {
            byte.clear();
            read_cached(&self.0, pos + at as u64, &mut byte, 1).is_ok() && !byte.is_empty()
        })
    }
}

async fn read_at(fd: &Arc<OwnedFd>, pos: u64, len: usize) -> io::Result<Bytes> {
    let mut into = buffer_pool::take(len);
    let mut at_end = read_cached(fd, pos, &mut into, len)?;
    if into.len() < len && !at_end {
        let shard = Shard::current();
        while into.len() < len && !at_end {
            let (from, left) = (pos + into.len() as u64, len - into.len());
            let (result, back) = shard.files.read(fd, from, into, left).await;
            into = back;
            match result {
                Ok(n) => at_end = n == 0,
                Err(e) if is_transient(&e) => {}
                Err(e) => return Err(e),
            }
        }
    }
    Ok(buffer_pool::freeze(into))
}

/// An empty buffer of [`SLAB_BYTES`].
fn warm_buffer() -> AlignedBuf {
    GATHERED.with_borrow_mut(Vec::pop).unwrap_or_else(AlignedBuf::in_slab)
}

fn keep_warm(mut buf: AlignedBuf) {
    buf.truncate(0);
    GATHERED.with_borrow_mut(|kept| {
        if kept.len() < GATHERED_MAX {
            kept.push(buf);
        }
    });
}

/// Buffers that are consumed from the front.
struct Pieces(Vec<Bytes>);

impl Pieces {
    /// The first `len` bytes.
    fn take(&mut self, mut len: usize) -> Vec<Bytes> {
        let whole = self.0.iter().take_while(|piece| {
            let fits = piece.len() <= len;
            len -= if fits { piece.len() } else { 0 };
            fits
        });
        let whole = whole.count();
        let mut taken: Vec<Bytes> = self.0.drain(..whole).collect();
        if len > 0
            && let Some(next) = self.0.first_mut()
        {
            taken.push(next.split_to(len));
        }
        taken
    }
}

/// Whether the file system does not support this kind of write; nothing was written.
fn is_unsupported(e: &io::Error) -> bool {
    matches!(e.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL))
}

/// `fstat` of an open file reads memory only.
pub(super) fn file_len(fd: &OwnedFd) -> io::Result<u64> {
    // SAFETY: an all-zero stat is valid; it is valid for writing.
    let mut stat: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: see above.
    if unsafe { libc::fstat(fd.as_raw_fd(), &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(stat.st_size as u64)
}

/// Reads from the page cache without blocking; true if the file ends there.
fn read_cached(fd: &OwnedFd, pos: u64, into: &mut Vec<u8>, len: usize) -> io::Result<bool> {
    if len == 0 {
        return Ok(true);
    }
    let iov = libc::iovec { iov_base: into.spare_capacity_mut().as_mut_ptr().cast(), iov_len: len };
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
    unsafe { into.set_len(n as usize) };
    Ok(n == 0)
}

/// Disables kernel readahead, in favour of `prefetch.rs`. On hosts that read megabytes ahead, each
/// readahead delays writes and syncs of the same disk by 4 ms.
fn disable_readahead(fd: &OwnedFd) {
    // SAFETY: a plain call on a descriptor that is open. It is a hint, so its result does not
    // matter.
    unsafe { libc::posix_fadvise(fd.as_raw_fd(), 0, 0, libc::POSIX_FADV_RANDOM) };
}

pub(super) fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "a path contains a zero byte"))
}
