//! The bytes that the data path stores: Raft entries and the parts of checkpoints.

pub(crate) mod checkpoint;
pub(crate) mod empty_batch;
pub mod entry;
pub(crate) mod extent_ref;
#[cfg(test)]
mod golden_tests;
pub(crate) mod offline_checkpoint;
pub(crate) mod partition_extra;
pub(crate) mod replica_drives;
pub(crate) mod run_ref;
pub(crate) mod stored_metadata;
