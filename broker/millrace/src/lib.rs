//! The Millrace broker: thread-per-core shards that speak the Kafka protocol.
//!
//! [`embedded`] runs a cluster inside a test. It is the only stable interface of this library.

// The command line and the binary's side threads. The simulation build omits it.
#[cfg(not(simulation))]
#[doc(hidden)]
pub mod cli;
#[cfg(not(simulation))]
pub mod embedded;
// Startup and shutdown, for the binary and the simulator.
#[doc(hidden)]
pub mod node;
