//! Clustering: formation, registration, liveness and the peer protocol.
//!
//! Lives on: every shard, in [`ClusterShard`]. A standalone node has only the metadata writer
//! (`metadata_writer.rs`). The leader of the metadata group makes the decisions, and each node's
//! metadata shard represents its node.
//!
//! - `formation.rs`: the voters create the metadata group; its first leader assigns the cluster id,
//!   each node stores it (`cluster_id.rs`), and a node of another cluster exits;
//! - `founding.rs`, `vacancies.rs`: what `controller.quorum.voters` means at the first
//!   start, and later;
//! - `predecessor.rs`: a node that has founded a cluster in place of a running one stops;
//! - `registration.rs`, `discovery.rs`: a node registers its identity and addresses, and waits
//!   while its id belongs to another directory (`join_rejection.rs`);
//! - `member_lookup.rs`: a node that was away learns of the reinstall of another;
//! - `voters.rs`: adding and removing metadata voters at run time; `quorum.rs`: their progress;
//! - `redundancy.rs`: the intended numbers of voters and replicas; `health`: problems and warnings;
//! - `upgrade.rs`: a format version is finalized once every node supports it;
//! - `liveness.rs`: heartbeats; a node that is silent for `broker.session.timeout.ms` is fenced,
//!   like one that stops, and unfenced when it returns;
//! - `metadata_writer.rs`, `applied_metadata.rs`: changing the metadata, and its newest image;
//! - `leases.rs`: how a node that does not lead the metadata group changes metadata;
//! - `leaders.rs`, `leader_announcer.rs`, `leader_relay.rs`: leadership announcements;
//! - `leadership_transfers.rs`, `follower_paces.rs`: who should lead a group;
//! - `isr.rs`, `isr_monitor.rs`, `reconnection.rs`: which replicas are in sync;
//!   `leader_silence.rs`: leaders that stopped announcing;
//! - `replica_reads.rs`: the call that reads from another replica;
//! - `reassignment`: a partition changes its Raft group, and with it its replicas;
//! - `balancing`: reassignments that even out the measured load;
//! - `entry_admission.rs`: how followers cope with full disks;
//! - `watchdog.rs`, `disk_progress.rs`: a node whose disk hangs withdraws;
//! - `left_over_groups.rs`: retiring groups without partitions;
//! - `replica_events.rs`, `receiver.rs`: what arrives from the layer below, and from peers;
//! - `raft_transport.rs`: Raft messages between shards;
//! - `messages.rs`, `methods.rs`: the numbers of the peer protocol;
//! - `peers`: typed calls and messages, also for the layers above.
#![forbid(unsafe_code)]

mod applied_metadata;
mod balancing;
pub mod capacity;
mod cluster_id;
mod discovery;
mod disk_progress;
mod entry_admission;
mod exclusion;
mod follower_paces;
mod formation;
mod founding;
mod given_up;
#[cfg(test)]
mod golden_tests;
mod health;
mod isr;
mod isr_monitor;
mod join_rejection;
mod leader_announcer;
mod leader_relay;
mod leader_silence;
mod leaders;
mod leadership_transfers;
mod leases;
mod left_over_groups;
mod liveness;
mod member_lookup;
pub mod messages;
mod metadata_writer;
mod methods;
mod peers;
pub mod predecessor;
mod producer_ids;
mod quorum;
mod raft_transport;
mod reassignment;
mod receiver;
mod recent_metadata;
mod reconnection;
mod redundancy;
mod registration;
mod replica_events;
mod replica_reads;
mod shard;
mod start;
mod startup;
mod upgrade;
mod vacancies;
mod voters;
mod watchdog;

pub use applied_metadata::AppliedMetadata;
pub use balancing::{Balancer, BalancerReport, MoveReport, operator_holds};
pub use controller::health::WAITING_GROUPS;
pub use controller::{
    LeaderMoveError, MaintenanceError, MaintenanceStatus, MetadataVoters, check_spares_maintenance,
    disable_maintenance, enable_maintenance, move_leader,
};
pub use controller::{Trigger, UnregisterError, UpgradeError, VoterChange, VoterChangeError};
pub use controller::{lost_quorum, regaining_partitions, unclean};
pub use discovery::metadata_voters;
pub use formation::ClusterFormation;
pub use given_up::{Directories, GivenUp};
pub use health::{Health, RestartCheck};
pub use leader_relay::LeaderRelay;
pub use leaders::GroupLeaders;
pub use leadership_transfers::LeadershipTransfers;
pub use leases::Leases;
pub use metadata_writer::{Change, ChangeError, MetadataWriter};
pub use methods::Method;
pub use peers::{Extended, Payload, PeerCall, PeerMessage, Peers, RawBytes};
pub use producer_ids::ProducerIds;
pub use quorum::{QuorumMonitor, QuorumReport, ReplicaReport};
pub use raft_transport::PeerTransport;
pub use reassignment::{
    Choice, CompleteCopies, ReassignmentProgress, ReassignmentRef, RecoveryPlan, SalvageReplicas,
    SealPartitions, SealedAt, SettleTransactions, Settlement, Stored, SurveyReplicas, SurveyStore,
    Surveyed, Surveyor, Survivor, TransactionFate,
};
pub use registration::StartError;
pub use replica_events::ReplicaEvents;
pub use replica_reads::{CHUNK_BYTES, CheckpointedEnds, ReadBatches};
pub use shard::ClusterShard;
pub use startup::Startup;
pub use upgrade::FormatUpgrades;
pub use vacancies::Vacancies;
pub use voters::Voters;
