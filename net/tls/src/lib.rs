//! Builds rustls configurations from Kafka's `ssl.*` keys, for nodes and for the client.
//!
//! [`Settings::load`] reads key and trust stores (PEM, PKCS12, JKS) into a [`Context`], which makes
//! server and client configurations. Loading blocks, so a shard calls it on another thread. The
//! crate has no sockets; `transport` runs the connections.
//!
//! Source: Kafka's `DefaultSslEngineFactory`.

#![forbid(unsafe_code)]

mod authority;
mod certificate;
mod context;
mod distinguished_name;
mod issuer;
mod path;
mod rejection;
mod settings;
mod signature;
mod signing_key;
mod store;
mod verifier;

pub use authority::{Authority, Issued};
pub use certificate::Certificate;
pub use context::Context;
pub use issuer::{Identity, IssueError, Issuer, NodeKeyStore};
pub use rustls;
pub use settings::{Setting, SettingError, Settings};
pub use store::{KeyEntry, Store, StoreError};
