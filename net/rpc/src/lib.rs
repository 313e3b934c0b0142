//! Node-to-node transport: frames, one-way messages and calls.
//!
//! Runs on every shard. Shards share nothing; only [`TransferredConnection`] moves between them.
//! The crate knows nothing of Raft or partitions: bodies are bytes that the broker's [`Handler`]
//! interprets.
//!
//! A connection joins one shard of the initiating node to one shard of the accepting node. The
//! initiator sends messages and calls and the acceptor only responds, so two shards that both send
//! have two connections. The kernel assigns a new connection to any shard; the hello names the
//! target shard, and [`Peers::accept`] transfers the connection there.
//!
//! ```text
//! let peers = Rc::new(Peers::new(Options::new(node, directory, shard, shard_count), handler));
//! peers.set_cluster_id(id);                                   // as soon as it is known
//! peers.set_node(2, NodeAddress { host, port, directory });   // for every node of the cluster
//! let listener = TcpListener::bind(address, rpc::BACKLOG)?;   // on every shard, one address
//! spawn(peers.accept(listener, move |shard, handed| mailbox.send(shard, Adopt(handed))));
//! // on that shard, when the message comes:  peers.adopt(handed)
//! peers.send(PeerId { node: 2, shard }, KIND, pieces)?;       // may be lost
//! let response = peers.call(peer, METHOD, pieces, limit).await?;
//! let (peer, response) = peers.call_address("host", port, METHOD, pieces, limit).await?;
//! ```
//!
//! Guarantees:
//! - Messages and calls on one [`Lane`] arrive in order while its connection lasts. They are lost
//!   only if the connection fails or [`Peers::send`] rejects them.
//! - Every queue is bounded in bytes, and a slow peer never delays another.
//! - A connection that receives nothing for [`Options::read_timeout`] is closed, and reopened on
//!   demand; idle connections send heartbeats. [`Peers::node_state`] reports when a node was last
//!   heard from.
//! - A peer that violates the protocol is disconnected, is logged at most once a minute per address
//!   ([`Rejection`]), and costs no more memory than it sent.
//!
//! With [`Peers::set_security`], connections use TLS, SCRAM or both (`security.rs`). With
//! [`Peers::set_guests`], Kafka clients share the port (`guests.rs`).

mod error;
mod frame;
mod fuzzing;
mod guests;
mod handler;
mod handshake;
mod hello;
mod inbound;
mod options;
mod outbound;
mod outbox;
mod peers;
mod rejection;
mod rejection_log;
mod security;
mod shared;

pub use error::{BadMessage, CallError, CallFailure, CloseReason, FrameError, SendError};
pub use frame::Body;
pub use fuzzing::decode_arbitrary;
pub use guests::Guests;
pub use handler::{Handler, HandlerFuture, Lane, PeerId};
pub use inbound::TransferredConnection;
pub use options::{
    BACKLOG, CALLS_RUNNING_MAX, FRAME_BYTES_MAX, HANDSHAKES_MAX, INBOUND_MAX, Options,
    PEER_QUEUE_BYTES_MAX, RESPONSE_QUEUE_BYTES_MAX,
};
pub use peers::{NodeAddress, NodeState, Peers, Stats};
pub use rejection::Rejection;
pub use security::{Policy, Security};
