//! One partition, and the table of those that a shard owns.

pub(crate) mod extents;
pub(crate) mod fetch_signal;
pub(crate) mod files;
pub(crate) mod load;
pub(crate) mod lock_times;
pub(crate) mod log_summary;
pub(crate) mod partition;
pub(crate) mod passes;
pub(crate) mod proof;
pub(crate) mod table;
pub(crate) mod tail_bytes;
pub(crate) mod traffic;
pub(crate) mod waiters;
