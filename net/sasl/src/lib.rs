//! SASL mechanisms as state machines: bytes in, bytes or a verdict out.
//!
//! Pure, except for the operating system's secure randomness. A server runs an [`Exchange`] per
//! login; a step may take milliseconds (key derivation, signatures), so shards run it on their
//! login thread. [`client`] has the other side for the CLI and for nodes, and [`jaas`] reads the
//! configuration syntax.
//!
//! Secrets are compared in constant time, and no [`Failure`] contains one.

#![forbid(unsafe_code)]

pub mod client;
pub mod gssapi;
pub mod jaas;
pub mod oauth;
pub mod plain;
pub mod scram;

mod exchange;
mod mechanism;
mod random;

pub use exchange::{Exchange, Failure, Login, Reason, Step};
pub use mechanism::Mechanism;
pub use random::random_text;
