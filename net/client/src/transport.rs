//! A replacement for TCP connections, for a client that runs inside a broker.

use std::io;

use bytes::Bytes;

/// Carries the requests of a [`Client`](crate::Client) to the nodes of one cluster. The transport
/// knows who the client is, so there is no TLS handshake and no login.
pub trait Transport: Send + Sync {
    /// The address of the node to contact first.
    fn bootstrap(&self) -> &str;

    /// The client id of all requests.
    fn client_id(&self) -> &'static str;

    /// Sends a request to the node with `address`, which is the bootstrap address or one from the
    /// metadata, and waits for the response. Both frames are without their length field.
    ///
    /// An error of kind `InvalidInput` means that the node rejects the request, so it is not retried.
    fn exchange(&self, address: &str, request: Bytes) -> io::Result<Bytes>;
}
