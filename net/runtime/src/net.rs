//! The stream sockets of a shard: TCP, and the listening side of Unix sockets.
//!
//! Reading and writing try the socket at once and wait for readiness only when it would block, so
//! a request on a ready connection costs one `recv` and one `sendmsg`.

use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};

use crate::world;

pub use crate::world::unix_listener::UnixListener;
pub use std::net::Shutdown;

/// The capacity that [`TcpStream::read`] reserves when a buffer is full.
pub const READ_RESERVE: usize = 16 * 1024;

/// A listening socket of one shard. Shards that bind the same address share it (`SO_REUSEPORT`),
/// and the kernel spreads connections over them. Hold a [`PortClaim`] while the first one binds.
pub struct TcpListener(world::net::TcpListener);

impl TcpListener {
    /// Listens on `addr` with room for `backlog` connections not yet accepted. Port 0 chooses one.
    pub fn bind(addr: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
        Ok(TcpListener(world::net::TcpListener::bind(addr, backlog)?))
    }

    /// The address with the real port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// The next connection and its peer. An error concerns this one call (no descriptors left, a
    /// connection that died in the queue): wait a little and call again. Dropping the future loses
    /// no connection.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, peer) = self.0.accept().await?;
        Ok((TcpStream(stream), peer))
    }
}

/// The effective ids that a process had when it connected to a Unix socket (`SO_PEERCRED`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalUser {
    pub uid: u32,
    pub gid: u32,
}

/// Keeps other nodes on this host from listening on some ports. Drop it once they are bound.
#[must_use]
pub struct PortClaim {
    #[cfg(not(simulation))]
    _claim: world::port_claim::PortClaim,
}

/// An address that this process cannot listen on.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {source}")]
pub struct ClaimError {
    pub address: SocketAddr,
    pub source: io::Error,
}

impl PortClaim {
    /// Fails if a socket already listens on one of `addresses`. Of several processes that claim an
    /// address at the same time and then bind it, exactly one succeeds.
    #[cfg_attr(simulation, expect(unused_variables, reason = "a simulated host has one node"))]
    pub async fn take(addresses: &[SocketAddr]) -> Result<PortClaim, ClaimError> {
        Ok(PortClaim {
            #[cfg(not(simulation))]
            _claim: world::port_claim::claim(addresses).await?,
        })
    }
}

/// Fails if this process could not listen on `address` alone. Needs no shard.
pub fn check_free(address: SocketAddr) -> io::Result<()> {
    #[cfg(not(simulation))]
    return world::port_claim::check_free(address);
    #[cfg(simulation)]
    return std::net::TcpListener::bind(address).map(drop);
}

/// A non-blocking listener that shares its port with no other, for a server outside the shards.
/// As with [`TcpListener`], `[::]` accepts both address families.
#[cfg_attr(simulation, expect(unused_variables, reason = "only the binary calls it"))]
pub fn listen_exclusively(address: SocketAddr, backlog: i32) -> io::Result<std::net::TcpListener> {
    #[cfg(not(simulation))]
    return world::port_claim::listen_exclusively(address, backlog);
    #[cfg(simulation)]
    return std::net::TcpListener::bind(address);
}

/// Whether this host can listen on `[::]`.
pub fn has_ipv6() -> bool {
    #[cfg(not(simulation))]
    return world::socket::has_ipv6();
    #[cfg(simulation)]
    return true;
}

/// The name of this host, as `hostname` prints it.
pub fn host_name() -> Option<String> {
    #[cfg(not(simulation))]
    return world::socket::host_name();
    #[cfg(simulation)]
    return None;
}

/// The canonical name of `host`, as `hostname --fqdn` finds it.
#[cfg_attr(simulation, expect(unused_variables, reason = "simulated hosts have one name"))]
pub async fn canonical_name(host: &str) -> Option<String> {
    #[cfg(not(simulation))]
    return world::socket::canonical_name(host).await;
    #[cfg(simulation)]
    return None;
}

/// A connection. One task may read while another writes, through an `Rc`; two readers or two
/// writers at a time may not.
///
/// A connection from a [`UnixListener`] has this type too. It has no addresses and no TCP options.
pub struct TcpStream(pub(crate) world::net::TcpStream);

impl TcpStream {
    /// Connects.
    pub async fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
        Ok(TcpStream(world::net::TcpStream::connect(addr).await?))
    }

    /// Switches Nagle's algorithm off (true) or on.
    pub fn set_nodelay(&self, on: bool) -> io::Result<()> {
        self.0.set_nodelay(on)
    }

    /// Lets this connection's packets overtake others in the host's send queues, and retransmits
    /// without exponential backoff while too few are in flight for a fast retransmit.
    ///
    /// `SO_BUSY_POLL` is not among the options: it acts in reads that find nothing, and a shard
    /// reads only after a socket has become ready.
    pub fn set_low_latency(&self) -> io::Result<()> {
        self.0.set_low_latency()
    }

    /// Enables TCP keepalive, so that dead peers are detected.
    pub fn set_keepalive(&self, on: bool) -> io::Result<()> {
        self.0.set_keepalive(on)
    }

    /// Bounds the kernel's buffers of this connection; `None` leaves them to the kernel.
    pub fn set_buffer_sizes(&self, send: Option<usize>, receive: Option<usize>) -> io::Result<()> {
        self.0.set_buffer_sizes(send, receive)
    }

    /// The remote address.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.0.peer_addr()
    }

    /// The local address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Reads into the spare capacity of `buf`, waiting for at least one byte. The capacity bounds
    /// the read; if there is none, [`READ_RESERVE`] bytes are reserved. Returns the number of
    /// bytes; 0 is the end of the stream. Dropping the future loses nothing.
    pub async fn read(&self, buf: &mut BytesMut) -> io::Result<usize> {
        if buf.capacity() == buf.len() {
            buf.reserve(READ_RESERVE);
        }
        self.0.read(buf).await
    }

    /// As [`TcpStream::read`], but never grows `buf`. Panics if it is full.
    pub async fn read_into(&self, buf: &mut impl BufMut) -> io::Result<usize> {
        assert!(buf.has_remaining_mut(), "cannot read into a full buffer");
        self.0.read(buf).await
    }

    /// Waits briefly until the socket holds a good part of `expected` bytes that the peer is known
    /// to be sending, so that the shard does not wake up and read for every segment. It only saves
    /// work, and does nothing on glommio or in the simulation.
    pub async fn gather(&self, expected: usize) {
        self.0.gather(expected).await;
    }

    /// Writes all of `bufs` in order and leaves it empty. If the future is dropped or fails, `bufs`
    /// holds the unsent bytes.
    pub async fn write_all(&self, bufs: &mut Vec<Bytes>) -> io::Result<()> {
        bufs.retain(|b| !b.is_empty());
        self.0.write_all(bufs).await
    }

    /// Writes bytes that stay in the buffers of their owner, such as the records of a TLS library.
    ///
    /// `source` writes once to the writer that it is given and returns the result, or 0 if nothing
    /// is left. After `WouldBlock` it is called again when the socket has room. If the future is
    /// dropped or fails, `source` holds the unsent bytes. Panics if the connection shares memory.
    pub async fn write_from(
        &self,
        mut source: impl FnMut(&mut dyn Write) -> io::Result<usize>,
    ) -> io::Result<()> {
        assert!(!self.shares_memory(), "cannot bypass the shared memory of a connection");
        while self.0.write_once(&mut source).await? > 0 {}
        Ok(())
    }

    /// Whether a request on a Unix socket, without its length, offers shared memory that this
    /// build can accept. glommio and the simulation cannot.
    pub fn is_memory_offer(&self, _frame: &[u8]) -> bool {
        #[cfg(not(any(simulation, feature = "glommio")))]
        return shared_memory::offered(_frame).is_some() && !self.shares_memory();
        #[cfg(any(simulation, feature = "glommio"))]
        return false;
    }

    /// The size of the memory for that offer, on a node that has this much left for sharing.
    pub fn offered_memory_bytes(_offer: &[u8], _free_bytes: usize) -> Option<usize> {
        #[cfg(not(any(simulation, feature = "glommio")))]
        return shared_memory::offered(_offer).map(|traffic| traffic.region_bytes(_free_bytes));
        #[cfg(any(simulation, feature = "glommio"))]
        return None;
    }

    /// Responds to that offer with memory of that size, and moves all further bytes through it. No
    /// write may be in progress. After an error nothing has been sent, and the socket still works.
    pub fn share_memory(&self, _offer: &[u8], _bytes: usize) -> io::Result<()> {
        #[cfg(not(any(simulation, feature = "glommio")))]
        return self.0.share_memory(_offer, _bytes);
        #[cfg(any(simulation, feature = "glommio"))]
        return Err(io::ErrorKind::Unsupported.into());
    }

    /// Whether the bytes pass through shared memory.
    pub fn shares_memory(&self) -> bool {
        #[cfg(not(any(simulation, feature = "glommio")))]
        return self.0.shares_memory();
        #[cfg(any(simulation, feature = "glommio"))]
        return false;
    }

    /// Ends one or both directions; a pending read or write returns.
    pub fn shutdown(&self, how: Shutdown) -> io::Result<()> {
        self.0.shutdown(how)
    }

    /// Detaches the connection from this shard, so that it can be sent to another one. The caller
    /// must forward any bytes that it has already read.
    pub fn detach(self) -> io::Result<DetachedStream> {
        Ok(DetachedStream(self.0.detach()?))
    }

    /// Puts a detached connection on this shard.
    pub fn attach(detached: DetachedStream) -> TcpStream {
        TcpStream(world::net::TcpStream::attach(detached.0))
    }
}

/// The writer of [`TcpStream::write_from`]: a function that sends without waiting.
pub(crate) struct SocketWriter<F>(pub F);

impl<F: FnMut(&[IoSlice<'_>]) -> io::Result<usize>> Write for SocketWriter<F> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(buf)])
    }

    fn write_vectored(&mut self, bufs: &[IoSlice<'_>]) -> io::Result<usize> {
        (self.0)(bufs)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A connection in transit between shards, for [`TcpStream::attach`]. Dropping it closes it.
pub struct DetachedStream(world::net::DetachedStream);

/// Resolves a host name or IP literal to at least one address. A shard runs one lookup at a time,
/// so an unresponsive name server delays other lookups but nothing else. In the simulation a node's
/// name is its host name.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    if let Ok(ip) = bare.parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let found = world::net::resolve(host, port).await?;
    if found.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(found) }
}
