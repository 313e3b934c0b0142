//! Keeps the Raft groups and partitions of a shard in line with the metadata.

pub(crate) mod adopter;
pub(crate) mod groups;
pub(crate) mod handover;
pub(crate) mod installer;
pub(crate) mod log_opener;
pub(crate) mod obsolete_files;
pub(crate) mod reassigned_replicas;
pub(crate) mod unreplayed;
