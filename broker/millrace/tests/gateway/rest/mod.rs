//! The produce and metadata routes of Confluent's REST Proxy.

mod metadata;
mod proxy;
mod streaming;
mod v2;
mod v3;
mod with_schemas;
