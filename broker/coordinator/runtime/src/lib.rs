//! The runtime of the consumer group coordinators: placement, loading and request routing.
//!
//! Runs on every shard. A coordinator lives on the shard that owns its partition of
//! `__consumer_offsets`. The state machine is the crate `coordinator`, and this module performs its
//! effects: it appends records to the partition, sends responses to the waiting requests, and runs
//! one timer task per shard for the deadlines of all coordinators.
//!
//! Source: Kafka's `GroupCoordinatorService` and `CoordinatorRuntime`.
#![forbid(unsafe_code)]

mod commit_deadlines;
mod coordinator_shard;
mod load;
mod offsets_replication;
mod offsets_topic;
mod outbox;
mod registry;
mod replay;
mod shard;

pub use offsets_replication::run_offsets_replication_loop;
pub use offsets_topic::OFFSETS_TOPIC;
pub use shard::GroupShard;
