//! Connects the transaction coordinator to its topic and to the partitions of transactions.
//!
//! Lives on: every shard, in [`Transactions`]. The state machine is in `transaction_coordinator`,
//! and `coordinator_runtime` runs it.
#![forbid(unsafe_code)]

mod marker_sender;
mod markers;
mod parts;
mod service;
mod settlement;
mod verification;

pub use markers::{MarkerError, MarkerWriter};
pub use parts::Transactions;
pub use service::{TRANSACTIONS_TOPIC, TransactionService, TransactionShard};
pub use verification::PartitionVerifier;
