//! The first requests of a connection, without I/O: ApiVersions and the SASL login.
//!
//! [`Session`](crate::Session), the blocking `client` library and cluster links all run this
//! exchange, each on its own connections. It names types of the workspace's other crates, so it is
//! not part of this crate's stable interface.

mod error;
mod exchange;
mod versions;

pub use error::SetupError;
pub use exchange::{Profile, Setup, SetupRequest};
pub use versions::Versions;
