//! Blocking file system calls, for a shard's helper threads.
//!
//! Each function retries on `EINTR`. Kernels and sandboxes without per-write flags get `pwritev`
//! followed by `fdatasync`, which gives the same durability.

use std::ffi::CStr;
use std::io;
use std::ops::Deref;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use bytes::Bytes;

use crate::seccomp::OptionalCall;

/// The most buffers in one vectored write (the kernel's UIO_MAXIOV).
pub(super) const BUFFERS_MAX: usize = 1024;

/// Repeats a system call while a signal interrupts it.
fn retry(mut call: impl FnMut() -> isize) -> io::Result<usize> {
    loop {
        match usize::try_from(call()).map_err(|_| io::Error::last_os_error()) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Opens a path; child processes do not inherit the descriptor.
pub(super) fn open(path: &CStr, flags: i32, mode: libc::mode_t) -> io::Result<OwnedFd> {
    // SAFETY: `path` is a C string.
    let fd =
        retry(|| unsafe { libc::open(path.as_ptr(), flags | libc::O_CLOEXEC, mode) } as isize)?;
    // SAFETY: just opened, with no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as i32) })
}

/// One read of up to `len` bytes; 0 at the end of the file.
///
/// # Safety
/// `into` is valid for writing `len` bytes.
pub(super) unsafe fn read(fd: &OwnedFd, pos: u64, into: *mut u8, len: usize) -> io::Result<usize> {
    // SAFETY: by the contract of this function.
    retry(|| unsafe { libc::pread(fd.as_raw_fd(), into.cast(), len, pos as libc::off_t) })
}

/// Writes all of `bufs` from `pos`, with the flags of `pwritev2`.
pub(super) fn write_all(
    fd: &OwnedFd,
    mut pos: u64,
    mut bufs: Vec<Bytes>,
    flags: i32,
) -> io::Result<()> {
    bufs.retain(|buf| !buf.is_empty());
    while !bufs.is_empty() {
        let iov: &[libc::iovec] = match &bufs[..] {
            [only] => &[iovec(only)],
            _ => &bufs.iter().take(BUFFERS_MAX).map(iovec).collect::<Vec<_>>(),
        };
        let (raw, count, at) = (fd.as_raw_fd(), iov.len() as i32, pos as libc::off_t);
        // SAFETY: the vectors point to bytes that `bufs` keeps alive.
        let write = || unsafe {
            match flags {
                0 => libc::pwritev(raw, iov.as_ptr(), count, at),
                _ => libc::pwritev2(raw, iov.as_ptr(), count, at, flags),
            }
        };
        let written = match flags == 0 || OptionalCall::Pwritev2.is_allowed() {
            true => retry(write),
            false => Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP)),
        };
        match written {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => {
                pos += n as u64;
                advance(&mut bufs, n);
            }
            Err(e) if flags == libc::RWF_DSYNC && e.kind() == io::ErrorKind::Unsupported => {
                return write_all(fd, pos, bufs, 0).and_then(|()| sync_data(fd));
            }
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// `fdatasync`.
pub(super) fn sync_data(fd: &OwnedFd) -> io::Result<()> {
    // SAFETY: the descriptor is open.
    retry(|| unsafe { libc::fdatasync(fd.as_raw_fd()) } as isize).map(drop)
}

/// `ftruncate`.
pub(super) fn set_len(fd: &OwnedFd, len: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the descriptor is open.
    retry(|| unsafe { libc::ftruncate(fd.as_raw_fd(), len) } as isize).map(drop)
}

/// Allocates the first `len` bytes.
pub(super) fn allocate(fd: &OwnedFd, len: u64) -> io::Result<()> {
    fallocate(fd, 0, len)
}

/// The position of the first block that is missing or only reserved, or else the file's length.
pub(super) fn first_hole(fd: &OwnedFd) -> io::Result<u64> {
    // SAFETY: the descriptor is open.
    retry(|| unsafe { libc::lseek(fd.as_raw_fd(), 0, libc::SEEK_HOLE) } as isize)
        .map(|at| at as u64)
}

/// Frees the first `len` bytes.
pub(super) fn punch_hole(fd: &OwnedFd, len: u64) -> io::Result<()> {
    fallocate(fd, libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE, len)
}

fn fallocate(fd: &OwnedFd, mode: libc::c_int, len: u64) -> io::Result<()> {
    let len = libc::off_t::try_from(len).map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the descriptor is open.
    retry(|| unsafe { libc::fallocate(fd.as_raw_fd(), mode, 0, len) } as isize).map(drop)
}

pub(super) fn iovec(buf: &impl Deref<Target = [u8]>) -> libc::iovec {
    libc::iovec { iov_base: buf.as_ptr().cast_mut().cast(), iov_len: buf.len() }
}

/// Removes the first `written` bytes.
pub(super) fn advance(bufs: &mut Vec<Bytes>, mut written: usize) {
    let mut whole = 0;
    for buf in bufs.iter_mut() {
        if written < buf.len() {
            bytes::Buf::advance(buf, written);
            break;
        }
        written -= buf.len();
        whole += 1;
    }
    bufs.drain(..whole);
}
