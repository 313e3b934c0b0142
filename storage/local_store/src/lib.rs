//! The durable state of one shard: the write-ahead log, the partition logs in Kafka's file format,
//! the checkpoint that ties both together, and the log cleaner.
//!
//! Every shard has its own instances; nothing here is shared between shards or is `Send`. The crate
//! knows neither topics nor Raft: owners, entry kinds, terms and indexes are opaque tags, and a log
//! is a directory. All I/O goes through `runtime`. `docs/internals/formats.md` documents every
//! byte.
//!
//! | module | contents |
//! |---|---|
//! | [`wal`] | frames: durable before anything is acknowledged |
//! | [`log`] | one directory per partition: segments and indexes exactly as Kafka writes them |
//! | [`checkpoint`] | how far each log is flushed to segments, and where WAL replay starts |
//! | [`cleaner`] | compaction by key of closed segments |

pub mod checkpoint;
pub mod cleaner;
pub mod log;
pub mod wal;
