//! TCP on raw descriptors, with glommio's readiness.
//!
//! A glommio stream reads optimistically and arms its next poll after a short read, batched with
//! the executor's loop, so a request costs one `recv`. Vectored writes (`sendmsg`) and accepts
//! bypass glommio, whose accept loses a connection if it is cancelled at the wrong moment.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, IntoRawFd, RawFd};
use std::pin::Pin;
use std::task::Poll;

use bytes::{Buf, BufMut, Bytes};
use futures_lite::{AsyncRead, AsyncWrite};

use super::socket::cvt;
pub use super::socket::{TcpListener, resolve};
use super::syscalls::advance;
use crate::net::SocketWriter;

pub struct TcpStream {
    /// Borrowed only within one poll.
    stream: RefCell<glommio::net::TcpStream>,
    pub(super) fd: RawFd,
}

impl TcpStream {
    pub(super) fn new(socket: std::net::TcpStream) -> TcpStream {
        let fd = socket.into_raw_fd();
        // SAFETY: the descriptor is open, and `socket` has released it.
        let stream = unsafe { glommio::net::TcpStream::from_raw_fd(fd) };
        TcpStream { stream: RefCell::new(stream), fd }
    }

    /// Duplicates the descriptor, so that dropping the stream cancels its polls.
    pub fn detach(self) -> io::Result<DetachedStream> {
        // SAFETY: plain system call on an open descriptor.
        let fd = cvt(unsafe { libc::fcntl(self.fd, libc::F_DUPFD_CLOEXEC, 0) })?;
        // SAFETY: just opened, owned by nobody else.
        Ok(DetachedStream(unsafe { std::net::TcpStream::from_raw_fd(fd) }))
    }

    pub fn attach(detached: DetachedStream) -> TcpStream {
        TcpStream::new(detached.0)
    }

    pub async fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
        let stream = glommio::net::TcpStream::connect(addr).await?;
        let fd = stream.as_raw_fd();
        Ok(TcpStream { stream: RefCell::new(stream), fd })
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.stream.borrow().peer_addr()?)
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.stream.borrow().local_addr()?)
    }

    pub async fn read(&self, buf: &mut impl BufMut) -> io::Result<usize> {
        let n = poll_fn(|cx| {
            let spare = buf.chunk_mut();
            // SAFETY: handed to `recv`, which writes and never reads it.
            let spare = unsafe { std::slice::from_raw_parts_mut(spare.as_mut_ptr(), spare.len()) };
            Pin::new(&mut *self.stream.borrow_mut()).poll_read(cx, spare)
        })
        .await?;
        // SAFETY: `recv` has filled `n` bytes of the spare capacity.
        unsafe { buf.advance_mut(n) };
        Ok(n)
    }

    pub async fn gather(&self, _: usize) {}

    pub async fn write_all(&self, bufs: &mut Vec<Bytes>) -> io::Result<()> {
        while !bufs.is_empty() {
            match self.send(bufs) {
                Ok(n) => advance(bufs, n),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    let n = poll_fn(|cx| self.poll_send(cx, &bufs[0])).await?;
                    bufs[0].advance(n);
                    bufs.retain(|b| !b.is_empty());
                }
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    pub async fn write_once(
        &self,
        source: &mut impl FnMut(&mut dyn Write) -> io::Result<usize>,
    ) -> io::Result<usize> {
        poll_fn(|cx| {
            let send = |bufs: &[IoSlice<'_>]| match self.poll_send_vectored(cx, bufs) {
                Poll::Ready(sent) => sent,
                Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
            };
            match source(&mut SocketWriter(send)) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
                sent => Poll::Ready(sent),
            }
        })
        .await
    }

    /// Sends from all of `bufs`, or from the first after a wait for room.
    fn poll_send_vectored(
        &self,
        cx: &mut std::task::Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.send(bufs) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.poll_send(cx, &bufs[0]),
            sent => Poll::Ready(sent),
        }
    }

    /// Sends from one buffer, waiting for room.
    fn poll_send(&self, cx: &mut std::task::Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream.borrow_mut()).poll_write(cx, buf)
    }
}

/// A connection that belongs to no shard.
pub struct DetachedStream(std::net::TcpStream);
