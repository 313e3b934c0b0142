//! The Millrace broker: one node of thread-per-core shards that speaks the Kafka protocol.
//!
//! - [`node`]: startup and shutdown.
//! - [`shard`]: owns partitions and Raft groups.
//! - [`partition`]: the state of one partition.
//! - [`metadata`]: the cluster metadata.
//! - [`fetch`] and [`handlers`]: request handling.
//! - [`groups`]: the consumer group coordinators.
//! - [`cluster`]: joins several nodes into a cluster.
//! - [`console`]: the command line and the binary's side threads.

pub mod cluster;
pub mod console;
pub mod entry;
pub mod error_codes;
pub mod fetch;
pub mod groups;
pub mod handlers;
pub mod ids;
mod log_rate_limiter;
pub mod metadata;
pub mod metrics;
pub mod node;
pub mod partition;
pub mod shard;
