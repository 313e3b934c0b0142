//! A shard's file operations: through its ring if it has one, else on its I/O threads.
//!
//! The threads also take over operations that the ring cancels. The kernel does so, before it has
//! started them, when a thread limit (`pids.max`, `RLIMIT_NPROC`) denies it a worker.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::descriptors::wait_for_descriptor;
use super::io_threads::IoThreads;
use super::ring::Ring;
use super::syscalls;
use crate::fs::AlignedBuf;

pub(super) struct FileIo {
    ring: Option<Rc<Ring>>,
    threads: IoThreads,
}

impl FileIo {
    pub fn start(ring: Option<Rc<Ring>>) -> io::Result<FileIo> {
        Ok(FileIo { ring, threads: IoThreads::start()? })
    }

    /// Opens a path; child processes do not inherit the descriptor.
    pub async fn open(&self, path: CString, flags: i32, mode: libc::mode_t) -> io::Result<OwnedFd> {
        wait_for_descriptor(|| self.try_open(path.clone(), flags, mode)).await
    }

    /// As [`FileIo::open`], but fails at once if the process has no free descriptor.
    pub async fn try_open(
        &self,
        path: CString,
        flags: i32,
        mode: libc::mode_t,
    ) -> io::Result<OwnedFd> {
        if let Some(ring) = &self.ring {
            let opened = ring.open(path.clone(), flags, mode).await;
            if !was_cancelled(&opened) {
                return opened;
            }
        }
        self.threads.run(None, move || syscalls::open(&path, flags, mode)).await
    }

    /// Writes all of `bufs` from `pos`; `flags` such as `RWF_DSYNC` apply to each part.
    pub async fn write(
        &self,
        file: &Arc<OwnedFd>,
        pos: u64,
        bufs: Vec<Bytes>,
        flags: i32,
    ) -> io::Result<()> {
        if let Some(ring) = &self.ring {
            let written = ring.write(file, pos, bufs.clone(), flags).await;
            if !was_cancelled(&written) {
                return written;
            }
        }
        let fd = Arc::clone(file);
        let write = move || syscalls::write_all(&fd, pos, bufs, flags);
        self.threads.run(Some(file.as_raw_fd()), write).await
    }

    /// One read that appends up to `len` bytes to `into`; 0 at the end of the file.
    pub async fn read(
        &self,
        file: &Arc<OwnedFd>,
        pos: u64,
        mut into: Vec<u8>,
        len: usize,
    ) -> (io::Result<usize>, Vec<u8>) {
        if let Some(ring) = &self.ring {
            match ring.read(file, pos, into, len).await {
                (result, buf) if was_cancelled(&result) => into = buf,
                done => return done,
            }
        }
        into.reserve(len);
        let fd = Arc::clone(file);
        // SAFETY: `len` bytes are reserved after the content, and the read fills `n` of them.
        let read = move || unsafe {
            let result = syscalls::read(&fd, pos, into.as_mut_ptr().add(into.len()), len);
            (result.inspect(|n| into.set_len(into.len() + n)), into)
        };
        self.threads.run(None, read).await
    }

    /// As [`FileIo::read`], with position, length and buffer aligned.
    pub async fn read_aligned(
        &self,
        file: &Arc<OwnedFd>,
        pos: u64,
        mut into: AlignedBuf,
        len: usize,
    ) -> (io::Result<usize>, AlignedBuf) {
        if let Some(ring) = &self.ring {
            match ring.read_aligned(file, pos, into, len).await {
                (result, buf) if was_cancelled(&result) => into = buf,
                done => return done,
            }
        }
        into.reserve(len);
        let (fd, filled) = (Arc::clone(file), into.len());
        // SAFETY: `len` bytes are reserved after `filled`, and the read fills `n` of them.
        let read = move || unsafe {
            let result = syscalls::read(&fd, pos, into.as_mut_ptr().add(filled), len);
            (result.inspect(|n| into.set_len(filled + n)), into)
        };
        self.threads.run(None, read).await
    }

    /// `fdatasync`.
    pub async fn sync_data(&self, file: &Arc<OwnedFd>) -> io::Result<()> {
        if let Some(ring) = &self.ring {
            let synced = ring.sync_data(file).await;
            if !was_cancelled(&synced) {
                return synced;
            }
        }
        let fd = Arc::clone(file);
        self.threads.run(None, move || syscalls::sync_data(&fd)).await
    }

    /// Runs a blocking file operation that the ring does not offer.
    pub async fn on_thread<R: Send + 'static>(
        &self,
        operation: impl FnOnce() -> R + Send + 'static,
    ) -> R {
        self.threads.run(None, operation).await
    }

    /// Blocks until no operation is in flight, at the end of the shard.
    pub fn drain(&self) {
        if let Some(ring) = &self.ring {
            ring.drain();
        }
        self.threads.drain();
    }
}

fn was_cancelled<T>(result: &io::Result<T>) -> bool {
    result.as_ref().is_err_and(|e| e.raw_os_error() == Some(libc::ECANCELED))
}
