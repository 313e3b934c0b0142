//! A connected, non-blocking byte stream, with or without TLS.

use std::io::{self, Read, Write};

use mio::net::{TcpStream, UnixStream};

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
}

impl Stream {
    /// Returns the bytes read, and whether that was certainly all that had arrived.
    pub fn read(&mut self, space: &mut [u8]) -> io::Result<(usize, bool)> {
        match self {
            Stream::Plain(socket) => socket.read(space).map(|bytes| (bytes, bytes < space.len())),
            #[cfg(feature = "tls")]
            Stream::Encrypted(stream) => stream.read(space).map(|bytes| (bytes, false)),
        }
    }

    /// With no bytes, it sends only what TLS has buffered.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(_) if bytes.is_empty() => Ok(0),
            Stream::Plain(socket) => socket.write(bytes),
            #[cfg(feature = "tls")]
            Stream::Encrypted(stream) => stream.write(bytes),
        }
    }
}
