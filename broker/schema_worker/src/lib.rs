//! Runs the `schemas` crate in child processes, so that a schema or record that exhausts memory,
//! stack or time, or makes a library panic, fails one request and never the node.
//!
//! Lives on: the HTTP workers of the registry and the console, never on a shard. A worker is the
//! node's own binary, started with [`COMMAND`] for the first job. It runs one job at a time, and
//! its only state is a cache of parsed schemas, so it may be killed at any moment.
//!
//! A job passes `session` (its typed form), `queue` (whose turn it is) and `process` (the socket);
//! in the child it passes `child` (resource limits) and `executor`.
#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    reason = "side threads and child processes do not run in the simulator"
)]

mod child;
mod error;
mod executor;
mod messages;
mod process;
mod queue;
mod session;
mod workers;

pub use child::{COMMAND, run};
pub use error::{Rejection, WorkerError};
pub use messages::{Compiled, Payload, Source};
pub use session::Session;
pub use workers::Workers;
