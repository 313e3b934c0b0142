//! The names of connections and requests.

use std::time::Duration;

use protocol::wire::Reader;

use crate::Address;
use crate::wire::Api;

/// Names one connection from its [`Action::Connect`] to its [`Action::Close`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId {
    pub(super) index: usize,
    pub(super) generation: u64,
}

impl ConnectionId {
    /// A small number for a table of sockets. It is used again only after the `Close`.
    pub fn index(self) -> usize {
        self.index
    }
}

/// What a [`Session`](crate::Session) asks of its transport. A transport ignores other variants.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    /// Open a byte stream to the address. Its first output follows at once; keep it until the
    /// stream is open.
    Connect(ConnectionId, Address),
    /// The connection has [output](crate::Io::output). This is not repeated until all is written.
    Write(ConnectionId),
    /// Drop the stream. This also follows a failure that the transport has reported.
    Close(ConnectionId),
}

/// A broker serves the requests of a connection in order, so those that wait get their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Produce,
    Fetch,
    /// For a fetch that must not wait for the one on the first lane.
    SecondFetch,
    /// Lookups of leaders, coordinators, offsets and producer ids.
    Metadata,
    Group,
    Transaction,
    /// A broker frees the claims that were taken or kept on it when it closes.
    Claim,
    ClaimWait,
    /// The application's own requests.
    Raw,
}

/// The part that looks for a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Group,
    Transaction,
    /// The group whose offsets a transaction commits.
    TransactionGroup,
}

/// Says which part gets the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    Handshake,
    Metadata,
    FindCoordinator(Role),
    ProducerId,
    Produce,
    Claim,
    Transaction,
    Fetch,
    ListOffsets,
    OffsetFetch,
    Heartbeat,
    Commit,
    Raw,
}

/// Numbers the requests of a session. Its low 32 bits are the correlation id.
pub(crate) type Serial = u64;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub call: Call,
    pub api: Api,
    /// How long the broker may hold the request without being late.
    pub wait: Duration,
}

pub(crate) struct Response<'a> {
    pub call: Call,
    pub connection: ConnectionId,
    pub serial: Serial,
    pub version: i16,
    /// Positioned after the header.
    pub body: Reader<'a>,
}
