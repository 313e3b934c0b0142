//! `--trading`: `millrace-client` on a node with `millrace.tuning=latency`, beside librdkafka and
//! Aeron.
//!
//! The other runs compare brokers under one load generator. This one compares whole paths from a
//! producer to a consumer, so each stack brings its own client.

mod aeron;
mod echo;
mod failover;
mod feed;
mod latency;
mod markdown;
mod nodes;
mod plot;
mod program;
mod rdkafka;
mod results;
mod session;
mod stack;
mod throughput;

pub use results::{is_results_file, redraw};
pub use session::{Request, run};
pub use stack::Stack;
