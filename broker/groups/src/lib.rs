//! Groups and committed offsets on a running node.
//!
//! Lives on: every shard, in [`GroupShard`]. The state machine is in `group_coordinator`, and
//! `coordinator_runtime` runs it. The crate `transactions` lies above this one: it writes markers
//! through the group coordinators, and implements [`TransactionVerifier`] for them.
//!
//! Source: Kafka's `GroupCoordinatorService`.
#![forbid(unsafe_code)]

mod group_log;
mod service;
mod transaction_verifier;

pub use service::{GroupService, GroupShard, OFFSETS_TOPIC};
pub use transaction_verifier::TransactionVerifier;
