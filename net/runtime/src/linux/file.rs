//! Buffered files. `page_cache.rs` reads them, and writes go through `file_io.rs`.
//!
//! Bulk writes bypass the page cache: filling new pages costs several times as much as the write
//! itself, and data that is needed again soon is in the shard's own cache. Whole blocks are
//! copied to aligned memory if necessary (`gather.rs`), and written directly. Partial
//! blocks at both ends go through the cache, so the file is never padded. Direct and buffered parts
//! never share a block, and the kernel drops cached blocks that a direct write replaces.

use std::cell::{Cell, OnceCell, RefCell};
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use super::drives::queue_of;
use super::mapped_prefix::MappedPrefix;
use super::shard::Shard;
use super::{blocking, gather, page_cache, syscalls};
use crate::fs::{
    ALIGNMENT, AlignedBuf, BULK_BYTES_MIN, DriveQueue, FailedSync, OpenOptions, PageCache, Pieces,
    Transfer,
};

pub struct File {
    fd: Arc<OwnedFd>,
    /// The file system (or a kernel before 6.14) does not support `RWF_DONTCACHE`.
    keeps_pages: Cell<bool>,
    /// The same file with `O_DIRECT`, opened by the first large read or write.
    direct: RefCell<Direct>,
    /// `O_NOATIME`, if the file was opened with it.
    quiet: i32,
    queue: OnceCell<Arc<DriveQueue>>,
    /// The bytes of small writes since the last sync.
    dirty_bytes: Cell<u64>,
    /// Set by the helper thread after the first [`File::prepare_cached`].
    mapped: OnceCell<Arc<OnceLock<Option<Arc<MappedPrefix>>>>>,
}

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
        let mut quiet = if options.read { libc::O_NOATIME } else { 0 };
        let fd = match shard.files.open(c_path(path)?, flags | quiet, 0o644).await {
            // Only the file's owner may use `O_NOATIME`.
            Err(error) if error.raw_os_error() == Some(libc::EPERM) && quiet != 0 => {
                quiet = 0;
                shard.files.open(c_path(path)?, flags, 0o644).await?
            }
            opened => opened?,
        };
        if options.read {
            // On hosts that read megabytes ahead, each readahead delays commits by 4 ms.
            page_cache::advise(&fd, 0, 0, libc::POSIX_FADV_RANDOM);
        }
        Ok(File {
            fd: Arc::new(fd),
            keeps_pages: Cell::new(false),
            direct: RefCell::default(),
            quiet,
            queue: OnceCell::new(),
            dirty_bytes: Cell::new(0),
            mapped: OnceCell::new(),
        })
    }

    pub fn queue(&self) -> Arc<DriveQueue> {
        Arc::clone(self.queue.get_or_init(|| queue_of(&self.fd)))
    }

    pub async fn read_at(&self, pos: u64, len: usize) -> io::Result<Bytes> {
        page_cache::read_at(&self.fd, pos, len).await
    }

    pub async fn read_into(
        &self,
        pos: u64,
        len: usize,
        mut into: AlignedBuf,
        mode: PageCache,
    ) -> io::Result<AlignedBuf> {
        if page_cache::copy_cached(&self.fd, pos, len, &mut into).await? {
            return Ok(into);
        }
        if mode == PageCache::Bypass
            && len - into.len() >= page_cache::BYPASS_BYTES_MIN
            && let Some(direct) = self.direct().await
        {
            match page_cache::read_blocks(&direct, self.queue(), pos, len, into).await {
                (Err(e), back) if is_unsupported(&e) => into = back,
                (result, into) => return result.map(|()| into),
            }
        }
        let (result, into) = page_cache::read_blocks(&self.fd, self.queue(), pos, len, into).await;
        result.map(|()| into)
    }

    pub fn prefetch(&self, pos: u64, len: usize) {
        page_cache::prefetch(&self.fd, pos, len);
    }

    pub async fn write_at(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let bufs = Pieces(bufs);
        if bufs.len() < BULK_BYTES_MIN {
            return self.write_small(pos, bufs.0).await;
        }
        // Boxed to keep the future of every write small.
        Box::pin(self.write_bulk(pos, bufs)).await
    }

    pub fn prepare_cached(&self, len: usize) {
        let (fd, mapped) = (Arc::clone(&self.fd), self.mapped.get_or_init(Arc::default));
        // A second reference belongs to an unfinished job.
        if Arc::strong_count(mapped) > 1 || matches!(mapped.get(), Some(None)) {
            return;
        }
        let mapped = Arc::clone(mapped);
        blocking::run_detached(move || {
            if let Some(mapped) = mapped.get_or_init(|| MappedPrefix::if_needed(&fd).map(Arc::new))
            {
                mapped.prepare(&fd, len);
            }
        });
    }

    fn mapped(&self) -> Option<&Arc<MappedPrefix>> {
        self.mapped.get()?.get()?.as_ref()
    }

    pub fn write_cached(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        if self.mapped().is_some_and(|mapped| mapped.write(pos, &bufs)) {
            return Ok(());
        }
        syscalls::write_all(&self.fd, pos, bufs, 0)
    }

    pub async fn write_cached_beside(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let len = bufs.iter().map(Bytes::len).sum();
        if let Some(mapped) = self.mapped().filter(|mapped| mapped.covers(pos, len)) {
            let (mapped, bufs) = (Arc::clone(mapped), bufs.clone());
            if Shard::current().files.on_thread(move || mapped.write(pos, &bufs)).await {
                return Ok(());
            }
        }
        self.write_small(pos, bufs).await
    }

    async fn write_small(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        if bufs.is_empty() {
            return Ok(());
        }
        self.dirty_bytes.update(|dirty| dirty + bufs.iter().map(|it| it.len() as u64).sum::<u64>());
        Shard::current().files.write(&self.fd, pos, bufs, 0).await
    }

    /// Writes whole blocks in the pieces that the queue grants, and the ends as small writes.
    async fn write_bulk(&self, mut pos: u64, mut bufs: Pieces) -> io::Result<()> {
        let queue = self.queue();
        let direct = self.direct().await;
        let mut body = bufs.len();
        if direct.is_some() {
            let head = (pos.next_multiple_of(ALIGNMENT as u64) - pos) as usize;
            self.write_small(pos, bufs.take(head)).await?;
            (pos, body) = (pos + head as u64, (body - head) / ALIGNMENT * ALIGNMENT);
        }
        let mut transfer = Transfer::write(Arc::clone(&queue), body as u64);
        while let Some(len) = transfer.next_piece().await {
            let piece = bufs.take(len);
            match &direct {
                Some(direct) => {
                    self.write_direct(direct, pos, piece).await?;
                    if queue.syncs_pieces() {
                        Shard::current().files.sync_data(direct).await.map_err(FailedSync::wrap)?;
                    }
                }
                None => self.write_uncached(pos, piece).await?,
            }
            pos += len as u64;
        }
        self.write_small(pos, bufs.0).await
    }

    /// Writes through the page cache, which the pages leave as soon as they are on disk.
    async fn write_uncached(&self, pos: u64, bufs: Vec<Bytes>) -> io::Result<()> {
        let shard = Shard::current();
        if !self.keeps_pages.get() {
            match shard.files.write(&self.fd, pos, bufs.clone(), libc::RWF_DONTCACHE).await {
                Err(e) if is_unsupported(&e) => self.keeps_pages.set(true),
                done => return done,
            }
        }
        shard.files.write(&self.fd, pos, bufs, 0).await
    }

    /// Writes whole blocks.
    async fn write_direct(
        &self,
        direct: &Arc<OwnedFd>,
        pos: u64,
        blocks: Vec<Bytes>,
    ) -> io::Result<()> {
        let files = &Shard::current().files;
        let write =
            async |blocks: Vec<Bytes>| match files.write(direct, pos, blocks.clone(), 0).await {
                Err(e) if is_unsupported(&e) => {
                    self.direct.replace(Direct::Unsupported);
                    self.write_uncached(pos, blocks).await
                }
                written => written,
            };
        gather::with_aligned(blocks, write).await
    }

    /// The descriptor for direct I/O. The file may have been renamed or deleted since it was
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
        let opened =
            shard.files.try_open(path, libc::O_RDWR | libc::O_DIRECT | self.quiet, 0).await;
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
        let _in_flight = Transfer::sync(self.queue(), self.dirty_bytes.take()).await;
        Shard::current().files.sync_data(&self.fd).await
    }

    pub async fn set_len(&self, len: u64) -> io::Result<()> {
        let (_in_flight, fd) = (Transfer::sync(self.queue(), 0).await, Arc::clone(&self.fd));
        Shard::current().files.on_thread(move || syscalls::set_len(&fd, len)).await
    }

    pub fn drop_cached(&self, pos: u64, len: u64) {
        let fd = Arc::clone(&self.fd);
        // The call starts the write-back of dirty pages, which blocks on a busy disk.
        blocking::run_detached(move || {
            page_cache::advise(&fd, pos, len, libc::POSIX_FADV_DONTNEED)
        });
    }

    pub async fn len(&self) -> io::Result<u64> {
        file_len(&self.fd)
    }

    pub async fn close(self) -> io::Result<()> {
        Ok(())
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

pub(super) fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "a path contains a zero byte"))
}
