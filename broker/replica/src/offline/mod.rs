//! Offline replicas: a partition whose files fail is isolated from the rest of its shard.
//!
//! Lives on: the shard that owns the partition. The partition's Raft group carries other
//! partitions too, so an offline replica keeps applying committed batches. It flushes them to a
//! *spill log* in the node's private directory instead of its own segments, which lets checkpoints
//! release the WAL as usual.
//!
//! Invariants:
//! - A replica goes offline or online only under the shard's maintenance lock.
//! - A checkpoint is written only when every spill log ends at or after the last flushed batch.
//! - The segments are valid up to their last synced state. Offsets between that and the start of
//!   the spill log are below the log start offset, or another replica stores them.
//!
//! | file | job |
//! |---|---|
//! | `replicas.rs` | the shard's offline replicas and the transitions between states |
//! | `spill.rs` | the spill log and its entry in a checkpoint |
//! | `backfill.rs` | recovers batches that were flushed but never synced |
//! | `access.rs` | what clients and peers get from an offline replica |
//! | `monitor.rs` | detects idle failures, reports, transfers leadership, trims spill logs |
//! | `rebuild.rs` | brings a replica back online |
//! | `unused_spills.rs` | deletes or keeps the spill logs that no checkpoint names |

mod monitor;
mod rebuild;
mod replicas;
#[cfg(test)]
mod tests;
mod unused_spills;

pub(crate) use monitor::start;
pub use replicas::OfflineTransitions;
pub(crate) use replicas::{OfflinePolicy, OfflineState};
pub(crate) use unused_spills::{clean_up_spills, has_batch};
