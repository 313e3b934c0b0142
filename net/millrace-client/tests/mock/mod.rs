//! A cluster in memory that drives a session in virtual time.
//!
//! It decodes and encodes with `kafka-protocol`, so it shares no message code with the client.

mod brokers;
mod coordinators;
mod log;
mod world;

pub use brokers::Brokers;
pub use log::batch;
pub use world::{Fault, World, options};
