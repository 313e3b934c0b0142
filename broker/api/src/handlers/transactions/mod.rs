//! Transaction requests, each forwarded to the coordinator that owns the transactional id.
//!
//! Runs on the shard that accepted the connection. Checks that need the metadata image happen here;
//! the coordinator makes all decisions about transactions.

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod describe_transactions;
pub mod end_txn;
pub mod list_transactions;
pub mod write_txn_markers;
