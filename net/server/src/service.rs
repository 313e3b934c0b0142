//! The interface between the server and the request handlers.
//!
//! The ordering contract on one connection:
//! - responses are always written in request order;
//! - requests start in that order, and each is polled until it first waits before the next starts,
//!   so effects before that point happen in request order;
//! - a [`Pipelining::Barrier`] starts when all earlier requests have completed, and later ones
//!   start when it has completed. That is Kafka's rule for all requests;
//! - consecutive [`Pipelining::Overlap`] requests run concurrently, at most
//!   [`Options::in_flight_max`](crate::Options::calls_max) of them;
//! - a started request is polled to completion, even if its client disconnects. Only the end of the
//!   shutdown grace period cancels requests.
//!
//! A request's future is moved once, into a reusable slot. Keep it small (a few hundred bytes), and
//! `Box::pin` the rare large futures inside it.

use std::{borrow::Cow, future::Future, rc::Rc, time::Duration};

use bytes::Bytes;
use protocol::RequestHeader;
use runtime::{shards::ShardId, time::Instant};

use crate::{
    account::MemoryPermit, connection_info::ConnectionInfo, moving_connection::MovingConnection,
};

/// Handles the requests of a shard's connections.
pub trait Service: 'static {
    /// Whether requests of this API may run concurrently with adjacent requests on the connection.
    fn pipelining(&self, api_key: i16) -> Pipelining;

    /// Handles one request. The header may have any API and version; unsupported ones get
    /// [`Reply::close`], except ApiVersions.
    fn call(
        self: Rc<Self>,
        connection: Rc<ConnectionInfo>,
        request: Request,
    ) -> impl Future<Output = Reply> + 'static;

    /// The connection is closed and all its requests have finished.
    fn closed(&self, _connection: &ConnectionInfo) {}

    /// Whether other shards can adopt a connection now. [`Service::transfer`] follows at once.
    fn may_move(&self) -> bool {
        false
    }

    /// Passes a connection to the server of shard `to`, as one of its requests has asked
    /// ([`ConnectionInfo::update_affinity`]). This shard does not call [`Service::closed`] for it.
    fn transfer(&self, _to: ShardId, _connection: MovingConnection) {}
}

/// How a request is ordered relative to the others on its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pipelining {
    /// Alone: after everything earlier, before everything later.
    Barrier,
    /// Concurrently with adjacent overlapping requests.
    Overlap,
}

/// A received request.
#[derive(Debug)]
pub struct Request {
    pub header: RequestHeader,
    /// The bytes after the header. They share memory with adjacent requests: drop them once
    /// decoded, and copy anything that is kept for long.
    pub body: Bytes,
    /// When its last byte was read.
    pub received: Instant,
    /// The request's share of the shard's memory budget, held until it completes. A handler that
    /// waits long should drop the body and shrink this.
    pub permit: MemoryPermit,
}

/// The result of handling a request.
#[derive(Debug)]
pub struct Reply {
    pub(crate) outcome: Outcome,
    pub(crate) mute: Duration,
}

#[derive(Debug)]
pub(crate) enum Outcome {
    Frame(Bytes),
    Segments(Vec<Bytes>),
    Nothing,
    Close(Cow<'static, str>),
}

impl Reply {
    /// A complete response: length field, header and body.
    pub fn frame(frame: Bytes) -> Reply {
        Outcome::Frame(frame).into()
    }

    /// A complete response in pieces that are written in order without being copied.
    pub fn segments(segments: Vec<Bytes>) -> Reply {
        Outcome::Segments(segments).into()
    }

    /// No response, for a successful produce with acks=0.
    pub fn nothing() -> Reply {
        Outcome::Nothing.into()
    }

    /// Closes the connection after the responses to earlier requests are written. `reason` goes to
    /// the debug log.
    pub fn close(reason: impl Into<Cow<'static, str>>) -> Reply {
        Outcome::Close(reason.into()).into()
    }

    /// After this response the connection starts no request for `duration` (KIP-219: a throttled
    /// client gets its response first and is muted afterwards).
    pub fn then_mute(self, duration: Duration) -> Reply {
        Reply { mute: duration, ..self }
    }
}

impl From<Outcome> for Reply {
    fn from(outcome: Outcome) -> Reply {
        Reply { outcome, mute: Duration::ZERO }
    }
}
