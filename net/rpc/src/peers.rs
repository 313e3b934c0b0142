//! The broker's handle to a shard's connections to other nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::net::TcpListener;
use runtime::shards::ShardId;
use runtime::task::{Class, Task, spawn};
use runtime::time::{Instant, sleep, timeout};

use crate::frame::{Body, FrameKind, FrameReader, OutFrame, body_bytes};
use crate::guests::Doorway;
use crate::handshake::{dial, initiate_handshake};
use crate::hello::{ANY_NODE, Identity, NO_CLUSTER};
use crate::inbound::{TransferredConnection, adopt_transferred, start_handshake};
use crate::outbound::{Outbound, read_failure};
use crate::shared::{Node, Shared};
use crate::{
    CallError, CloseReason, FrameError, Handler, Lane, Options, PeerId, Rejection, SendError,
};

/// The pause after a failed accept, which usually means that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The address of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// A host name, resolved at each connection attempt, or an IP address.
    pub host: String,
    pub port: u16,
    /// The directory id that belongs to this node id. If set, a node that presents the id with
    /// another directory is rejected.
    pub directory: Option<[u8; 16]>,
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// What this shard knows of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeState {
    pub address: NodeAddress,
    /// When this shard last received anything from the node, including heartbeats.
    pub last_heard: Option<Instant>,
    /// The shard count that the node reported; `None` before the first connection.
    pub shard_count: Option<u16>,
    /// Why either side rejected the last connection attempt.
    pub rejected: Option<Rejection>,
    /// The node's shard of each established outbound connection.
    pub connected: Vec<ShardId>,
    pub queued_bytes: usize,
    /// Messages that were rejected or dropped with a failed connection.
    pub dropped: u64,
}

/// Totals, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub outbound: usize,
    pub inbound: usize,
    pub greeting: usize,
    pub queued_bytes: usize,
    pub dropped: u64,
    /// Connections rejected or closed for protocol violations; `rejected_logged` of them were
    /// logged.
    pub rejected: u64,
    pub rejected_logged: u64,
    /// Connections that a node of another cluster opened to this node's id.
    pub foreign_connections: u64,
}

/// Each connection with its task.
type Connections = BTreeMap<(PeerId, Lane), (Rc<Outbound>, Task<()>)>;

/// A shard's connections to other nodes. Dropping it closes all of them.
pub struct Peers {
    shared: Rc<Shared>,
    connections: RefCell<Connections>,
}

impl Peers {
    /// Starts with no connections, no known nodes and no cluster id.
    pub fn new(options: Options, handler: Rc<dyn Handler>) -> Peers {
        Peers { shared: Rc::new(Shared::new(options, handler)), connections: RefCell::default() }
    }

    /// Secures all connections. Call it at most once, before the first connection.
    pub fn set_security(&self, security: Rc<dyn crate::Security>) {
        assert!(self.shared.security.set(security).is_ok(), "security is set once");
    }

    /// Passes the connections of Kafka clients on. Call it at most once.
    pub fn set_guests(&self, guests: Rc<dyn crate::Guests>) {
        assert!(self.shared.doorway.set(Doorway::new(guests)).is_ok(), "guests are set once");
    }

    /// Sets the cluster id once it is known, and closes connections to other clusters.
    pub fn set_cluster_id(&self, cluster: [u8; 16]) {
        self.shared.cluster.set(cluster);
        let foreign = |it: &Identity| it.cluster != NO_CLUSTER && it.cluster != cluster;
        self.shared.retain_inbound(|_, connection| !foreign(&connection.identity));
        self.end_connections(|connection| {
            connection.remote.get().is_some_and(|remote| foreign(&remote))
        });
    }

    /// Sets a node's address. A changed address or directory closes the node's connections.
    pub fn set_node(&self, node: i32, address: NodeAddress) {
        let before = self.shared.node(node);
        if before.as_ref().is_some_and(|before| before.address == address) {
            return;
        }
        let directory = address.directory;
        let known = Rc::new(Node {
            address,
            last_heard: before.map(|before| Rc::clone(&before.last_heard)).unwrap_or_default(),
            shard_count: Default::default(),
            rejected: Default::default(),
        });
        self.shared.nodes.borrow_mut().insert(node, known);
        self.end_connections(|connection| connection.peer.node == node);
        self.shared.retain_inbound(|_, connection| {
            let it = &connection.identity;
            it.peer.node != node || directory.is_none_or(|directory| directory == it.directory)
        });
    }

    /// Sets an address to try before the one from [`Peers::set_node`], which remains the fallback.
    /// Either may be stale: one comes from the configuration, the other from a registration.
    pub fn prefer_address(&self, node: i32, host: &str, port: u16) {
        self.shared.preferred.borrow_mut().insert(node, (host.to_owned(), port));
    }

    /// Removes a node and closes its connections.
    pub fn remove_node(&self, node: i32) {
        self.shared.nodes.borrow_mut().remove(&node);
        self.end_connections(|connection| connection.peer.node == node);
        self.shared.retain_inbound(|_, connection| connection.identity.peer.node != node);
    }

    /// Queues a one-way message of at most [`Options::frame_bytes_max`] bytes; never blocks. `Ok`
    /// does not guarantee delivery.
    pub fn send(&self, to: PeerId, kind: u16, body: impl Into<Body>) -> Result<(), SendError> {
        self.send_on(Lane::Standard, to, kind, body.into())
    }

    /// Like [`Peers::send`], on the connection of `lane`.
    pub fn send_on(&self, lane: Lane, to: PeerId, kind: u16, body: Body) -> Result<(), SendError> {
        let bytes = self.check_size(&body.pieces)?;
        self.connection(to, lane)?.send(kind, body, bytes)
    }

    /// Calls a method and waits up to `limit` for the response. Dropping the future abandons the
    /// call, but the peer may still execute it.
    pub async fn call(
        &self,
        to: PeerId,
        method: u16,
        body: Vec<Bytes>,
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        let bytes = self.check_size(&body)?;
        let connection = self.connection(to, Lane::Standard)?;
        let (call, response) = connection.call(method, body, bytes)?;
        let _forget = Forget { connection, call };
        match timeout(limit, response).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(CallError::Lost(CloseReason::Closed.to_string())),
            Err(_) => Err(CallError::Timeout),
        }
    }

    /// Calls shard 0 of whichever node listens at an address, over a single-use connection, and
    /// returns its id with the response. Used by nodes that are discovering their cluster.
    pub async fn call_address(
        &self,
        host: &str,
        port: u16,
        method: u16,
        body: Vec<Bytes>,
        limit: Duration,
    ) -> Result<(PeerId, Bytes), CallError> {
        self.check_size(&body)?;
        match timeout(limit, self.call_once(host, port, method, body)).await {
            Ok(result) => result,
            Err(_) => Err(CallError::Timeout),
        }
    }

    async fn call_once(
        &self,
        host: &str,
        port: u16,
        method: u16,
        body: Vec<Bytes>,
    ) -> Result<(PeerId, Bytes), CallError> {
        const CALL: u64 = 1;
        let options = &self.shared.options;
        let unreachable = |ended: CloseReason| match ended {
            CloseReason::Rejected(rejection) => CallError::Rejected(rejection),
            ended => CallError::Unreachable(ended.to_string()),
        };
        let stream = dial(host, port, options.connect_timeout).await.map_err(unreachable)?;
        let hello = initiate_handshake(&self.shared, stream, host, ANY_NODE, ShardId(0), None);
        let connected = timeout(self.shared.handshake_timeout(), hello).await;
        let connected =
            connected.unwrap_or(Err(CloseReason::ConnectTimeout)).map_err(unreachable)?;
        let lost = |ended: CloseReason| CallError::Lost(ended.to_string());
        let mut pieces = OutFrame::new(FrameKind::Call, method, CALL, body).pieces;
        let stream = &connected.stream;
        stream.write_all(&mut pieces).await.map_err(|error| lost(error.into()))?;
        let last_heard = self.shared.record_handshake(&connected.reply.identity);
        let mut reader = FrameReader::new(connected.leftover, options.frame_bytes_max);
        let heartbeats = async {
            loop {
                sleep(options.heartbeat_interval).await;
                let heartbeat = OutFrame::new(FrameKind::Heartbeat, 0, 0, Vec::new());
                let mut pieces = heartbeat.pieces;
                if let Err(error) = stream.write_all(&mut pieces).await {
                    return Err(lost(error.into()));
                }
            }
        };
        let response = async {
            loop {
                let frame =
                    reader.next(stream, options.read_timeout, &last_heard).await.map_err(lost)?;
                match frame.kind {
                    FrameKind::Heartbeat => {}
                    FrameKind::Response if frame.call == CALL => return Ok(frame.body),
                    FrameKind::Failure if frame.call == CALL => {
                        let failure = read_failure(frame.body).map_err(|bad| lost(bad.into()))?;
                        return Err(CallError::Failed(failure));
                    }
                    kind => return Err(lost(FrameError::Unexpected(kind as u8).into())),
                }
            }
        };
        let body = futures_lite::future::or(response, heartbeats).await?;
        Ok((connected.reply.identity.peer, body))
    }

    /// Accepts connections until the future is dropped. `transfer` receives those that request
    /// another shard of this node, and must pass them to [`Peers::adopt`] on that shard.
    pub async fn accept(
        &self,
        listener: TcpListener,
        transfer: impl Fn(ShardId, TransferredConnection) + 'static,
    ) {
        let transfer: Rc<dyn Fn(ShardId, TransferredConnection)> = Rc::new(transfer);
        loop {
            match listener.accept().await {
                Ok((stream, address)) => {
                    start_handshake(&self.shared, stream, address, Rc::clone(&transfer));
                }
                Err(error) => {
                    self.shared.rejections.note("any", &format_args!("accept failed: {error}"));
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Adopts a connection that another shard of this node accepted.
    pub fn adopt(&self, transferred: TransferredConnection) {
        adopt_transferred(&self.shared, transferred);
    }

    /// The state of a node, if it is known.
    pub fn node_state(&self, node: i32) -> Option<NodeState> {
        let known = self.shared.node(node)?;
        let connections = self.connections.borrow();
        let connections =
            || connections.values().filter(|(connection, _)| connection.peer.node == node);
        let connected = connections().filter(|(connection, _)| connection.remote.get().is_some());
        Some(NodeState {
            address: known.address.clone(),
            last_heard: known.last_heard.get(),
            shard_count: known.shard_count.get(),
            rejected: known.rejected.get(),
            connected: connected.map(|(connection, _)| connection.peer.shard).collect(),
            queued_bytes: connections().map(|(connection, _)| connection.outbox.bytes()).sum(),
            dropped: connections().map(|(connection, _)| connection.dropped.get()).sum(),
        })
    }

    /// Totals over all nodes.
    pub fn stats(&self) -> Stats {
        let connections = self.connections.borrow();
        let (rejected, rejected_logged) = self.shared.rejections.counts();
        Stats {
            outbound: connections
                .values()
                .filter(|(connection, _)| connection.remote.get().is_some())
                .count(),
            inbound: self.shared.inbound.borrow().len(),
            greeting: self.shared.greeting.borrow().len(),
            queued_bytes: connections
                .values()
                .map(|(connection, _)| connection.outbox.bytes())
                .sum(),
            dropped: connections.values().map(|(connection, _)| connection.dropped.get()).sum(),
            rejected,
            rejected_logged,
            foreign_connections: self.shared.foreign_connections.get(),
        }
    }

    /// Closes all connections and fails pending calls.
    pub fn close(&self) {
        self.end_connections(|_| true);
        self.shared.retain_inbound(|_, _| false);
        let greeting = std::mem::take(&mut *self.shared.greeting.borrow_mut());
        drop(greeting);
    }

    fn check_size(&self, body: &[Bytes]) -> Result<usize, SendError> {
        let (bytes, bytes_max) = (body_bytes(body), self.shared.options.frame_bytes_max);
        if bytes > bytes_max {
            return Err(SendError::TooLarge { bytes, bytes_max });
        }
        Ok(bytes)
    }

    /// The connection to a peer shard, created if needed.
    fn connection(&self, to: PeerId, lane: Lane) -> Result<Rc<Outbound>, SendError> {
        if let Some((connection, _)) = self.connections.borrow().get(&(to, lane)) {
            return Ok(Rc::clone(connection));
        }
        if self.shared.node(to.node).is_none() {
            return Err(SendError::UnknownNode(to.node));
        }
        let connection = Rc::new(Outbound::new(to, lane, &self.shared.options));
        let task = spawn(Class::Control, Rc::clone(&connection).run(Rc::clone(&self.shared)));
        self.connections.borrow_mut().insert((to, lane), (Rc::clone(&connection), task));
        Ok(connection)
    }

    fn end_connections(&self, which: impl Fn(&Outbound) -> bool) {
        let mut ended = Vec::new();
        let mut connections = self.connections.borrow_mut();
        let peers: Vec<(PeerId, Lane)> = connections
            .iter()
            .filter(|(_, (connection, _))| which(connection))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in peers {
            ended.extend(connections.remove(&peer));
        }
        drop(connections);
        for (connection, task) in ended {
            drop(task);
            connection.fail(&CloseReason::Closed, true);
        }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.close();
    }
}

/// Abandons a call when its future is dropped.
struct Forget {
    connection: Rc<Outbound>,
    call: u64,
}

impl Drop for Forget {
    fn drop(&mut self) {
        self.connection.forget(self.call);
    }
}
