//! A connection in transit between two shards of a node.

use bytes::BytesMut;
use runtime::time::Instant;
use transport::DetachedStream;

use crate::{
    connection_info::{ConnectionId, SendableInfo},
    connection_limits::Admission,
};

/// Everything that a connection consists of while no request runs and no response is unsent.
/// [`RunningServer::adopt`](crate::RunningServer::adopt) resumes it; dropping it closes it.
pub struct MovingConnection {
    /// The socket, with its TLS session.
    pub(crate) transport: DetachedStream,
    /// The connection counts against the node's limits throughout.
    pub(crate) admission: Admission,
    pub(crate) info: SendableInfo,
    /// The bytes of requests that have not started.
    pub(crate) received: BytesMut,
    pub(crate) active: Instant,
    /// When the client must have re-authenticated.
    pub(crate) session_expiry: Option<Instant>,
}

impl MovingConnection {
    pub fn id(&self) -> ConnectionId {
        self.admission.id()
    }
}
