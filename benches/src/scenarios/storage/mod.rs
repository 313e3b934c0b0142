//! Compaction, tiered storage, imports and drives.

pub mod compaction;
pub mod empty_drive;
pub mod import;
pub mod remote_reads;
pub mod remote_segments;
pub mod tiered;
pub mod uploads;
pub mod wal_copies;
