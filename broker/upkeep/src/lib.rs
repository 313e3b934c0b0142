//! Keeps a node's logs within their limits and valid: retention, compaction, erasure, scrubbing,
//! disk space and stray directories.
//!
//! The data path does not know this crate. It reads the space that the disk monitor sets for each
//! drive, and publishes the events that the parts here observe. [`Upkeep`] lists the parts.
#![forbid(unsafe_code)]

mod ballast;
mod cleaner_buffer;
mod compaction;
mod compaction_peers;
mod disk_monitor;
mod disk_reports;
mod erasure;
mod free_space;
mod log_start_peers;
mod parts;
mod retention;
mod scrubber;
mod strays;

pub use compaction_peers::CleanedOffset;
pub use disk_monitor::DiskMonitor;
pub use log_start_peers::{PeerLogStart, log_start_of_peers};
pub use parts::Upkeep;
pub use strays::{
    ReassignedDirs, Stray, StrayDirs, UNCOMMITTED_PREFIX, delete_stray, list_strays, partition_of,
};
