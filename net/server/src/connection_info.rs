//! The information that a service has about a request's connection.
//!
//! One per connection, shared by reference count with the requests in flight. Owned by the shard
//! that accepted the connection.

use std::{
    any::Any,
    cell::{Cell, RefCell},
    net::SocketAddr,
    rc::Rc,
};

use runtime::{sync::Notify, time::Instant};

use crate::identity::Identity;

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
