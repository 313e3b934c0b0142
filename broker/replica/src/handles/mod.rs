//! The state of a shard that most parts consult.

pub(crate) mod backlog;
pub(crate) mod disk_state;
pub(crate) mod maintenance;
pub(crate) mod membership;
pub(crate) mod raft;
pub(crate) mod space_report;
