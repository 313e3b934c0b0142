//! Fetch: sessions (KIP-227) and their stand-ins, planning by shard, long polling and reading.
//!
//! Runs on the shard that accepted the connection; partitions are read on the shards that own them.

mod cached_partition;
mod full_request;
mod last_fetches;
mod long_poll;
mod rack;
pub(crate) mod response_budget;
mod session;
pub(crate) mod session_migration;
mod session_partitions;
mod session_watch;
mod shard_reads;

pub use cached_partition::{CachedPartition, PartitionKey, Partitions, SentState};
pub use full_request::FullRequest;
pub use long_poll::{Fetched, LongPoll};
pub use rack::{Reader, preferred_replica, returns_consumers};
pub use session::{FetchContext, FetchKind, FetchSessions, SessionError};
pub use session_partitions::SessionPartitions;
pub use session_watch::ReadConditions;
