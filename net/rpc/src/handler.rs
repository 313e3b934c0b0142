//! The trait that the broker implements to handle messages and calls from peers.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use runtime::shards::ShardId;

use crate::{BadMessage, CallFailure, Rejection};

/// A shard of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerId {
    pub node: i32,
    pub shard: ShardId,
}

impl std::fmt::Display for PeerId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {} shard {}", self.node, self.shard)
    }
}

/// One of the connections to a peer shard. A frame waits only for earlier ones of its own lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// For small messages that must not wait for bulk data. A node before format version 11 would
    /// take this connection for a replacement of the other.
    Latency,
    /// For all calls, and all other messages.
    Standard,
}

/// A future of a handler; runs on the shard that received the call.
pub type HandlerFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// Receives messages, calls and connection events. It runs on the shard that owns the connection,
/// and never from within a method of [`crate::Peers`], so every callback may send and call.
///
/// `Peers` owns the handler. A handler that needs the `Peers` must hold a weak reference or break
/// the cycle with [`crate::Peers::close`].
pub trait Handler: 'static {
    /// Handles a one-way message. Messages of one connection arrive in order, but some may be
    /// lost, and one may be duplicated after a reconnect. `body` is a slice of the receive buffer,
    /// so copy anything that is kept for long. `sum` is its CRC-32C.
    ///
    /// An error is logged and closes the connection; the peer then reconnects.
    fn message(&self, from: PeerId, kind: u16, body: Bytes, sum: u32) -> Result<(), BadMessage>;

    /// Handles a call; the result is sent back to `from`. The future runs to completion even if the
    /// connection is lost. Calls from one peer run concurrently.
    fn call(
        &self,
        from: PeerId,
        method: u16,
        body: Bytes,
    ) -> HandlerFuture<Result<Vec<Bytes>, CallFailure>>;

    /// Backpressure, checked after each frame. If this returns a future, the connection stops
    /// reading until it completes, so the sender's queue fills instead of this node's memory.
    /// Heartbeats are still sent.
    fn room(&self) -> Option<HandlerFuture<()>> {
        None
    }

    /// A node of this cluster connects. If this returns false, it gets [`Rejection::Expelled`].
    fn admits(&self, node: i32, directory: [u8; 16]) -> bool {
        let _ = (node, directory);
        true
    }

    /// A connection failed because `node` has another data directory than the one on record.
    fn has_other_directory(&self, node: i32) {
        let _ = node;
    }

    /// A peer has rejected an outbound connection; [`Handler::unreachable`] follows.
    fn rejected(&self, by: PeerId, rejection: Rejection) {
        let _ = (by, rejection);
    }

    /// An outbound connection to this peer shard was established.
    fn connected(&self, to: PeerId) {
        let _ = to;
    }

    /// The outbound connection to this peer shard was lost or could not be established, and
    /// everything queued for it is lost. Called once per failure, not per message.
    fn unreachable(&self, to: PeerId) {
        let _ = to;
    }
}
