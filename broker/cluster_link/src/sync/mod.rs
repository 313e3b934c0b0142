//! Syncs everything but records: new topics, partition counts, configs, group offsets and access
//! rules.
//!
//! One node does this for all links, on its metadata shard. It keeps nothing that its successor
//! needs.

mod access;
mod access_plan;
mod barred_roles;
mod configs;
mod group_offsets;
mod new_topics;
mod offset_writer;
mod syncer;
mod topic_changes;

pub(crate) use access::sync_access;
pub(crate) use access_plan::{AccessRules, Takeover};
pub(crate) use configs::{ConfigRules, changes as config_changes, is_synced};
pub(crate) use new_topics::{NewTopics, SkipCause, Skipped, discover, wanted_names};
pub(crate) use offset_writer::{CommitCall, OffsetWriter};
pub(crate) use syncer::{Syncer, call_syncer, syncing_node};
pub(crate) use topic_changes::{commit, fail_mirrors};
