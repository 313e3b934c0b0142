//! The information that a service has about a request's connection.
//!
//! One per connection, shared by reference count with the requests in flight. Owned by the shard
//! that accepted the connection.

use std::{
    any::Any,
    cell::{Cell, RefCell},
    net::SocketAddr,
    rc::Rc,
    time::Duration,
};

use runtime::{sync::Notify, time::Instant};

use crate::{identity::Identity, response_room::ReadPace};

/// A client that keeps one write waiting for this long is a slow reader.
const SLOW_WRITE_MIN: Duration = Duration::from_millis(250);
/// It stays one for this long, because the next writes only refill the socket's buffer.
const SLOW_READER_TIME: Duration = Duration::from_secs(30);

/// Identifies a connection; never reused within a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// The properties of one connection.
pub struct ConnectionInfo {
    pub id: ConnectionId,
    /// Name of the listener, as in `listeners`.
    pub listener: Rc<str>,
    /// The client's address.
    pub peer: SocketAddr,
    pub accepted: Instant,
    /// The software name and version from the client's first ApiVersions request that has them.
    pub client_software: std::cell::OnceCell<(String, String)>,
    /// `None` until the client has authenticated.
    identity: RefCell<Option<Rc<Identity>>>,
    /// The service's own form of `identity`.
    converted: RefCell<Option<Rc<dyn Any>>>,
    /// When the last slow write ended.
    slow_write: Cell<Option<Instant>>,
    gone: Cell<bool>,
    gone_notify: Notify,
}

impl ConnectionInfo {
    pub(crate) fn new(id: ConnectionId, listener: Rc<str>, peer: SocketAddr) -> Rc<ConnectionInfo> {
        Rc::new(ConnectionInfo {
            id,
            listener,
            peer,
            accepted: Instant::now(),
            client_software: Default::default(),
            identity: RefCell::default(),
            converted: RefCell::default(),
            slow_write: Cell::new(None),
            gone: Cell::new(false),
            gone_notify: Notify::new(),
        })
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
