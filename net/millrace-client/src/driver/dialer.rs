//! Opens a socket without blocking.
//!
//! The system's resolver can only block, so a host name is looked up on a thread of its own, again
//! for each connection. Its addresses are tried in turn.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token, Waker};

use super::stream::Socket;
use crate::Address;

/// Bounds the threads of one client while the resolver hangs.
const LOOKUPS_MAX: usize = 64;
const INTERESTS: Interest = Interest::READABLE.add(Interest::WRITABLE);

type Lookup = Arc<OnceLock<io::Result<Vec<SocketAddr>>>>;

pub(super) struct Resolver {
    waker: Waker,
    running: AtomicUsize,
}

impl Resolver {
    /// Each result causes an event with `token`.
    pub fn new(registry: &Registry, token: Token) -> io::Result<Arc<Resolver>> {
        Ok(Arc::new(Resolver { waker: Waker::new(registry, token)?, running: AtomicUsize::new(0) }))
    }

    fn look_up(self: &Arc<Self>, host: String, port: u16) -> io::Result<Lookup> {
        if self.running.load(Ordering::Relaxed) >= LOOKUPS_MAX {
            return Err(io::Error::other("too many host names are being resolved"));
        }
        let lookup = Lookup::default();
        let (resolver, result) = (self.clone(), lookup.clone());
        self.running.fetch_add(1, Ordering::Relaxed);
        let spawned =
            std::thread::Builder::new().name("millrace-resolve".into()).spawn(move || {
                result.get_or_init(|| (host, port).to_socket_addrs().map(Iterator::collect));
                resolver.running.fetch_sub(1, Ordering::Relaxed);
                // If this fails, the connection times out and is opened again.
                let _ = resolver.waker.wake();
            });
        spawned.inspect_err(|_| _ = self.running.fetch_sub(1, Ordering::Relaxed))?;
        Ok(lookup)
    }
}

pub(super) struct Dialer {
    pub address: Address,
    lookup: Option<Lookup>,
    /// The addresses that have not been tried, last one first.
    untried: Vec<SocketAddr>,
    connecting: Option<TcpStream>,
    /// Chooses the first address, so that one that hangs is not always the first.
    attempt: usize,
}

impl Dialer {
    pub fn new(address: Address, attempt: usize, resolver: &Arc<Resolver>) -> io::Result<Dialer> {
        let (mut lookup, mut untried) = (None, Vec::new());
        if let Address::Tcp { host, port } = &address {
            match host.parse::<IpAddr>() {
                Ok(ip) => untried.push((ip, *port).into()),
                Err(_) => lookup = Some(resolver.look_up(host.clone(), *port)?),
            }
        }
        Ok(Dialer { address, lookup, untried, connecting: None, attempt })
    }

    /// Returns the socket once it is connected and registered under `token`.
    pub fn advance(&mut self, registry: &Registry, token: Token) -> io::Result<Option<Socket>> {
        if let Address::Unix(path) = &self.address {
            let mut socket = UnixStream::connect(path)?;
            registry.register(&mut socket, token, INTERESTS)?;
            return Ok(Some(Socket::Unix(socket)));
        }
        if let Some(lookup) = &self.lookup {
            match lookup.get() {
                None => return Ok(None),
                Some(Err(error)) => return Err(io::Error::new(error.kind(), error.to_string())),
                Some(Ok(found)) => self.untried = found.iter().rev().copied().collect(),
            }
            let first = self.attempt.checked_rem(self.untried.len()).unwrap_or(0);
            self.untried.rotate_right(first);
            self.lookup = None;
        }
        loop {
            match self.connect(registry, token) {
                Err(_) if !self.untried.is_empty() => {}
                result => return result,
            }
        }
    }

    fn connect(&mut self, registry: &Registry, token: Token) -> io::Result<Option<Socket>> {
        let socket = match self.connecting.take() {
            Some(socket) => socket,
            None => {
                let address = self.untried.pop().ok_or(ErrorKind::AddrNotAvailable)?;
                let mut socket = TcpStream::connect(address)?;
                registry.register(&mut socket, token, INTERESTS)?;
                socket
            }
        };
        socket.take_error()?.map_or(Ok(()), Err)?;
        match socket.peer_addr() {
            Ok(_) => socket.set_nodelay(true).map(|()| Some(Socket::Tcp(socket))),
            Err(error) if error.kind() == ErrorKind::NotConnected => {
                self.connecting = Some(socket);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
