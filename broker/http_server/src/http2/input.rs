//! A connection as `h2` sees it: its reads are rationed, and lists of addresses are repaired.

use std::cell::Cell;
use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::address_lists::AddressLists;

pub(super) struct Input<T> {
    stream: T,
    /// The bytes that may be read before the task yields. Its owner renews them.
    allowance: Rc<Cell<usize>>,
    lists: AddressLists,
}

impl<T> Input<T> {
    pub fn new(stream: T, allowance: Rc<Cell<usize>>) -> Input<T> {
        Input { stream, allowance, lists: AddressLists::new() }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Input<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let (allowance, start) = (self.allowance.get(), to.filled().len());
        if allowance == 0 {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(Pin::new(&mut self.stream).poll_read(cx, to))?;
        let read = &mut to.filled_mut()[start..];
        self.allowance.set(allowance.saturating_sub(read.len()));
        self.lists.repair(read);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Input<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
