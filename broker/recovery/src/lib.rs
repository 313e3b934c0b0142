//! Recovery of replicas: everything that makes a replica complete other than the Raft log.
//!
//! Lives on: every shard, in [`Recovery`]. It learns of failures as an observer of the data path,
//! and serves the reads that fail there.
//!
//! | module | job |
//! |---|---|
//! | `copy` | copies batches from another replica, for the four modules below |
//! | `catch_up` | a replica that needs entries which the leader's Raft log no longer holds |
//! | `reassignment` | fills the replicas that reassignments add, and responds to their driver |
//! | `repair` | rewrites corrupt or missing segments |
//! | `lost_ranges` | has lost records repaired, and notices when they are back |
//! | `offline` | isolates a replica whose files fail, and rebuilds it |
//! | `drives` | failed drives, refills, and relocations between drives |
//! | `lost_runs` | finds or gives up the runs that keep a Raft group from electing a leader |
//! | `peer_reads` | serves consumers from another replica meanwhile |
//! | `lost_nodes` | expels lost nodes, and continues their partitions from what survives |
//! | `quorum` | rebuilds a metadata quorum that has lost its majority |
#![forbid(unsafe_code)]

mod catch_up;
mod copy;
mod corrupt_records;
mod drives;
mod job;
mod lost_nodes;
mod lost_ranges;
mod lost_runs;
mod offline;
mod parts;
mod peer_reads;
mod quorum;
mod reassignment;
mod repair;

pub use copy::{CopyError, RemoteLogSource, RemoteMark};
pub use drives::{DriveContents, Leftovers, Need};
pub use lost_nodes::{LostNodes, PreparedRecovery, RecoveryOptions};
pub use parts::Recovery;
pub use quorum::QuorumSurveyor;
pub use reassignment::ElectedReplica;
