//! The TLS and SASL configuration of a node: its listeners, its peer connections and its HTTP port.
//!
//! [`NodeAuthentication`] is loaded before the shards start, and shared by them. Each endpoint is
//! an immutable snapshot that [`NodeAuthentication::refresh`] replaces when a key or a file has
//! changed; a shard takes a lock only to clone that snapshot for a new connection. Loading blocks,
//! so it never runs on a shard. Metadata and the audit log are reached through [`Accounts`].

#![forbid(unsafe_code)]

mod accounts;
mod endpoint;
mod http_get;
mod http_login;
mod key_source;
mod listener;
mod mechanisms;
mod node;
mod peers;
mod rules;
mod scope;
mod token_issuer;
mod validity;

pub use accounts::Accounts;
pub use http_get::is_web_url;
pub use http_login::{HttpCredentials, HttpSecurity, HttpVerdict};
pub use node::{CertificateExpiry, NodeAuthentication};
pub use rules::{CertificateRules, KerberosRules};
pub use sasl::oauth::UserInfo;
pub use sasl::scram::{Account, Credential, Hash, Lookup};
pub use sasl::{Login, random_text};
pub use tls::{Authority, SettingError};
pub use token_issuer::TokenIssuer;
pub use validity::period;
