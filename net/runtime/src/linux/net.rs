//! TCP on raw descriptors, with readiness from the shard's reactor.
//!
//! The kernel polls a connection for its whole lifetime and reports each arrival. A short read has
//! drained the socket, so the next read waits for an event instead of making a futile `recv`.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::poll_fn;
use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use shared_memory::Channel;

use super::reactor::Poller;
use super::shard::Shard;
use super::shared_streams::SharedStream;
pub use super::socket::{TcpListener, resolve};
use super::socket::{cvt, open_socket, set_option, to_sockaddr};
use super::syscalls::advance;
use crate::net::SocketWriter;

/// Fewer bytes arrive in too few segments to repay two more system calls.
const GATHER_BYTES_MIN: usize = 64 << 10;
/// The kernel enlarges the socket's buffer to hold this much, unless its size is configured.
const GATHER_BYTES_MAX: usize = 256 << 10;
/// Keeps a slow sender's progress visible to the deadlines of the layers above.
const GATHER_TIME_MAX: Duration = Duration::from_millis(2);
const WRITE_RETRY_AFTER: Duration = Duration::from_millis(20);

pub struct TcpStream {
    /// Dropped before the socket.
    poller: Armed,
    /// Replaces the socket for reading and writing.
    shared: OnceCell<SharedStream>,
    socket: Rc<std::net::TcpStream>,
    pub(super) fd: RawFd,
    /// The last read may have left data in the socket.
    try_first: Cell<bool>,
}

/// The kernel's poll of a connection, armed by the first read that finds nothing.
#[derive(Default)]
struct Armed(RefCell<Option<Poller>>);

/// A connection that belongs to no shard.
pub struct DetachedStream(Option<Box<Channel>>, std::net::TcpStream);

impl TcpStream {
    pub(super) fn new(socket: std::net::TcpStream) -> TcpStream {
        let (fd, socket, shared) = (socket.as_raw_fd(), Rc::new(socket), OnceCell::new());
        TcpStream { poller: Armed::default(), shared, socket, fd, try_first: Cell::new(true) }
    }

    pub fn detach(self) -> io::Result<DetachedStream> {
        let channel = self.shared.into_inner().map(|shared| Box::new(shared.detach()));
        Ok(DetachedStream(channel, Rc::into_inner(self.socket).expect("no stream shares it")))
    }

    pub fn attach(DetachedStream(channel, socket): DetachedStream) -> TcpStream {
        let stream = TcpStream::new(socket);
        channel.into_iter().for_each(|channel| stream.switch_to(*channel));
        stream
    }

    pub fn share_memory(&self, offer: &[u8], bytes: usize) -> io::Result<()> {
        assert!(!self.shares_memory(), "a connection has one shared memory");
        let traffic = shared_memory::offered(offer).ok_or(io::ErrorKind::InvalidInput)?;
        shared_memory::accept(self.socket.as_fd(), traffic, bytes)
            .map(|channel| self.switch_to(channel))
    }

    fn switch_to(&self, channel: Channel) {
        drop(Armed(self.poller.0.take().into()));
        self.shared.get_or_init(|| SharedStream::new(channel, Rc::clone(&self.socket)));
    }

    pub fn shares_memory(&self) -> bool {
        self.shared.get().is_some()
    }

    pub async fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
        let fd = open_socket(addr)?;
        let (storage, len) = to_sockaddr(addr);
        // SAFETY: `storage` holds `len` bytes of an address.
        let started =
            cvt(unsafe { libc::connect(fd.as_raw_fd(), (&raw const storage).cast(), len) });
        if let Err(e) = started {
            if e.raw_os_error() != Some(libc::EINPROGRESS) {
                return Err(e);
            }
            Shard::current().reactor.poll_once(fd.as_raw_fd(), libc::POLLOUT).await?;
        }
        let socket = std::net::TcpStream::from(fd);
        match socket.take_error()? {
            Some(e) => Err(e),
            None => Ok(TcpStream::new(socket)),
        }
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket.peer_addr()
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub async fn read(&self, buf: &mut impl BufMut) -> io::Result<usize> {
        if let Some(shared) = self.shared.get() {
            return poll_fn(|cx| shared.poll_read(buf, cx)).await;
        }
        loop {
            if self.may_be_readable() {
                let spare = buf.chunk_mut();
                let room = spare.len();
                let flags = libc::MSG_DONTWAIT;
                // SAFETY: `spare` is writable for `room` bytes.
                let n = unsafe { libc::recv(self.fd, spare.as_mut_ptr().cast(), room, flags) };
                if n >= 0 {
                    let n = n as usize;
                    self.try_first.set(n == room);
                    // SAFETY: `recv` has filled `n` bytes of the spare capacity.
                    unsafe { buf.advance_mut(n) };
                    return Ok(n);
                }
                let e = io::Error::last_os_error();
                match e.kind() {
                    io::ErrorKind::WouldBlock => self.try_first.set(false),
                    io::ErrorKind::Interrupted => continue,
                    _ => return Err(e),
                }
            }
            poll_fn(|cx| self.poll_ready(cx)).await?;
        }
    }

    pub async fn gather(&self, expected: usize) {
        if expected >= GATHER_BYTES_MIN && !self.try_first.get() && !self.shares_memory() {
            let arrived = self.wait_for_bytes(expected.min(GATHER_BYTES_MAX) as i32);
            // Boxed to keep the future of every connection small. The next read reports errors.
            let _ = Box::pin(crate::time::timeout(GATHER_TIME_MAX, arrived)).await;
        }
    }

    async fn wait_for_bytes(&self, bytes: i32) -> io::Result<()> {
        struct LowWatermark<'a>(&'a TcpStream);
        impl Drop for LowWatermark<'_> {
            fn drop(&mut self) {
                // Cannot fail on a socket that has accepted the option before.
                let _ = set_option(self.0.fd, libc::SOL_SOCKET, libc::SO_RCVLOWAT, 1);
                // Arrivals below the watermark were not reported.
                self.0.try_first.set(true);
            }
        }
        set_option(self.fd, libc::SOL_SOCKET, libc::SO_RCVLOWAT, bytes)?;
        let _raised = LowWatermark(self);
        // The standing poll may still report an arrival from before the watermark was raised.
        Shard::current().reactor.poll_once(self.fd, libc::POLLIN).await
    }

    /// Whether `recv` may find data. The readiness flag is cleared before the `recv`, so data that
    /// arrives later sets it again.
    fn may_be_readable(&self) -> bool {
        let noted = match &*self.poller.0.borrow() {
            Some(poller) => poller.watch.ready.replace(false) || poller.watch.hung_up.get(),
            None => false,
        };
        noted || self.try_first.get()
    }

    fn poll_ready(&self, cx: &mut std::task::Context<'_>) -> Poll<io::Result<()>> {
        let mut poller = self.poller.0.borrow_mut();
        if poller.as_ref().is_none_or(|p| p.watch.ended.get()) {
            // Data that arrived before the poll was armed is reported immediately.
            *poller = Some(Shard::current().reactor.watch(self.fd)?);
        }
        poller.as_ref().expect("just created").watch.poll_ready(cx).map(Ok)
    }

    pub async fn write_all(&self, bufs: &mut Vec<Bytes>) -> io::Result<()> {
        let mut has_waited = false;
        while !bufs.is_empty() {
            let sent = match self.shared.get() {
                None => self.send(bufs),
                Some(shared) => poll_fn(|cx| shared.poll_write(bufs, cx)).await,
            };
            match sent {
                Ok(n) => {
                    advance(bufs, n);
                    has_waited = false;
                }
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.writable(std::mem::replace(&mut has_waited, true)).await?;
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
        let mut has_waited = false;
        loop {
            match source(&mut SocketWriter(|bufs: &[IoSlice<'_>]| self.send(bufs))) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                sent => return sent,
            }
            self.writable(has_waited).await?;
            has_waited = true;
        }
    }

    /// Waits for room. io_uring ends the wait at once if the peer has closed its sending half, so
    /// this pauses first if the last wait `was_in_vain`.
    async fn writable(&self, was_in_vain: bool) -> io::Result<()> {
        if was_in_vain {
            // Boxed to keep the future of every connection small.
            Box::pin(crate::time::sleep(WRITE_RETRY_AFTER)).await;
        }
        Shard::current().reactor.poll_once(self.fd, libc::POLLOUT).await
    }
}

impl Drop for Armed {
    fn drop(&mut self) {
        let Some(poller) = self.0.borrow_mut().take() else { return };
        Shard::with(|shard| {
            if let Some(shard) = shard {
                shard.reactor.unwatch(&poller);
            }
        });
    }
}
