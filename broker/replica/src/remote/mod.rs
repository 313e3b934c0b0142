//! Tiered storage (KIP-405): leaders upload closed segments, and every replica reads them back.
//!
//! Lives on: the shard that owns the partition. `PartitionState::log_start_offset` remains the
//! start of the *local* log, so recovery, catch-up and repair see an uploaded prefix as they see a
//! deleted one. Clients see `PartitionState::earliest_offset`.
//!
//! Invariants:
//! - Only committed entries change the list of remote segments and move the local start, so
//!   `earliest <= local start <= end of the remote segments` holds on every replica.
//! - A segment is proposed only after all its objects are in the bucket, and the bucket still has
//!   the cluster's identity object.
//! - Only the history that owns the cluster's directory writes or deletes there.
//! - A leader marks the segments of other histories, and commits `RemoteChange::Begin`, before it
//!   uploads. No segment that ends after the begun uploads is deleted unless it is empty.
//! - A local copy is given up only after its objects were read back.
//! - Only records below the last stable offset are uploaded.
//! - No lock that a request or a checkpoint needs is held while the store is awaited.
//!
//! | file | job |
//! |---|---|
//! | `changes.rs` | proposes and applies changes of it |
//! | `scheduler.rs` | checks the tiered partitions and runs their jobs |
//! | `retention.rs` | local and overall retention |
//! | `upload.rs`, `object_writer.rs` | upload one segment, and retry its parts |
//! | `salvage.rs` | reads local records from any replica, and finds those that are lost |
//! | `window.rs` | adapts the bytes in flight to the store's speed |
//! | `reindex.rs` | rebuilds an index whose object is missing or corrupt |
//! | `collect.rs`, `duplicate.rs` | delete expired segments and orphans from the bucket |
//! | `release.rs` | gives up local copies, and repeats uploads that the store has lost |
//! | `findings.rs` | reports unknown and missing segments |
//! | `bucket.rs` | requests to the store, with their metrics and log lines |
//! | `cache.rs`, `loader.rs` | the cache of indexes and blocks, and read-ahead |
//! | `read.rs`, `lookup.rs` | Fetch and ListOffsets |

mod bucket;
mod cache;
mod changes;
mod cold_reader;
mod collect;
mod duplicate;
mod findings;
mod loader;
mod lookup;
mod object_writer;
mod read;
mod reindex;
mod release;
mod retention;
mod salvage;
mod scheduler;
mod tiering;
mod upload;
mod window;

pub use bucket::Bucket;
pub use findings::UNKNOWN_OBJECTS;
pub use tiering::Tiering;
pub(crate) use tiering::TieringState;
