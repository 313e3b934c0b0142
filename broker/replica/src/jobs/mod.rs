//! The handles through which background jobs reach a partition's log, which is private.
//!
//! A handle stands for one replica in one condition. Each operation checks before and after it waits
//! that the shard still owns that replica, and that the condition has lasted. Otherwise it fails with
//! `LogError::Deleted` or `LogError::Offline`, so a job cannot act on a stale result.

pub(crate) mod locked_log;
pub(crate) mod offline_log;
pub(crate) mod online_log;
pub(crate) mod steps;
