//! Opens a socket without blocking.
//!
//! The system's resolver can only block, so a host name is looked up on a thread of its own. The
//! connections that need it meanwhile share that lookup. Its addresses are tried in turn.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use mio::net::{TcpStream, UnixStream};
use mio::{Interest, Registry, Token};

use super::stream::Socket;
use crate::{Address, Waker};

/// Bounds the threads of one client while the resolver hangs.
const LOOKUPS_MAX: usize = 64;
/// While a lookup lasts, the caller sleeps this long after each interval.
const PAUSE: Duration = Duration::from_micros(100);
const PAUSE_INTERVAL: Duration = Duration::from_millis(10);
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
    /// When the latest lookup began, or the caller last slept.
    paused_at: Instant,
}

impl Resolver {
    /// Each result causes a wake-up.
    pub fn new(waker: Waker) -> Resolver {
        Resolver { waker, running: Vec::new(), paused_at: Instant::now() }
    }

    /// A lookup's thread inherits the caller's CPU and priority, so a pinned real-time thread that
    /// spins would never let it run. A thread that was started in advance would inherit them too,
    /// if the client is created after the pinning. With `SCHED_RESET_ON_FORK` it inherits only the
    /// CPU, and runs only while the caller sleeps.
    #[inline]
    pub fn yield_to_lookups(&mut self) {
        if !self.running.is_empty() {
            std::thread::yield_now();
            if self.paused_at.elapsed() >= PAUSE_INTERVAL {
                std::thread::sleep(PAUSE);
                self.paused_at = Instant::now();
            }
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
        self.paused_at = Instant::now();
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

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::driver::waker::Waker;

    /// How often this thread has slept. Yielding does not count.
    fn sleep_count() -> u64 {
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let count = status.lines().find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
        count.unwrap().trim().parse().unwrap()
    }

    #[test]
    fn a_caller_that_spins_leaves_the_cpu_to_a_lookup_of_lower_priority() {
        let poll = mio::Poll::new().unwrap();
        let waker = Waker(mio::Waker::new(poll.registry(), Token(0)).unwrap().into());
        let (mut resolver, (_sender, never)) = (Resolver::new(waker), std::sync::mpsc::channel());
        let thread = std::thread::spawn(move || never.recv().unwrap_or(()));
        let target = ("broker".to_owned(), 9092);
        resolver.running.push(Running { target, lookup: Lookup::default(), thread });
        let (began, before) = (Instant::now(), sleep_count());
        while sleep_count() < before + 10 {
            assert!(began.elapsed().as_secs() < 20, "the caller has never slept");
            resolver.yield_to_lookups();
        }
    }
}
