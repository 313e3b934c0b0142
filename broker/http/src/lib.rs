//! The node's HTTP server: hyper on a side thread with its own single-threaded executor.
//!
//! No shard waits for this thread, and nothing that an HTTP client does can end the process.
//! Connections, request sizes and waiting times are bounded by [`Limits`]. The routes are in
//! `routes.rs`.
#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a side thread may use the operating system directly; it does not run in the simulator"
)]

mod connection;
mod latency_buckets;
mod limits;
mod readiness;
mod replica_health;
mod routes;
mod server;

pub use connection::{Handler, Request, Response};
pub use hyper::{Method, StatusCode, header};
pub use limits::Limits;
pub use routes::serve_node;
pub use server::serve;
