//! The node's HTTP server: hyper on side threads, each with its own single-threaded executor.
//!
//! No shard waits for these threads, and nothing that an HTTP client does can end the process.
//! Connections, request sizes and waiting times are bounded by [`Limits`]. The routes are in
//! `routes.rs`.
//!
//! The schema registry, the console and the gateway each serve a [`Port`] on threads of the same
//! kind. They reach the node through [`Broker`]: logins, ACLs and a Kafka client that needs no
//! socket.
#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a side thread may use the operating system directly; it does not run in the simulator"
)]

mod activity;
mod admission;
mod body;
mod broker;
mod budget;
mod connection;
mod cross_site;
mod exchange;
mod http2;
mod in_process;
mod incoming;
mod limits;
mod login;
mod metrics;
mod open_connections;
mod port;
mod presence;
mod readiness;
mod rejected_certificates;
mod replica_health;
mod routes;
mod server;
mod service;
mod socket;
mod streaming;
mod text;
mod url;
mod workers;

pub use admission::Admission;
pub use authentication::HttpCredentials;
pub use body::{Arrival, Body, BodyError, BodyReader};
pub use broker::{Broker, Caller, Denied};
pub use budget::{Budget, Charge, Owner, Reservation, Shortage};
pub use bytes::Bytes;
pub use cross_site::{Hosts, header_text, is_same_origin};
pub use hyper::{Method, StatusCode, header};
pub use in_process::{Respond, ShardChannel};
pub use limits::Limits;
pub use login::LoginError;
pub use metrics::NativePage;
pub use port::Port;
pub use presence::Presence;
pub use routes::serve_node;
pub use server::serve;
pub use service::{Handler, Peer, Request, Response, Service, ShortBody, Trailers};
pub use streaming::{BodySender, streamed};
pub use text::without_byte_order_mark;
pub use url::{MalformedUrl, path_segments, query_pairs};
pub use workers::blocking;
