//! GSSAPI (RFC 4752) with Kerberos 5 tickets (RFC 4120, RFC 4121).
//!
//! Accepting a ticket needs only the service's keytab, so the node never contacts a KDC and links
//! no Kerberos library. As in Kafka, no SASL security layer is offered; TLS protects the traffic.

mod der;
mod encryption;
mod keytab;
mod messages;
mod server;

pub use keytab::{InvalidKeytab, Keytab};
pub use messages::Principal;
pub use server::{Acceptor, KerberosError, NameMapper, ReplayCache, Server};
