//! Fetch: sessions (KIP-227), planning by shard, long polling and reading.
//!
//! Runs on the shard that accepted the connection; partitions are read on the shards that own them.

mod long_poll;
mod rack;
pub(crate) mod response_budget;
mod session;
pub(crate) mod session_migration;
mod session_partitions;
mod shard_reads;

pub use long_poll::{Fetched, fetch};
pub use rack::{Reader, preferred_replica};
pub use session::{FetchContext, FetchSessions, SESSION_PARTITION_BYTES, SessionError};
pub use session_partitions::{CachedPartition, PartitionKey, Partitions, SentState};
