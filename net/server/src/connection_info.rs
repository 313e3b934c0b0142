//! The information that a service has about a request's connection.
//!
//! One per connection, shared by reference count with the requests in flight. Owned by the shard
//! that accepted the connection. An authenticated principal would be stored here.

use std::{cell::Cell, net::SocketAddr, rc::Rc};

use runtime::{sync::Notify, time::Instant};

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
            gone: Cell::new(false),
            gone_notify: Notify::new(),
        })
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

    pub(crate) fn set_gone(&self) {
        if !self.gone.replace(true) {
            self.gone_notify.notify_waiters();
        }
    }
}
