//! One non-blocking connection: frames out through a queue, frames in through one buffer.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;

use anyhow::{Result, bail};
use bytes::{Buf, Bytes, BytesMut};
use rustix::net::{RecvFlags, recv};
use tls::rustls::{ClientConfig, ClientConnection};

use super::skim::records_ahead;

const READ_CHUNK: usize = 256 << 10;
/// Maximum number of buffers per system call.
const SLICES: usize = 32;
/// Ciphertext that may wait for the socket.
const ENCRYPTED_BYTES_MAX: usize = 256 << 10;
/// Enough for the headers between the records of two partitions.
const SKIM_BYTES: usize = 256;

pub struct Connection {
    stream: TcpStream,
    tls: Option<Box<ClientConnection>>,
    /// Unsent frame segments; the first one excludes the bytes already sent.
    out: VecDeque<Bytes>,
    incoming: BytesMut,
    filled: usize,
    next_correlation: i32,
    discards_records: bool,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Result<Connection> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Connection {
            stream,
            tls: None,
            out: VecDeque::new(),
            incoming: BytesMut::zeroed(READ_CHUNK),
            filled: 0,
            next_correlation: 0,
            discards_records: false,
        })
    }

    /// Connects and completes a TLS handshake.
    pub fn open_tls(address: SocketAddr, config: Arc<ClientConfig>) -> Result<Connection> {
        let mut connection = Connection::open(address)?;
        let mut tls = ClientConnection::new(config, address.ip().into())?;
        tls.set_buffer_limit(Some(ENCRYPTED_BYTES_MAX));
        connection.stream.set_nonblocking(false)?;
        while tls.is_handshaking() || tls.wants_write() {
            tls.complete_io(&mut connection.stream)?;
        }
        connection.stream.set_nonblocking(true)?;
        connection.tls = Some(Box::new(tls));
        Ok(connection)
    }

    /// Leaves arbitrary bytes in place of the records of each batch. Only for a plaintext
    /// connection with one fetch in flight and no other requests.
    pub fn discard_records(&mut self) {
        self.discards_records = true;
    }

    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    pub fn correlation(&mut self) -> i32 {
        self.next_correlation += 1;
        self.next_correlation
    }

    /// Queues the segments of a frame and sends as much as the socket accepts.
    pub fn send(&mut self, frame: Vec<Bytes>) -> Result<()> {
        self.out.extend(frame);
        self.flush()
    }

    pub fn flush(&mut self) -> Result<()> {
        while self.has_unsent() {
            let mut slices = [IoSlice::new(&[]); SLICES];
            let count = self.out.len().min(SLICES);
            for (slice, segment) in slices.iter_mut().zip(&self.out) {
                *slice = IoSlice::new(segment);
            }
            let written = match &mut self.tls {
                None => (&self.stream).write_vectored(&slices[..count]),
                Some(tls) if tls.wants_write() => tls.write_tls(&mut &self.stream).map(|_| 0),
                Some(tls) => tls.writer().write_vectored(&slices[..count]),
            };
            match written {
                Ok(n) => self.advance(n),
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(e) => return Err(e.into()),
            }
        }
        Ok(())
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(first) = self.out.front_mut() {
            if sent < first.len() {
                first.advance(sent);
                return;
            }
            sent -= first.len();
            self.out.pop_front();
        }
    }

    pub fn has_unsent(&self) -> bool {
        !self.out.is_empty() || self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Reads the available bytes. Returns `false` if the socket may hold more.
    pub fn receive(&mut self) -> Result<bool> {
        if self.filled == self.incoming.len() {
            self.incoming.resize(self.incoming.len() * 2, 0);
        }
        let (received, room) = self.incoming.split_at_mut(self.filled);
        let read = match &mut self.tls {
            None if self.discards_records => skim(&self.stream, received, room),
            None => (&self.stream).read(room),
            Some(tls) => decrypt(tls, &self.stream, room),
        };
        let n = match read {
            Ok(0) => bail!("the broker closed the connection"),
            Ok(n) => n,
            Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(true),
            Err(e) if e.kind() == ErrorKind::Interrupted => return Ok(false),
            Err(e) => return Err(e.into()),
        };
        self.filled += n;
        // A short read drained the socket; skip the extra read that would confirm it.
        Ok(self.tls.is_none() && !self.discards_records && self.filled < self.incoming.len())
    }

    /// Takes the receive buffer, so that frames can be parsed while requests are sent.
    pub fn take_received(&mut self) -> Received {
        Received { bytes: std::mem::take(&mut self.incoming).freeze(), filled: self.filled, at: 0 }
    }

    /// Restores the receive buffer, without the frames that were consumed. This copies the whole
    /// buffer if a frame is still referenced.
    pub fn restore_received(&mut self, received: Received) {
        self.incoming = received.bytes.into();
        if received.at > 0 {
            self.incoming.copy_within(received.at..received.filled, 0);
        }
        self.filled = received.filled - received.at;
    }
}

/// Like a read into `room`, but the kernel drops the bytes instead of copying them.
pub fn discard(stream: &TcpStream, room: &mut [u8]) -> std::io::Result<usize> {
    Ok(recv(stream, room, RecvFlags::TRUNC)?.1)
}

/// Discards the records that follow `received`, or else reads the next headers.
fn skim(mut stream: &TcpStream, received: &[u8], room: &mut [u8]) -> std::io::Result<usize> {
    let space = room.len();
    match records_ahead(received) {
        0 => stream.read(&mut room[..space.min(SKIM_BYTES)]),
        records => discard(stream, &mut room[..space.min(records)]),
    }
}

/// Reads from the socket until there is plaintext for `room`.
fn decrypt(
    tls: &mut ClientConnection,
    mut stream: &TcpStream,
    room: &mut [u8],
) -> std::io::Result<usize> {
    while tls.wants_read() && tls.read_tls(&mut stream)? > 0 {
        tls.process_new_packets().map_err(std::io::Error::other)?;
    }
    tls.reader().read(room)
}

/// Bytes from a connection, with a cursor after the frames already consumed.
pub struct Received {
    bytes: Bytes,
    filled: usize,
    at: usize,
}

impl Received {
    /// The next complete frame without its length prefix. It shares the buffer.
    pub fn next_frame(&mut self) -> Option<Bytes> {
        let length = self.bytes[self.at..self.filled].first_chunk::<4>()?;
        let length = u32::from_be_bytes(*length) as usize;
        let end = self.at + 4 + length;
        if end > self.filled {
            return None;
        }
        let start = std::mem::replace(&mut self.at, end) + 4;
        Some(self.bytes.slice(start..end))
    }
}
