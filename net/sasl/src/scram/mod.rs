//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677) with Kafka's `tokenauth` extension.
//!
//! As in Kafka, names and passwords are not normalized and there is no channel binding.

mod keys;
mod server;

pub use keys::{Credential, Hash};
pub(crate) use keys::{ITERATIONS_MIN, Keys, xor};
pub use server::{Account, Lookup, Server};
