//! Reads what a cluster has left in a bucket, for `millrace restore`. Never writes.
//!
//! Every call blocks its thread, so no shard may use this crate.
//!
//! | file | job |
//! |---|---|
//! | `archive.rs` | the catalogs, and the permission to skip what is lost |
//! | `uploads.rs` | examines a partition's uploads, and rebuilds indexes |
//! | `chain.rs` | chooses the uploads to read, and finds the lost offsets |
//! | `pieces.rs` | reads the chosen blocks |
//! | `partition_reader.rs`, `transactions.rs` | keep lost markers from changing an outcome |
#![forbid(unsafe_code)]

mod archive;
mod chain;
mod objects;
mod partition_reader;
mod pieces;
#[cfg(test)]
mod tests;
mod transactions;
mod uploads;

pub use archive::{Archive, ArchivedPartition};
pub use objects::ArchiveError;
pub use partition_reader::PartitionReader;
