//! The HTTP gateway: records for clients that do not speak Kafka's protocol.
//!
//! Lives on: its port's side threads and their workers, never on a shard. It is a Kafka
//! client in its user's name, so the API layer applies ACLs and quotas, and it stores nothing.
//!
//! - A body is parsed to its end before the first record is sent, so a malformed one stores nothing.
//!   A stream of version 3 is a sequence of such bodies. A request may ask to skip its bad items.
//! - Success is reported only for acknowledged records, and the gateway's retries are idempotent.
//! - Statuses 429 and 503 mean that nothing was stored, and carry `Retry-After`.
#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a side thread may use the operating system directly; it does not run in the simulator"
)]

mod browsers;
mod bulk;
mod call;
mod consumers;
mod content_coding;
mod error;
mod events;
mod fuzzing;
mod gauge;
mod json;
mod kafka;
mod listener;
mod loose_events;
mod memory;
mod on_invalid;
mod otlp;
mod produce;
mod read;
mod rejections;
mod response;
mod rest;
mod routes;
mod text;
mod topic_partition;
mod urls;
mod user;

pub use fuzzing::{decompress_arbitrary, read_arbitrary_json, read_arbitrary_otlp};
pub use listener::{LISTEN_KEY, check, serve};
