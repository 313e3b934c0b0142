//! Connects the transaction coordinator to its topic and to the partitions of transactions.

mod coordinator;
mod markers;
mod verification;

pub use self::coordinator::{TRANSACTIONS_TOPIC, TransactionShard, start_transactions};
pub(crate) use markers::to_txn_marker;
pub use markers::{MarkerError, write_local_markers};
pub use verification::verify_partitions;
