//! A connected stream of either kind. The plain variant adds one branch to each socket call.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use runtime::net::{self, READ_RESERVE, Shutdown, TcpStream};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

use crate::tls_stream::{HandshakeError, TlsSession};

/// A connection. One task may read while another writes.
pub struct Stream {
    socket: TcpStream,
    tls: Option<Box<TlsSession>>,
}

/// A stream in transit between shards. Dropping it closes the connection.
pub struct DetachedStream {
    socket: net::DetachedStream,
    tls: Option<Box<TlsSession>>,
}

impl Stream {
    pub fn plain(socket: TcpStream) -> Stream {
        Stream { socket, tls: None }
    }

    /// Makes this the server side of a TLS connection; [`Self::handshake`] must follow. `received`
    /// has the bytes of the handshake that the caller has already read.
    pub fn accept_tls(&mut self, config: Arc<ServerConfig>, received: Bytes) -> io::Result<()> {
        let connection = ServerConnection::new(config).map_err(io::Error::other)?;
        self.tls = Some(TlsSession::new(connection.into(), received));
        Ok(())
    }

    /// Makes this the client side of a TLS connection to `host`; [`Self::handshake`] must follow.
    pub fn connect_tls(&mut self, config: Arc<ClientConfig>, host: &str) -> io::Result<()> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let connection = ClientConnection::new(config, name.map_err(io::Error::other)?);
        self.tls =
            Some(TlsSession::new(connection.map_err(io::Error::other)?.into(), Bytes::new()));
        Ok(())
    }

    /// Completes the TLS handshake, if there is one, and returns the peer's verified certificate.
    /// After a failure or a cancellation the stream can only be drained and closed.
    pub async fn handshake(&self) -> Result<Option<Vec<u8>>, HandshakeError> {
        match &self.tls {
            None => Ok(None),
            Some(tls) => tls.handshake(&self.socket).await,
        }
    }

    /// An upper estimate of what the TLS session holds beyond the memory of an ordinary one, while
    /// it is being established.
    pub fn tls_bytes(&self) -> usize {
        self.tls.as_ref().map_or(0, |tls| tls.held_bytes())
    }

    /// Reads into the spare capacity of `buffer`; 0 is the end of the stream. No buffer is held
    /// while this is pending, because the wait is registered on the socket.
    pub fn poll_read(
        &self,
        buffer: &mut BytesMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(tls) = &self.tls else { return pin!(self.socket.read(buffer)).poll(cx) };
        if buffer.capacity() == buffer.len() {
            buffer.reserve(READ_RESERVE);
        }
        let spare = buffer.capacity() - buffer.len();
        tls.poll_read(&self.socket, &mut buffer.limit(spare), cx)
    }

    /// As [`TcpStream::gather`], for the `missing` bytes of a frame that has begun.
    pub async fn gather(&self, missing: usize) {
        let buffered = self.tls.as_ref().map_or(0, |tls| tls.buffered_bytes_max());
        self.socket.gather(missing.saturating_sub(buffered)).await;
    }

    /// As [`TcpStream::read`].
    pub async fn read(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        match &self.tls {
            None => self.socket.read(buffer).await,
            Some(_) => poll_fn(|cx| self.poll_read(buffer, cx)).await,
        }
    }

    /// As [`TcpStream::read_into`].
    pub async fn read_into(&self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match &self.tls {
            None => self.socket.read_into(buffer).await,
            Some(tls) => poll_fn(|cx| tls.poll_read(&self.socket, buffer, cx)).await,
        }
    }

    /// Writes all of `segments` and empties it. If the future is dropped, another call with what is
    /// left in `segments` completes the write.
    pub async fn write_all(&self, segments: &mut Vec<Bytes>) -> io::Result<()> {
        match &self.tls {
            None => self.socket.write_all(segments).await,
            Some(tls) => tls.write_all(&self.socket, segments).await,
        }
    }

    /// As [`TcpStream::is_memory_offer`].
    pub fn is_memory_offer(&self, frame: &[u8]) -> bool {
        self.tls.is_none() && self.socket.is_memory_offer(frame)
    }

    /// As [`TcpStream::share_memory`].
    pub fn share_memory(&self, offer: &[u8], bytes: usize) -> io::Result<()> {
        self.socket.share_memory(offer, bytes)
    }

    /// Half-closes the connection: the peer sees the end of the stream after the written bytes.
    pub fn end_writing(&self) {
        if let Some(tls) = &self.tls {
            tls.notify_close(&self.socket);
        }
        let _ = self.socket.shutdown(Shutdown::Write);
    }

    /// Shuts down both directions. An error only means that the peer closed first.
    pub fn shut_down(&self) {
        let _ = self.socket.shutdown(Shutdown::Both);
    }

    /// Detaches the stream from this shard, so that it can be sent to another one.
    pub fn detach(self) -> io::Result<DetachedStream> {
        Ok(DetachedStream { socket: self.socket.detach()?, tls: self.tls })
    }

    /// Puts a detached stream on this shard.
    pub fn attach(detached: DetachedStream) -> Stream {
        Stream { socket: TcpStream::attach(detached.socket), tls: detached.tls }
    }
}
