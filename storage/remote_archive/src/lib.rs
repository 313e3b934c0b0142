//! Reads what a cluster has left in a bucket, for `millrace restore`. Never writes.
//!
//! Every call blocks its thread, so no shard may use this crate.
//!
//! | file | job |
//! |---|---|
//! | `archive.rs` | the catalogs, and the permission to skip what is lost |
//! | `partition.rs` | what a restore takes from one partition |
//! | `manifests.rs` | finds the newest manifest, and reads earlier ones |
//! | `points.rs` | checks which restore points are complete |
//! | `groups.rs` | chooses group offsets that are no newer than the restored records |
//! | `past.rs` | finds the restore point that `--until` names, or the one before |
//! | `forks.rs` | keeps a restore within the history of its point |
//! | `sources.rs`, `backup.rs` | choose among remote segments and the generations of a backup |
//! | `uploads.rs` | examines a partition's uploads, and rebuilds indexes |
//! | `chain.rs` | chooses the uploads to read, and finds the lost offsets |
//! | `pieces.rs` | reads the chosen blocks |
//! | `partition_reader.rs`, `transactions.rs` | keep lost markers from changing an outcome |
//! | `point_in_time.rs` | ends partitions at a time, with whole transactions |
//! | `in_flight.rs` | decides the transactions that were in flight at a restore point |
#![forbid(unsafe_code)]

mod archive;
mod backup;
mod chain;
mod forks;
mod groups;
mod in_flight;
mod manifests;
mod objects;
mod partition;
mod partition_reader;
mod past;
mod pieces;
mod point_in_time;
mod points;
mod sources;
#[cfg(test)]
mod tests;
mod transactions;
mod uploads;

pub use archive::Archive;
pub use groups::{RestoredGroups, RestoredOffset, RestoredTopics};
pub use manifests::Manifests;
pub use objects::ArchiveError;
pub use partition::ArchivedPartition;
pub use partition_reader::PartitionReader;
pub use point_in_time::{LeftOut, PointInTime};
