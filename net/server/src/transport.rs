//! The byte stream of a connection. Only this module knows the kinds of transport: TLS would be a
//! variant here, and the layers above would keep reading and writing plain bytes.

use std::{
    future::Future,
    io,
    net::Shutdown,
    pin::pin,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use runtime::net::TcpStream;

/// A connected stream of bytes.
pub enum Transport {
    Plain(TcpStream),
}

impl Transport {
    /// Reads into the spare capacity of `buffer`; 0 is the end of the stream. No buffer is held
    /// while this is pending, because the wait is registered on the stream.
    pub fn poll_read(
        &self,
        buffer: &mut BytesMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        match self {
            Transport::Plain(stream) => pin!(stream.read(buffer)).poll(cx),
        }
    }

    /// Writes all of `segments` with vectored writes, and empties it.
    pub async fn write_all(&self, segments: &mut Vec<Bytes>) -> io::Result<()> {
        match self {
            Transport::Plain(stream) => stream.write_all(segments).await,
        }
    }

    /// Half-closes the connection: the peer sees the end of the stream after the written bytes.
    pub fn end_writing(&self) {
        match self {
            Transport::Plain(stream) => drop(stream.shutdown(Shutdown::Write)),
        }
    }

    /// Shuts down both directions. An error only means that the peer closed first.
    pub fn shut_down(&self) {
        match self {
            Transport::Plain(stream) => drop(stream.shutdown(Shutdown::Both)),
        }
    }
}
