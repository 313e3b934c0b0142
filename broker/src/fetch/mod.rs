//! Fetch: sessions (KIP-227), planning by shard, long polling and reading.
//!
//! Runs on the shard that accepted the connection; partitions are read on the shards that own them.

mod answer_room;
mod long_poll;
mod rack;
mod read;
mod session;
mod session_move;
mod session_partitions;
mod stored;
mod watch;

pub use long_poll::{Fetched, Plan, fetch};
pub use rack::{Reader, preferred_replica};
pub use read::{Read, ReadAnswer, ReadError, ReadLimits, ReadPart};
pub use session::{FetchContext, FetchSessions, SessionError};
pub use session_partitions::{CachedPartition, PartitionKey, Partitions, Told};
pub(crate) use watch::{Watch, WatchId};
