//! Catch-up of a replica that needs entries which the leader's Raft log no longer holds.
//!
//! A Raft snapshot is only a descriptor: the index up to which the replica must have everything.
//! The replica fetches the content by calls to the shard that offered the snapshot:
//!
//! - For the metadata group, the image as records.
//! - For a data group, the missing batches of each partition (`copy/partition.rs`).
//!
//! A partition reassignment copies the same way (`reassignment/copying.rs`), and so does a replica
//! that has missed one (`lagging.rs`).
//!
//! All copied data is in segments and in a checkpoint before the snapshot is installed in Raft. A
//! crash in between leaves a replica that is ahead of its Raft log, which is harmless. A shard
//! copies one data group at a time, and several of its partitions at once. Records that are corrupt
//! on every available replica are skipped (`copy/skip_delays.rs`). A copy may need newer metadata,
//! so the metadata group does not queue with the data groups.
//!
//! A copy can become obsolete: another leader may still have the entries, and this replica may even
//! become leader before the source responds. The copy then ends, and leaves newer partition state
//! unchanged.

mod describe;
mod groups;
mod lagging;
mod offers;
mod paged;
#[cfg(test)]
mod tests;

pub(crate) use describe::{DescribePartition, StateSource};
pub(crate) use groups::CatchUp;
pub(crate) use lagging::LaggingCopier;
pub(crate) use offers::SnapshotOffers;
pub(crate) use paged::PagedCalls;
