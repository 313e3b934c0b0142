//! Reads what a cluster has left in a bucket, for `millrace restore`. Never writes.
//!
//! Every call blocks its thread, so no shard may use this crate.
//!
//! | file | job |
//! |---|---|
//! | `archive.rs` | the catalogs, and the permission to skip what is lost |
//! | `manifests.rs` | finds the newest manifest, and reads earlier ones |
//! | `points.rs` | checks which restore points are complete |
//! | `groups.rs` | chooses group offsets that are no newer than the restored records |
//! | `backup.rs` | chooses the generation of a backup |
//! | `uploads.rs` | examines a partition's uploads, and rebuilds indexes |
//! | `chain.rs` | chooses the uploads to read, and finds the lost offsets |
//! | `pieces.rs` | reads the chosen blocks |
//! | `partition_reader.rs`, `transactions.rs` | keep lost markers from changing an outcome |
//! | `point_in_time.rs` | ends partitions at a time, with whole transactions |
#![forbid(unsafe_code)]

mod archive;
mod backup;
mod chain;
mod groups;
mod manifests;
mod objects;
mod partition_reader;
mod pieces;
mod point_in_time;
mod points;
#[cfg(test)]
mod tests;
mod transactions;
mod uploads;

pub use archive::{Archive, ArchivedPartition};
pub use groups::{RestoredGroups, RestoredOffset, RestoredTopics};
pub use manifests::Manifests;
pub use objects::ArchiveError;
pub use partition_reader::PartitionReader;
pub use point_in_time::PointInTime;
