//! Large batches are written once: to their segment, with a reference in the WAL.
//!
//! Lives on: the shard that owns the partition.
//!
//! ```text
//! queue     the batches have their offsets, and are in no Raft entry yet
//! write     a run of them, an *extent*, is written past the end of the log and synced
//! refer     an `ExtentRef` entry names the place and repeats the batch headers
//! apply     the batches enter the tail cache and are acknowledged, like those of an inline entry
//! flush     the log takes them without writing or syncing them again
//! ```
//!
//! With three or more voters the entry is a *run*: an inline entry with the batches themselves, which
//! the leader sends like any other. Only the WAL has a reference, each replica's to its own segment.
//! With two, a replica that lost a run could not tell whether the other one needs it.
//!
//! Until the reference is proposed, nothing depends on the write, and on any obstacle the batches
//! go into an inline entry instead. Invariants:
//! - A partition's batches enter the Raft log in offset order: while any is queued, all later ones
//!   are queued too.
//! - A referenced batch is durable, and stays in place until a checkpoint covers it.
//! - It is on the drive that the last checkpoint names for its partition. A relocation copies it to
//!   the same position, and the log takes no further extent until a checkpoint names the new drive.
//! - A referenced batch counts as flushed only when its log's synced state includes it. A replica
//!   that goes offline therefore never has to read one back (`spill/backfill.rs`).
//!   That state may lack the batch's index entries, which the next checkpoint writes.
//! - A flush takes no run that was committed after it began. A checkpoint therefore covers a run only
//!   together with its entry, and no reference leads into a segment that may be compacted or deleted.
//!
//! | file | job |
//! |---|---|
//! | `state.rs` | the state of a shard; a partition's is in `partitions/extents.rs` |
//! | `route.rs` | chooses between an extent and the WAL, and names the reason |
//! | `queue.rs` | gathers the facts for that choice, and queues batches |
//! | `writer.rs` | empties a queue into extents and inline entries |
//! | `detour.rs` | keeps runs from waiting for a leader's slow disk |
//! | `drive_writes.rs` | limits the writes on each drive, and abandons stalled ones |
//! | `follower.rs` | writes the runs that a leader sends |
//! | `buffer.rs` | the aligned copy of an extent |
//! | `uncommitted.rs` | finds the extents of a leader that was replaced |
//!
//! `format/extent_ref.rs` and `format/run_ref.rs` define references, `apply/applier.rs` applies them,
//! `flush/flusher.rs` flushes their batches, and `apply/extent_replay.rs` and `apply/run_replay.rs`
//! read them back after a restart.

mod buffer;
mod detour;
mod drive_writes;
pub(crate) mod follower;
pub(crate) mod queue;
pub(crate) mod route;
pub(crate) mod state;
#[cfg(test)]
mod tests;
mod uncommitted;
mod writer;
