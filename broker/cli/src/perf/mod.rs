//! `millrace perf`: load tests through the Kafka protocol only, so they run against any broker.
//!
//! The load is open-loop: every record has a due time that does not depend on the broker, and its
//! latency counts from then. A stall therefore shows in all the records that it delayed.
//!
//! Records travel through `millrace-client`. The blocking client prepares the run, and also carries
//! the records for brokers that are too old for the other.

mod blocking;
mod command;
mod consumers;
mod options;
mod polling;
mod producers;
mod schedule;
mod tally;

pub use command::{Command, run};
