//! A connection's socket, which its handler can inspect while hyper and rustls own it.
//!
//! Lives on its connection's thread. A duplicate descriptor would do, but descriptors are limited.

use std::cell::{Cell, RefCell};
use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

#[derive(Clone)]
pub(crate) struct Socket {
    stream: Rc<RefCell<TcpStream>>,
    is_full: Rc<Cell<bool>>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> Socket {
        Socket { stream: Rc::new(RefCell::new(stream)), is_full: Rc::default() }
    }

    /// Whether the last write has found no room.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.get()
    }

    fn note(&self, written: Poll<Result<usize>>) -> Poll<Result<usize>> {
        self.is_full.set(written.is_pending());
        written
    }

    /// Whether the client has closed or reset the connection, even with unread bytes before that.
    pub(crate) fn is_closed(&self) -> bool {
        let (stream, now) = (self.stream.borrow(), Timespec { tv_sec: 0, tv_nsec: 0 });
        let ready = poll(&mut [PollFd::new(&*stream, PollFlags::RDHUP)], Some(&now));
        ready.is_ok_and(|count| count > 0)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut *self.stream.borrow_mut()).poll_read(cx, to)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        self.note(Pin::new(&mut *self.stream.borrow_mut()).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        self.note(Pin::new(&mut *self.stream.borrow_mut()).poll_write_vectored(cx, slices))
    }

    /// Otherwise hyper would copy each response body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut *self.stream.borrow_mut()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut *self.stream.borrow_mut()).poll_shutdown(cx)
    }
}
