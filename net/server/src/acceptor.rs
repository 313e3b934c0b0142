//! Accepts connections on one listening socket, rejects those above a limit, and serves the rest.
//! Also resumes the connections of its listener that move here from other shards.

use std::{
    future::Future,
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::BytesMut;
use runtime::{
    net::{LocalUser, TcpListener, TcpStream, UnixListener},
    task::{Class, spawn},
    time::{Instant, sleep},
};
use tracing::{error, warn};
use transport::Stream;

use crate::{
    accept_rate::AcceptRate,
    authenticator::Authenticator,
    connection::Connection,
    connection_info::{ConnectionInfo, Entrance},
    connection_limits::{Admission, ConnectionLimits},
    connection_rules::{Applicant, CONNECTION_BYTES, Origin, Rejection, TLS_CONNECTION_BYTES},
    login_gate::LoginGate,
    moving_connection::MovingConnection,
    request_queue::RequestSlots,
    service::{Reply, Request, Service},
    shard_state::ShardState,
};

/// The pause after a failed `accept`, usually for lack of descriptors, so that some can close.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

/// The address of a Unix socket's clients in ACLs, quotas, limits and logs. Their processes could
/// connect from it anyway, and no TCP client has port 0.
const LOCAL_PEER: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0));

/// Where a listener's connections come from.
pub enum ListeningSocket {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl ListeningSocket {
    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr, Option<LocalUser>)> {
        match self {
            Self::Tcp(socket) => socket.accept().await.map(|(stream, peer)| (stream, peer, None)),
            Self::Unix(socket) => {
                socket.accept().await.map(|(stream, user)| (stream, LOCAL_PEER, Some(user)))
            }
        }
    }
}

/// One listener's accept loop on one shard.
pub struct Acceptor<S, C, F> {
    pub shard: Rc<ShardState>,
    pub limits: Arc<ConnectionLimits>,
    pub name: Rc<str>,
    pub entrance: Entrance,
    /// `None` on a plaintext listener.
    pub authenticator: Option<Rc<dyn Authenticator>>,
    pub service: Rc<S>,
    pub start: Rc<C>,
    pub slots: Rc<RequestSlots<F>>,
}

impl<S, C, F> Acceptor<S, C, F>
where
    S: Service,
    C: Fn(Rc<S>, Rc<ConnectionInfo>, Request) -> F + 'static,
    F: Future<Output = Reply> + 'static,
{
    /// Accepts connections until the future is dropped.
    pub async fn run(self: Rc<Self>, listener: ListeningSocket) {
        let mut rate = AcceptRate::new(self.shard.accepts_per_second.get());
        loop {
            rate.set_per_second(self.shard.accepts_per_second.get());
            while let Err(pause) = rate.take(Instant::now()) {
                self.shard.counters.accepts_delayed.add(1);
                sleep(pause).await;
            }
            match listener.accept().await {
                Ok((stream, peer, user)) => self.admit(stream, peer, user, BytesMut::new()),
                Err(error) => {
                    self.shard.counters.accept_errors.add(1);
                    if self.shard.may_log() {
                        error!(listener = %self.name, "cannot accept a connection: {error}");
                    }
                    sleep(PAUSE_AFTER_ERROR).await;
                }
            }
        }
    }

    /// Serves a new connection, of which `received` has already been read.
    pub fn admit(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        local_user: Option<LocalUser>,
        mut received: BytesMut,
    ) {
        // A dual-stack socket reports an IPv4 client as a mapped IPv6 address; use the IPv4 form.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let tls = self.authenticator.as_ref().and_then(|it| it.tls());
        let bytes = if tls.is_some() { TLS_CONNECTION_BYTES } else { CONNECTION_BYTES };
        let protected = self.shard.options.protected_listener.as_deref();
        let applicant = Applicant {
            address: peer.ip(),
            bytes,
            origin: self.origin(&stream, peer),
            is_on_inter_broker_listener: protected == Some(&*self.name),
        };
        let admission = match self.limits.admit(applicant) {
            Ok(admission) => admission,
            Err(rejection) => return self.reject(&rejection, peer),
        };
        let options = &self.shard.options;
        // These fail only if the peer has already disconnected, which the first read reports.
        if local_user.is_none() {
            let _ = stream.set_nodelay(true);
            let _ = stream.set_keepalive(true);
            if options.low_latency {
                let _ = stream.set_low_latency();
            }
        }
        let _ = stream.set_buffer_sizes(options.send_buffer_bytes, options.receive_buffer_bytes);
        let mut transport = Stream::plain(stream);
        if let Some(config) = tls
            && let Err(error) = transport.accept_tls(config, received.split().freeze())
        {
            return error!(listener = %self.name, "cannot start a TLS session: {error}");
        }
        self.shard.counters.accepted.add(1);
        let listener = Rc::clone(&self.name);
        let info = ConnectionInfo::new(admission.id(), listener, peer, local_user, self.entrance);
        let connection = self.register(info, transport, admission);
        // Boxed, because a task stores the future that it is given twice.
        spawn(Class::Latency, Box::pin(connection.serve(received))).detach();
    }

    /// Serves a connection that another shard has served so far.
    pub fn adopt(&self, moving: MovingConnection) {
        let info = ConnectionInfo::moved(moving.id(), Rc::clone(&self.name), moving.info);
        let connection = self.register(info, Stream::attach(moving.transport), moving.admission);
        connection.deadlines.active.set(moving.active);
        connection.gate.resume(moving.session_expiry);
        let serve = connection.serve(moving.received);
        spawn(Class::Latency, Box::pin(serve)).detach();
    }

    fn origin(&self, stream: &TcpStream, peer: SocketAddr) -> Origin {
        if self.entrance == Entrance::PeerPort {
            return Origin::ControllerListener;
        }
        let is_local = peer.ip() == LOCAL_PEER.ip()
            || stream.local_addr().is_ok_and(|it| it.ip().to_canonical() == peer.ip());
        if is_local { Origin::SameHost } else { Origin::Remote }
    }

    fn register(
        &self,
        info: Rc<ConnectionInfo>,
        transport: Stream,
        admission: Admission,
    ) -> Connection<S, C, F> {
        let deadlines = self.shard.enter(&info);
        Connection {
            shard: Rc::clone(&self.shard),
            service: Rc::clone(&self.service),
            start: Rc::clone(&self.start),
            gate: LoginGate::new(&self.shard, &info, &deadlines, self.authenticator.clone()),
            info,
            deadlines,
            transport,
            admission,
            slots: Rc::clone(&self.slots),
        }
    }

    fn reject(&self, rejection: &Rejection, peer: SocketAddr) {
        let counters = &self.shard.counters;
        match rejection {
            Rejection::Node { .. } | Rejection::Descriptors { .. } | Rejection::Memory { .. } => {
                counters.refused_by_node_limit.add(1)
            }
            Rejection::Address { .. } => counters.refused_by_address_limit.add(1),
        }
        if self.shard.may_log() {
            warn!(%peer, listener = %self.name, "connection rejected: {rejection}");
        }
    }
}
