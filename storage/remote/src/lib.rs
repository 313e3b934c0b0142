//! The object store behind tiered storage: S3, Google Cloud Storage, Azure Blob Storage or a
//! directory, through the `object_store` crate on side threads. Also reads a cluster's objects
//! for a restore.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "runs on side threads, never on a shard")]

mod archive;
mod backend;
mod partition_reader;
mod side_store;

pub use archive::{Archive, ArchiveError, ArchivedPartition};
pub use backend::{OpenError, StoreOptions};
pub use partition_reader::PartitionReader;
pub use side_store::SideStore;
