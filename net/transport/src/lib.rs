//! The byte stream of a shard's connection: plain TCP or TLS.
//!
//! The client-facing server and the node-to-node transport read and write plain bytes through
//! [`Stream`]. Records are encrypted on the shard that owns the connection; the public-key
//! operations of a handshake run on that shard's login thread.

#![forbid(unsafe_code)]

mod stream;
mod tls_stream;

pub use rustls::{ClientConfig, ServerConfig};
pub use stream::{DetachedStream, Stream};
pub use tls_stream::HandshakeError;
