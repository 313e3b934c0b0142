//! The decisions of the controller, which is the leader of the metadata group.
//!
//! There is no I/O and no clock here: the image, the time and the progress of the Raft group are
//! arguments, and the results are metadata records or membership changes. `cluster` gathers the
//! arguments and commits the results. The image may change in between, so whatever returns a
//! [`Change`] runs under the metadata write lock, and validates earlier findings again.
//!
//! - `admission.rs`: a node joins the metadata group as a learner;
//! - `registration.rs`, `unregistration.rs`: a cluster's first records, and those of each node;
//! - `sessions.rs`: heartbeats and fencing;
//! - `voters.rs`: adding and removing metadata voters;
//! - `maintenance.rs`: whether a node can be stopped; `leader_moves.rs`: other leaders for single
//!   partitions;
//! - [`health`]: problems and their next steps; `majority.rs`: how many nodes a group needs;
//! - `upgrade.rs`: finalizing a format version;
//! - `redundancy.rs`: the intended numbers of voters and replicas;
//! - [`unclean`], [`lost_quorum`]: what continues after nodes are lost;
//! - `retirement.rs`: Raft groups without partitions;
//! - [`reassignment`]: when a partition is sealed, unsealed, or adopted by its new group.
#![forbid(unsafe_code)]

mod admission;
mod change;
pub mod health;
mod leader_moves;
pub mod lost_quorum;
mod maintenance;
mod majority;
pub mod reassignment;
mod redundancy;
mod registration;
mod retirement;
mod sessions;
pub mod unclean;
mod unregistration;
mod upgrade;
mod voters;

pub use admission::{Join, JoinStep, Joiners};
pub use change::{Change, ChangeError};
pub use leader_moves::{LeaderMoveError, PinProgress, follow_pins, move_leader};
pub use maintenance::{
    MaintenanceError, MaintenanceStatus, MetadataVoters, NeedsMaintenanceNodes,
    check_spares_maintenance, disable_maintenance, enable_maintenance,
};
pub use majority::{has_majority, needed_in_maintenance};
pub use redundancy::{
    QuorumSize, intent_record, regaining_partitions, restore_replication, voters_to_add,
};
pub use registration::{form_cluster, register};
pub use retirement::{GroupRetirement, retire_groups};
pub use sessions::{Fencing, HEARTBEAT_INTERVAL_MAX, Sessions};
pub use unregistration::{UnregisterError, remove_for_good, unregister};
pub use upgrade::{FormatSupport, Trigger, Upgrade, UpgradeError};
pub use voters::{
    PendingVoterChange, VOTER_CHANGE_MAX, VOTERS_MAX, VoterChange, VoterChangeError, VoterStep,
    reason_to_stay_learner,
};
