//! The server of one shard: listening sockets, the deadline sweeper, and shutdown.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::BytesMut;
use limiter::Requester;
use runtime::{
    net::{TcpListener, TcpStream, UnixListener},
    task::{Class, Task, spawn},
    time::{next_round, timeout},
};

use crate::{
    acceptor::{Acceptor, ListeningSocket},
    authenticator::Authenticator,
    connection_info::{ConnectionId, ConnectionInfo, Entrance},
    connection_limits::ConnectionLimits,
    counters::Counters,
    moving_connection::MovingConnection,
    options::{Listener, Options},
    request_queue::RequestSlots,
    response_room::ResponseRoom,
    service::{Reply, Request, Service},
    shard_state::ShardState,
};

/// A listener that could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} for listener {listener}: {source}")]
pub struct BindError {
    pub listener: String,
    pub address: SocketAddr,
    pub source: io::Error,
}

/// The listener that the clients on the peer port belong to.
struct PeerPort {
    name: Rc<str>,
    authenticator: Option<Rc<dyn Authenticator>>,
}

/// Bound sockets that do not accept yet: clients wait in the kernel's backlog.
pub struct Server {
    shard: Rc<ShardState>,
    limits: Arc<ConnectionLimits>,
    sockets: Vec<(Rc<str>, TcpListener, SocketAddr)>,
    unix_sockets: Vec<(Rc<str>, UnixListener)>,
    authenticators: BTreeMap<String, Rc<dyn Authenticator>>,
    shard_ports: BTreeSet<String>,
    peer_port: Option<PeerPort>,
}

impl Server {
    /// Opens every listener on this shard. All shards of a node share `limits`, and bind the same
    /// addresses except for a [shard port](Self::mark_shard_port).
    pub fn bind(
        options: Options,
        limits: Arc<ConnectionLimits>,
        listeners: &[Listener],
    ) -> Result<Server, BindError> {
        let open = |listener: &Listener| {
            let socket = TcpListener::bind(listener.address, options.backlog)?;
            let address = socket.local_addr()?;
            Ok((Rc::from(listener.name.as_str()), socket, address))
        };
        let sockets = listeners.iter().map(|listener| {
            open(listener).map_err(|source| BindError {
                listener: listener.name.clone(),
                address: listener.address,
                source,
            })
        });
        let sockets = sockets.collect::<Result<_, _>>()?;
        Ok(Server {
            shard: ShardState::new(options),
            limits,
            sockets,
            unix_sockets: Vec::new(),
            authenticators: BTreeMap::new(),
            shard_ports: BTreeSet::new(),
            peer_port: None,
        })
    }

    /// Also serves the clients of a Unix socket. Give each shard a clone of `socket`. Its users get
    /// an identity only if the listener is [secured](Self::secure).
    pub fn add_unix_socket(&mut self, listener: &str, socket: UnixListener) {
        self.unix_sockets.push((listener.into(), socket));
    }

    /// Makes the clients of `listener` pass TLS or SASL, as `authenticator` decides.
    pub fn secure(&mut self, listener: &str, authenticator: Rc<dyn Authenticator>) {
        self.authenticators.insert(listener.to_owned(), authenticator);
    }

    /// Declares that no other shard listens on this shard's port of `listener`.
    pub fn mark_shard_port(&mut self, listener: &str) {
        self.shard_ports.insert(listener.to_owned());
    }

    /// Serves what [`RunningServer::admit_from_peer_port`] is given, as clients of `listener`.
    pub fn share_peer_port(
        &mut self,
        listener: &str,
        authenticator: Option<Rc<dyn Authenticator>>,
    ) {
        self.peer_port = Some(PeerPort { name: listener.into(), authenticator });
    }

    /// The bound TCP listeners, in their original order, with the actual ports.
    pub fn listeners(&self) -> Vec<Listener> {
        let bound = |(name, _, address): &(Rc<str>, TcpListener, SocketAddr)| Listener {
            name: name.to_string(),
            address: *address,
        };
        self.sockets.iter().map(bound).collect()
    }

    /// Starts accepting connections and serving them with `service`.
    pub fn start<S: Service>(self, service: Rc<S>) -> RunningServer {
        self.start_with(service, |service: Rc<S>, connection, request| {
            service.call(connection, request)
        })
    }

    /// `F` is the future of [`Service::call`], whose type cannot be named.
    fn start_with<S, C, F>(self, service: Rc<S>, start: C) -> RunningServer
    where
        S: Service,
        C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F + 'static,
        F: Future<Output = Reply> + 'static,
    {
        let (start, slots) = (Rc::new(start), RequestSlots::new());
        let new_acceptor = |name, entrance, authenticator| {
            Rc::new(Acceptor {
                entrance,
                shard: Rc::clone(&self.shard),
                limits: Arc::clone(&self.limits),
                authenticator,
                name,
                service: Rc::clone(&service),
                start: Rc::clone(&start),
                slots: Rc::clone(&slots),
            })
        };
        let mut acceptors = Vec::new();
        let tcp = self.sockets.into_iter().map(|(name, it, _)| (name, ListeningSocket::Tcp(it)));
        let unix =
            self.unix_sockets.into_iter().map(|(name, it)| (name, ListeningSocket::Unix(it)));
        let accepting = tcp.chain(unix).map(|(name, socket)| {
            let entrance = match self.shard_ports.contains(&*name) {
                true => Entrance::ShardPort,
                false => Entrance::SharedPort,
            };
            let authenticator = self.authenticators.get(&*name).cloned();
            let acceptor = new_acceptor(name, entrance, authenticator);
            // Weak, because the service may own the running server.
            acceptors.push(Rc::downgrade(&acceptor));
            spawn(Class::Latency, acceptor.run(socket))
        });
        let mut accepting: Vec<Task<()>> = accepting.collect();
        let peer_port = self.peer_port.map(|PeerPort { name, authenticator }| {
            let acceptor = new_acceptor(name, Entrance::PeerPort, authenticator);
            let weak = Rc::downgrade(&acceptor);
            // It has no socket, but a task owns it like the others.
            let own = async move {
                let _acceptor = acceptor;
                std::future::pending().await
            };
            accepting.push(spawn(Class::Latency, own));
            weak
        });
        let admit = move |stream, peer, received| {
            if let Some(acceptor) = peer_port.as_ref().and_then(|it| it.upgrade()) {
                acceptor.admit(stream, peer, None, received);
            }
        };
        let adopt = move |moving: MovingConnection| {
            let mut running = acceptors.iter().filter_map(|acceptor| acceptor.upgrade());
            let acceptor = running.find(|acceptor| *acceptor.name == *moving.info.listener);
            acceptor.map(|acceptor| acceptor.adopt(moving)).is_some()
        };
        RunningServer {
            accepting,
            adopt: Box::new(adopt),
            admit: Box::new(admit),
            sweeping: spawn(Class::Latency, sweep(Rc::clone(&self.shard))),
            shard: self.shard,
        }
    }
}

/// A running server. Dropping it stops accepting but leaves its connections running without
/// deadlines, so call [`stop`](Self::stop).
pub struct RunningServer {
    shard: Rc<ShardState>,
    accepting: Vec<Task<()>>,
    adopt: Box<dyn Fn(MovingConnection) -> bool>,
    admit: Box<dyn Fn(TcpStream, SocketAddr, BytesMut)>,
    sweeping: Task<()>,
}

impl RunningServer {
    pub fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.shard.counters)
    }

    /// Serves a connection of another shard from now on. Closes it and returns false if this shard
    /// does not have its listener.
    pub fn adopt(&self, connection: MovingConnection) -> bool {
        (self.adopt)(connection)
    }

    /// Serves a new connection to the peer port, of which `received` has been read. Closes it unless
    /// the server [shares that port](Server::share_peer_port).
    pub fn admit_from_peer_port(&self, stream: TcpStream, peer: SocketAddr, received: BytesMut) {
        (self.admit)(stream, peer, received);
    }

    /// How many more bytes of responses may be unsent before this shard stops serving slow readers.
    pub fn unsent_bytes_left(&self) -> usize {
        let unsent = self.shard.counters.unsent_bytes.get() as usize;
        self.shard.options.unsent_bytes_shard_max.saturating_sub(unsent)
    }

    /// This shard's connections in the order of their ids, starting at `from`.
    pub fn connections(&self, from: ConnectionId, count_max: usize) -> Vec<Rc<ConnectionInfo>> {
        self.shard.connections(from, count_max)
    }

    /// Lets the muted connections of some clients start requests again.
    pub fn unmute(&self, is_affected: impl Fn(&Requester) -> bool) {
        self.shard.unmute(is_affected);
    }

    /// Where requests wait for the memory of unsent responses.
    pub fn response_room(&self) -> Rc<ResponseRoom> {
        Rc::clone(&self.shard.response_room)
    }

    /// Frees the pooled read buffers, and has unsent responses copied out of shared buffers.
    pub fn release_buffers(&self) {
        self.shard.release_buffers();
    }

    /// Changes `max.connection.creation.rate` on this shard, from the next connection on.
    pub fn set_accepts_per_second(&self, accepts_per_second: u32) {
        self.shard.accepts_per_second.set(accepts_per_second);
    }

    /// Stops accepting, responds to every completely received request, and closes each connection
    /// after its last response. After `grace_period`, the remaining connections are closed and
    /// their running requests dropped. Returns when no connection is left.
    pub async fn stop(self, grace_period: Duration) {
        drop(self.accepting);
        self.shard.stop();
        if timeout(grace_period, all_closed(&self.shard)).await.is_err() {
            self.shard.abandon();
            all_closed(&self.shard).await;
        }
        drop(self.sweeping);
    }
}

async fn all_closed(shard: &ShardState) {
    while shard.has_connections() {
        shard.changed.notified().await;
    }
}

/// Checks for overdue connections; sleeps without a timer while there are no connections.
async fn sweep(shard: Rc<ShardState>) {
    loop {
        while !shard.has_connections() {
            shard.changed.notified().await;
        }
        next_round(shard.timeouts.sweep_interval()).await;
        shard.sweep();
    }
}
