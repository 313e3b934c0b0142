//! Runs coordinators: placement, loading, log writes, timers, outbound calls and request routing.
//!
//! Every shard has one [`CoordinatorRuntime`] per type of [`Coordinator`]. A coordinator's state
//! machine lives on the shard that leads its partition of the type's internal topic, and the
//! runtime performs its effects. This crate knows no state machine: `groups`, `transactions` and
//! `share` each connect one.
//!
//! Source: Kafka's `CoordinatorRuntime` and `GroupCoordinatorService`.
#![forbid(unsafe_code)]

mod commit_deadlines;
mod coordinator;
mod coordinator_runtime;
mod coordinator_shard;
mod image_metadata;
mod internal_topic;
mod load;
mod log_writer;
mod outbox;
mod replay;
mod topic_replication;

pub use crate::coordinator::{CallContext, Coordinator, RuntimeError, TopicSettings};
pub use coordinator_runtime::CoordinatorRuntime;
pub use log_writer::to_txn_marker;
