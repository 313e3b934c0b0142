//! Opens a socket without blocking.
//!
//! The system's resolver can only block, so a host name is looked up on a thread of its own. The
//! connections that need it meanwhile share that lookup. Its addresses are tried in turn.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};

use super::stream::Socket;
use crate::{Address, Waker};

/// Bounds the threads of one client while the resolver hangs.
const LOOKUPS_MAX: usize = 64;
const INTERESTS: Interest = Interest::READABLE.add(Interest::WRITABLE);

type Lookup = Arc<OnceLock<io::Result<Vec<SocketAddr>>>>;

struct Running {
    target: (String, u16),
    lookup: Lookup,
    thread: JoinHandle<()>,
}

pub(super) struct Resolver {
    waker: Waker,
    running: Vec<Running>,
}

impl Resolver {
    /// Each result causes a wake-up.
    pub fn new(waker: Waker) -> Resolver {
        Resolver { waker, running: Vec::new() }
    }

    /// A lookup's thread inherits the caller's CPU and priority, so a pinned real-time thread that
    /// spins would never let it run. A thread that was started in advance would inherit them too,
    /// if the client is created after the pinning.
    #[inline]
    pub fn yield_to_lookups(&mut self) {
        if !self.running.is_empty() {
            std::thread::yield_now();
            self.running.retain(|it| !it.thread.is_finished());
        }
    }

    fn look_up(&mut self, host: String, port: u16) -> io::Result<Lookup> {
        let target = (host, port);
        if let Some(same) =
            self.running.iter().find(|it| it.target == target && it.lookup.get().is_none())
        {
            return Ok(same.lookup.clone());
        }
        if self.running.len() >= LOOKUPS_MAX {
            return Err(io::Error::other("too many host names are being resolved"));
        }
        let lookup = Lookup::default();
        let (waker, wanted, result) = (self.waker.clone(), target.clone(), lookup.clone());
        let thread =
            std::thread::Builder::new().name("millrace-resolve".into()).spawn(move || {
                result.get_or_init(|| wanted.to_socket_addrs().map(Iterator::collect));
                // If this fails, the connection times out and is opened again.
                let _ = waker.wake();
            })?;
        self.running.push(Running { target, lookup: lookup.clone(), thread });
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
    pub fn new(address: Address, attempt: usize, resolver: &mut Resolver) -> io::Result<Dialer> {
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
