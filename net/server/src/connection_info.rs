//! The information that a service has about a request's connection.
//!
//! One per connection, shared by reference count with the requests in flight. Owned by the shard
//! that serves the connection; a move makes a copy.

use std::{
    any::Any,
    cell::{Cell, RefCell},
    net::SocketAddr,
    rc::Rc,
    time::Duration,
};

use runtime::{net::LocalUser, shards::ShardId, sync::Notify, time::Instant};

use crate::{
    activity::Activity, identity::Identity, response_room::ReadPace, shard_affinity::ShardAffinity,
};

/// A client that keeps one write waiting for this long is a slow reader.
const SLOW_WRITE_MIN: Duration = Duration::from_millis(250);
/// It stays one for this long, because the next writes only refill the socket's buffer.
const SLOW_READER_TIME: Duration = Duration::from_secs(30);

/// Identifies a connection; never reused within a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// How a connection came to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entrance {
    /// A port or Unix socket that all shards listen on.
    SharedPort,
    /// A port of this shard alone.
    ShardPort,
    /// A side thread sent the request without a socket.
    InProcess,
    /// The port for other nodes, which is Kafka's controller listener.
    PeerPort,
}

/// The properties of one connection.
pub struct ConnectionInfo {
    pub id: ConnectionId,
    /// Name of the listener, as in `listeners`.
    pub listener: Rc<str>,
    /// The client's address; `127.0.0.1:0` on a Unix socket.
    pub peer: SocketAddr,
    /// Set exactly on a Unix socket.
    pub local_user: Option<LocalUser>,
    pub entrance: Entrance,
    pub accepted: Instant,
    /// The software name and version from the client's first ApiVersions request that has them.
    pub client_software: std::cell::OnceCell<(String, String)>,
    pub activity: RefCell<Activity>,
    /// Since when the service has responded with metadata that may be stale.
    pub stale_since: Cell<Option<Instant>>,
    /// `None` until the client has authenticated.
    identity: RefCell<Option<Rc<Identity>>>,
    /// The service's own form of `identity`.
    converted: RefCell<Option<Rc<dyn Any>>>,
    /// When the client must have re-authenticated, if ever.
    session_expiry: Cell<Option<Instant>>,
    /// When the last slow write ended.
    slow_write: Cell<Option<Instant>>,
    affinity: Cell<ShardAffinity>,
    gone: Cell<bool>,
    gone_notify: Notify,
}

/// What a [`ConnectionInfo`] takes along to another shard.
pub(crate) struct SendableInfo {
    pub listener: String,
    peer: SocketAddr,
    local_user: Option<LocalUser>,
    accepted: Instant,
    client_software: std::cell::OnceCell<(String, String)>,
    activity: Activity,
    identity: Option<Identity>,
    slow_write: Option<Instant>,
    affinity: ShardAffinity,
}

impl ConnectionInfo {
    pub(crate) fn new(
        id: ConnectionId,
        listener: Rc<str>,
        peer: SocketAddr,
        local_user: Option<LocalUser>,
        entrance: Entrance,
    ) -> Rc<ConnectionInfo> {
        Rc::new(ConnectionInfo {
            id,
            listener,
            peer,
            local_user,
            entrance,
            accepted: Instant::now(),
            client_software: Default::default(),
            activity: RefCell::default(),
            stale_since: Cell::new(None),
            identity: RefCell::default(),
            converted: RefCell::default(),
            session_expiry: Cell::new(None),
            slow_write: Cell::new(None),
            affinity: Cell::default(),
            gone: Cell::new(false),
            gone_notify: Notify::new(),
        })
    }

    pub(crate) fn to_sendable(&self) -> SendableInfo {
        SendableInfo {
            listener: self.listener.to_string(),
            peer: self.peer,
            local_user: self.local_user,
            accepted: self.accepted,
            client_software: self.client_software.clone(),
            activity: self.activity.borrow().clone(),
            identity: self.identity().as_deref().cloned(),
            slow_write: self.slow_write.get(),
            affinity: self.affinity.get(),
        }
    }

    /// The information of a connection that has moved to this shard.
    pub(crate) fn moved(id: ConnectionId, listener: Rc<str>, sent: SendableInfo) -> Rc<Self> {
        let info = ConnectionInfo {
            id,
            listener,
            peer: sent.peer,
            local_user: sent.local_user,
            entrance: Entrance::SharedPort,
            accepted: sent.accepted,
            client_software: sent.client_software,
            activity: RefCell::new(sent.activity),
            stale_since: Cell::new(None),
            identity: RefCell::new(sent.identity.map(Rc::new)),
            converted: RefCell::default(),
            session_expiry: Cell::new(None),
            slow_write: Cell::new(sent.slow_write),
            affinity: Cell::new(sent.affinity),
            gone: Cell::new(false),
            gone_notify: Notify::new(),
        };
        info.cancel_move();
        Rc::new(info)
    }

    /// Lets a running request count its traffic, and ask for a move to another shard.
    pub fn update_affinity(&self, update: impl FnOnce(&mut ShardAffinity)) {
        let mut affinity = self.affinity.get();
        update(&mut affinity);
        self.affinity.set(affinity);
    }

    /// The shard that the connection is waiting to move to.
    pub(crate) fn destination(&self) -> Option<ShardId> {
        self.affinity.get().destination()
    }

    pub(crate) fn cancel_move(&self) {
        self.update_affinity(ShardAffinity::reset);
    }

    /// The authenticated client in the service's own form, or `None` for an anonymous one.
    /// `convert` runs once per login; re-authentication may change the groups, but not the name.
    pub fn authenticated_as<T: 'static>(
        &self,
        convert: impl FnOnce(&Identity) -> T,
    ) -> Option<Rc<T>> {
        let identity = self.identity()?;
        let mut converted = self.converted.borrow_mut();
        let converted = converted.get_or_insert_with(|| Rc::new(convert(&identity)));
        Some(Rc::clone(converted).downcast().expect("a service converts to one type"))
    }

    /// The delegation token that the client logged in with.
    pub fn token_id(&self) -> Option<String> {
        self.identity()?.token_id.clone()
    }

    /// Whether the SASL session has expired. Only a request that was already running can see that.
    pub fn is_session_expired(&self) -> bool {
        self.session_expiry.get().is_some_and(|expiry| Instant::now() >= expiry)
    }

    pub(crate) fn set_session_expiry(&self, expiry: Option<Instant>) {
        self.session_expiry.set(expiry);
    }

    pub(crate) fn identity(&self) -> Option<Rc<Identity>> {
        self.identity.borrow().clone()
    }

    /// True once the client has disconnected or the connection is closing. Running requests
    /// continue, because their effects are never interrupted, but their responses may be discarded.
    pub fn is_gone(&self) -> bool {
        self.gone.get()
    }

    /// Waits until [`is_gone`](Self::is_gone). A request that only waits, such as a long poll,
    /// races this so that it ends on a disconnect or a shutdown.
    pub async fn gone(&self) {
        while !self.gone.get() {
            self.gone_notify.notified().await;
        }
    }

    /// How fast the client has lately read its responses.
    pub fn read_pace(&self) -> ReadPace {
        match self.slow_write.get() {
            Some(at) if at.elapsed() < SLOW_READER_TIME => ReadPace::Slow,
            _ => ReadPace::Prompt,
        }
    }

    /// Records that a write, which has waited since `blocked`, is complete.
    pub(crate) fn record_blocked_write(&self, blocked: Instant) {
        if blocked.elapsed() >= SLOW_WRITE_MIN {
            self.slow_write.set(Some(Instant::now()));
        }
    }

    pub(crate) fn set_identity(&self, identity: Identity) {
        self.identity.replace(Some(Rc::new(identity)));
        self.converted.take();
    }

    pub(crate) fn set_gone(&self) {
        if !self.gone.replace(true) {
            self.gone_notify.notify_waiters();
        }
    }
}
