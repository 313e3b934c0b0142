//! Applies committed entries to partitions.

pub(crate) mod applier;
pub(crate) mod extent_replay;
pub(crate) mod handover_stages;
pub(crate) mod lost_run;
pub(crate) mod run_replay;
pub(crate) mod salvage;
mod small_commits;
