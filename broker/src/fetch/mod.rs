//! Fetch: sessions (KIP-227), planning by shard, long polling and reading.
//!
//! Runs on the shard that accepted the connection; partitions are read on the shards that own them.

mod long_poll;
mod rack;
mod read;
mod response_budget;
mod session;
mod session_migration;
mod session_partitions;
mod stored;
mod watch;

pub use long_poll::{Fetched, Plan, fetch};
pub use rack::{Reader, preferred_replica};
pub use read::{Read, ReadError, ReadLimits, ReadPart, ReadResult};
pub use session::{FetchContext, FetchSessions, SessionError};
pub use session_partitions::{CachedPartition, PartitionKey, Partitions, SentState};
pub(crate) use watch::{Watch, WatchId};
