//! One side of the stream: it writes to one ring and reads from the other.
//!
//! Each side keeps its own positions privately and only publishes them. Of the other side it uses
//! one position per ring, which must satisfy `0 <= written - read <= ring size`. Bytes are copied
//! out before anything looks at them, so they cannot change between a check and their use.
//!
//! Before a side sleeps on the socket, it sets a flag and looks at the rings again. After moving a
//! position, a side looks at that flag, and sends a byte if it is set. Both have a sequentially
//! consistent fence between their store and their load, so no wake-up is lost.

use std::cell::Cell;
use std::io::{self, ErrorKind};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{Ordering, fence};

use bytes::BufMut;
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};

use crate::region::{Region, RingHeader, Word};

/// What a side waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    Bytes,
    Room,
}

/// One side of the stream. No call blocks.
pub struct Channel {
    region: Region,
    written: Cell<u64>,
    read: Cell<u64>,
    /// The room that is known without looking at the reader's cache line again.
    room: Cell<usize>,
}

impl Channel {
    pub(crate) fn new(region: Region) -> Channel {
        let room = Cell::new(region.ring_bytes(region.side));
        Channel { region, written: Cell::new(0), read: Cell::new(0), room }
    }

    #[inline]
    fn outgoing_bytes(&self) -> usize {
        self.region.ring_bytes(self.region.side)
    }

    #[inline]
    fn outgoing(&self) -> &RingHeader {
        self.region.ring(self.region.side)
    }

    #[inline]
    fn incoming(&self) -> &RingHeader {
        self.region.ring(self.region.side.other())
    }

    #[inline]
    fn unread(&self) -> u64 {
        self.incoming().written.0.load(Ordering::Acquire).wrapping_sub(self.read.get())
    }

    #[inline]
    fn undelivered(&self) -> u64 {
        self.written.get().wrapping_sub(self.outgoing().read.0.load(Ordering::Acquire))
    }

    /// Whether a read or a write would make progress or fail.
    #[inline]
    pub fn is_ready(&self, interest: Interest) -> bool {
        match interest {
            Interest::Bytes => self.unread() != 0,
            Interest::Room => {
                self.room.get() > 0 || self.undelivered() != self.outgoing_bytes() as u64
            }
        }
    }

    /// Appends what has arrived, up to the end of the buffer's current chunk; 0 if nothing has.
    #[inline]
    pub fn read(&self, socket: BorrowedFd<'_>, into: &mut impl BufMut) -> io::Result<usize> {
        let ring_bytes = self.region.ring_bytes(self.region.side.other());
        let count = check(self.unread(), ring_bytes)?.min(into.chunk_mut().len());
        if count > 0 {
            self.region.get(self.read.get(), count, into);
            let ring = self.incoming();
            advance(&self.read, count, &ring.read, &ring.writer_waits, socket);
        }
        Ok(count)
    }

    /// Writes as much of `parts` as fits; 0 if the ring is full.
    #[inline]
    pub fn write(&self, socket: BorrowedFd<'_>, parts: &[impl AsRef<[u8]>]) -> io::Result<usize> {
        if parts.iter().map(|part| part.as_ref().len()).sum::<usize>() > self.room.get() {
            let ring_bytes = self.outgoing_bytes();
            self.room.set(ring_bytes - check(self.undelivered(), ring_bytes)?);
        }
        let mut count = 0;
        for part in parts.iter().map(AsRef::as_ref) {
            let part = &part[..part.len().min(self.room.get() - count)];
            self.region.put(self.written.get().wrapping_add(count as u64), part);
            count += part.len();
        }
        if count > 0 {
            self.room.set(self.room.get() - count);
            let ring = self.outgoing();
            advance(&self.written, count, &ring.written, &ring.reader_waits, socket);
        }
        Ok(count)
    }

    /// Asks for a byte on the socket at the next change. Returns whether the caller may sleep.
    pub fn request_wake_up(&self, interest: Interest) -> bool {
        self.flag(interest).0.store(1, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        !self.is_ready(interest)
    }

    /// Saves the other side its system call while this one is awake.
    pub fn cancel_wake_ups(&self) {
        for flag in [Interest::Bytes, Interest::Room].map(|it| &self.flag(it).0) {
            if flag.load(Ordering::Relaxed) != 0 {
                flag.store(0, Ordering::Relaxed);
            }
        }
    }

    fn flag(&self, interest: Interest) -> &Word {
        match interest {
            Interest::Bytes => &self.incoming().reader_waits,
            Interest::Room => &self.outgoing().writer_waits,
        }
    }
}

/// The bytes in a ring, if it can hold them.
#[inline]
fn check(bytes: u64, ring_bytes: usize) -> io::Result<usize> {
    if bytes <= ring_bytes as u64 {
        return Ok(bytes as usize);
    }
    let problem = format!("the shared memory claims {bytes} bytes in a ring of {ring_bytes}");
    Err(io::Error::new(ErrorKind::InvalidData, problem))
}

/// Publishes a position, and wakes the other side if it `waits` for that.
#[inline]
fn advance(own: &Cell<u64>, bytes: usize, shared: &Word, waits: &Word, socket: BorrowedFd<'_>) {
    own.set(own.get().wrapping_add(bytes as u64));
    shared.0.store(own.get(), Ordering::Release);
    fence(Ordering::SeqCst);
    if waits.0.load(Ordering::Relaxed) != 0 && waits.0.swap(0, Ordering::Relaxed) != 0 {
        // A full socket is readable already, and a closed one is reported by the poller.
        let _ = send(socket, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
    }
}

/// Discards the wake-ups on the socket, which would otherwise fill it. One call takes more than a
/// correct peer sends between two sleeps. Returns false if the other side has closed the socket.
pub fn drain_wake_ups(socket: BorrowedFd<'_>) -> bool {
    let received = recv(socket, &mut [0; 256], RecvFlags::DONTWAIT);
    matches!(received, Ok((1.., _)) | Err(Errno::AGAIN | Errno::INTR))
}

#[cfg(test)]
mod tests;
