//! The Millrace broker: one node of thread-per-core shards that speaks the Kafka protocol.
//!
//! This package boots and wires the layers in the crates beside it.
//!
//! - [`node`]: startup and shutdown.
//! - [`cli`]: the command line and the binary's side threads. The simulation build omits it.

#[cfg(not(simulation))]
pub mod cli;
pub mod node;
