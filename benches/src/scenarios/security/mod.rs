//! The costs of TLS and ACLs.

pub mod acls;
pub mod handshakes;
pub mod tls_ingest;
