//! Group requests, each forwarded to the coordinator that owns the group.
//!
//! Runs on the shard that accepted the connection. Checks that need the metadata image (whether
//! topics and partitions exist, resolving topic ids) happen here; the coordinator makes all
//! decisions about groups.

pub(super) mod convert;
pub mod delete_groups;
pub mod describe_groups;
pub mod find_coordinator;
pub mod heartbeat;
pub mod join_group;
pub mod leave_group;
pub mod list_groups;
pub mod modern;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod sync_group;
pub mod txn_offset_commit;
