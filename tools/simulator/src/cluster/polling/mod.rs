//! Feature `polling-client`: applications of the crate `millrace-client`, on the partitions of the
//! other clients and in the same history.
//!
//! They never retry or look for a leader themselves, so the checker tests the crate. Their options
//! are drawn so that timeouts expire and buffers fill. After healing, each must make progress.

pub mod claims;
mod client;
mod consumer;
mod group;
mod processor;
mod producer;
mod workload;

pub use processor::transactional_ids;
pub use workload::{PROPERTIES, start_clients};
