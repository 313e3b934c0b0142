//! The requests by which a client fills a read-only topic at given offsets and promotes it.
//!
//! They are Kafka's requests with the values of `protocol::copy`. A copy bypasses the topic's rules
//! for records, so every step needs ALTER on the cluster.

pub mod append;
pub mod state;
