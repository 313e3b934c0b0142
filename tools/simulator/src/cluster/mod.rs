//! Three to seven nodes, or a [`standalone`] one, under seeded faults, with clients that follow
//! leader changes. After healing, leaders must be elected promptly and every acknowledged record
//! must be read exactly once.
//!
//! Safety: the checker validates the history, and Raft's invariants are checked at every step
//! ([`raft_rules`]). Liveness is checked after healing ([`liveness`]). [`plan`] derives a run from
//! its seed, and [`features`] adds to that.

mod access;
mod balancing;
mod bulk;
mod churn;
mod classes;
mod client;
mod committer;
mod complete;
mod configs;
mod consume;
mod coordinated;
mod copies;
mod corrupt_batches;
mod destroyed_drive;
mod drive_losses;
mod drives;
mod elect;
mod erasure;
mod extent_faults;
mod faults;
mod features;
mod fetched;
mod full_disks;
mod isolation;
mod isr;
mod lagging;
mod last_copy;
mod lasting;
mod ledger;
mod link;
mod liveness;
mod lost_indexes;
mod lost_marker;
#[cfg(test)]
mod lost_records;
mod lost_replicas;
mod lost_runs;
#[cfg(test)]
mod lost_transactions;
mod member;
mod modern;
mod operations;
mod partition_view;
pub mod plan;
mod planned_work;
mod polling;
mod processor;
mod produce;
mod progress;
mod properties;
mod raft_rules;
mod reassign;
mod recovery;
mod registry;
mod replicas;
mod retention;
mod returning;
mod rot;
mod routing;
mod run;
mod sender;
mod session_consumer;
mod share;
mod sick_disks;
mod single_records;
pub mod standalone;
mod state;
mod stored;
mod stubs;
pub mod tiered;
mod tombstones;
mod topic_copy;
mod topic_kind;
mod topics;
mod transactional;
mod transactions;
mod unregistered;
mod voters;
mod wal_rollback;
mod wal_tail;
mod watermarks;
mod workloads;

use crate::shared::TopicPartition;
pub use features::{Feature, Features, choice};
pub use run::{run, run_standalone, run_with};
use state::Cluster;
