//! Kafka requests that a side thread sends to the API layer of any node, on behalf of a client that
//! it has authenticated or of the broker itself.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use metadata::{FormatVersion, NodeId};
use security::Identity;

/// The longest that a node may take to respond.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);

/// One request and its sender.
#[derive(Clone, Debug)]
pub struct Request {
    /// The node that serves it.
    pub node: NodeId,
    /// The listener whose addresses the response names.
    pub listener: String,
    /// Who the request is authorized as.
    pub identity: Identity,
    /// The client's address, for ACLs and the audit log.
    pub peer: SocketAddr,
    /// The header and the body, without the length field.
    pub frame: Bytes,
}

/// The response to a [`Request`].
#[derive(Clone, Debug)]
pub struct Response {
    /// The frame with its length field, in pieces.
    pub segments: Vec<Bytes>,
    /// How long the sender must pause to stay within its quotas.
    pub throttle: Duration,
}

/// Why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The node is starting, stopping or offline. The request may have taken effect.
    #[error("node {} is not available", .0.0)]
    Unavailable(NodeId),
    /// Other nodes may not know the call.
    #[error(
        "reaching other nodes needs {} {}; finish the upgrade of all nodes first",
        FormatVersion::FEATURE,
        FormatVersion::V4
    )]
    FormatVersion,
    /// The node would have closed a client's connection, for this reason.
    #[error("{0}")]
    Rejected(String),
}
