//! A connected, non-blocking byte stream, plain, with TLS, or through shared memory.

use std::io::{self, Read, Write};

use mio::net::{TcpStream, UnixStream};

use crate::{ConnectionId, Error, Io};

/// What carries a connection's bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transport {
    /// TCP without encryption.
    Tcp,
    /// TLS over TCP.
    Tls,
    /// A Unix socket, also if the broker has declined shared memory.
    UnixSocket,
    /// Memory that is shared with a broker on this host.
    SharedMemory,
}

pub(super) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Read for Socket {
    fn read(&mut self, space: &mut [u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.read(space),
            Socket::Unix(socket) => socket.read(space),
        }
    }
}

/// Has no vectored write: `writev` cannot suppress SIGPIPE.
impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket::Tcp(socket) => socket.write(bytes),
            Socket::Unix(socket) => socket.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) enum Stream {
    Plain(Socket),
    #[cfg(feature = "tls")]
    Encrypted(Box<super::encryption::Encrypted>),
    #[cfg(target_os = "linux")]
    Local(Box<super::shared::LocalStream>),
}

#[cfg(target_os = "linux")]
impl Stream {
    /// A stream that offers shared memory.
    pub fn local(socket: UnixStream) -> Stream {
        Stream::Local(Box::new(super::shared::LocalStream::new(socket)))
    }

    /// Precedes each write.
    #[inline]
    pub fn offer_memory_if_due(&mut self, io: &Io<'_>, id: ConnectionId) -> io::Result<()> {
        let Stream::Local(stream) = self else { return Ok(()) };
        stream.offer_if_due(|| io.lane_after_login(id))
    }

    /// `None` if the poller reports this stream's progress; otherwise whether it can make some.
    #[inline]
    pub fn is_memory_ready(&self) -> Option<bool> {
        if let Stream::Local(stream) = self { stream.is_memory_ready() } else { None }
    }

    /// Makes sure that the poller will report progress. Returns whether the caller may sleep.
    pub fn prepare_sleep(&self) -> bool {
        if let Stream::Local(stream) = self { stream.prepare_sleep() } else { true }
    }

    pub fn end_sleep(&self) {
        if let Stream::Local(stream) = self {
            stream.end_sleep();
        }
    }

    /// Handles the poller's report that the socket is readable, before the stream is read.
    pub fn on_readable(&mut self, is_closing: bool) -> io::Result<()> {
        if let Stream::Local(stream) = self { stream.on_readable(is_closing) } else { Ok(()) }
    }
}

/// Only Linux has the shared memory.
#[cfg(not(target_os = "linux"))]
impl Stream {
    pub fn local(socket: UnixStream) -> Stream {
        Stream::Plain(Socket::Unix(socket))
    }

    pub fn offer_memory_if_due(&mut self, _: &Io<'_>, _: ConnectionId) -> io::Result<()> {
        Ok(())
    }

    pub fn is_memory_ready(&self) -> Option<bool> {
        None
    }

    pub fn prepare_sleep(&self) -> bool {
        true
    }

    pub fn end_sleep(&self) {}

    pub fn on_readable(&mut self, _: bool) -> io::Result<()> {
        Ok(())
    }
}

impl Stream {
    /// `None` while that is being negotiated.
    pub fn transport(&self) -> Option<Transport> {
        match self {
            Stream::Plain(Socket::Tcp(_)) => Some(Transport::Tcp),
            Stream::Plain(Socket::Unix(_)) => Some(Transport::UnixSocket),
            #[cfg(feature = "tls")]
            Stream::Encrypted(_) => Some(Transport::Tls),
            #[cfg(target_os = "linux")]
            Stream::Local(stream) => stream.transport(),
        }
    }

    /// What it means that a read or a write has found invalid data.
    pub fn explain_invalid_data(&self, error: io::Error) -> Error {
        match self {
            #[cfg(feature = "tls")]
            Stream::Encrypted(_) => Error::authentication(error),
            _ => Error::protocol(error),
        }
    }

    /// Returns the bytes read, and whether that was certainly all that had arrived.
    pub fn read(&mut self, space: &mut [u8]) -> io::Result<(usize, bool)> {
        match self {
            Stream::Plain(socket) => socket.read(space).map(|bytes| (bytes, bytes < space.len())),
            #[cfg(feature = "tls")]
            Stream::Encrypted(stream) => stream.read(space).map(|bytes| (bytes, false)),
            #[cfg(target_os = "linux")]
            Stream::Local(stream) => stream.read(space).map(|bytes| (bytes, bytes < space.len())),
        }
    }

    /// With no bytes, it sends only what TLS has buffered.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(_) if bytes.is_empty() => Ok(0),
            Stream::Plain(socket) => socket.write(bytes),
            #[cfg(feature = "tls")]
            Stream::Encrypted(stream) => stream.write(bytes),
            #[cfg(target_os = "linux")]
            Stream::Local(stream) => stream.write(bytes),
        }
    }
}
