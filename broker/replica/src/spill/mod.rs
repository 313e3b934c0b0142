//! Spill logs: a partition whose segments cannot be written flushes to a substitute log.
//!
//! Lives on: the shard that owns the partition. The partition's Raft group carries other
//! partitions too, so it keeps applying committed batches. It flushes them to a *spill log* in the
//! node's private directory, which lets checkpoints release the WAL as usual. Clients see such a
//! replica as offline. This layer only reports failed writes; an observer decides when a partition
//! begins to spill, and when it ends.
//!
//! Invariants:
//! - A partition begins or ends spilling only under the shard's maintenance lock.
//! - A checkpoint is written only when every spill log ends at or after the last flushed batch.
//! - The segments are valid up to their last synced state. Offsets between that and the start of
//!   the spill log are below the log start offset, or another replica stores them.
//!
//! | file | job |
//! |---|---|
//! | `spills.rs` | the shard's spill logs: attaching, replacing and retiring them |
//! | `directory.rs` | names and opens a spill log |
//! | `backfill.rs` | recovers batches that were flushed but never synced |
//! | `access.rs` | what clients and peers get from a partition that spills |

pub(crate) mod access;
pub(crate) mod backfill;
pub(crate) mod directory;
pub(crate) mod spills;
