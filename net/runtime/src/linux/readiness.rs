//! Waits until a descriptor other than a `TcpStream` is readable.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use super::shard::Shard;

/// Resolves when `fd` is readable, or spuriously; the caller tries and waits again.
pub(super) async fn readable(fd: BorrowedFd<'_>) -> io::Result<()> {
    Shard::current().reactor.poll_once(fd.as_raw_fd(), libc::POLLIN).await
}
