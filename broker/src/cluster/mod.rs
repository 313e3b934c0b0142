//! What makes several nodes one cluster: formation, registration, liveness, and what nodes tell each other.
//!
//! Lives on: every shard, in [`Cluster`], but only where the file names other nodes; a node that is alone has none of
//! this. The metadata group's leader is the one who decides, each node's [`METADATA_SHARD`] speaks for its node:
//!
//! - `formation.rs`: the voters begin the metadata group; its first leader gives the cluster its id, each node writes it
//!   down, and a node of another cluster ends;
//! - `founding.rs`, `configured_voters.rs`: what `controller.quorum.voters` means at the first start, and later;
//! - `predecessor.rs`: a node that has founded a cluster in place of a running one stops;
//! - `registration.rs`: a node says who and where it is, and is refused if its id belongs to another directory;
//! - `voters.rs`: who votes on metadata, changed while the cluster runs; `quorum.rs`: how far each of them is;
//! - `upgrade.rs`: a format version is finalized once every node supports it;
//! - `liveness.rs`: heartbeats; who is silent for `broker.session.timeout.ms` is fenced, and unfenced when it is back;
//! - `change.rs`: how a node that does not lead the metadata group changes metadata;
//! - `leaders.rs`: who leads which group, told by each leader to all nodes, again and again;
//! - `isr.rs`, `isr_monitor.rs`: which replicas are in sync; `leader_silence.rs`: leaders that stopped announcing;
//! - `catch_up.rs`, `copied.rs`: a replica that is behind the Raft log gets what it lacks, durably, out of band;
//! - `repair.rs`: a damaged segment is written anew; `replica_reads.rs`: batches that one replica asks of another;
//! - `corrupt_source.rs`: a copy continues past records that no replica can supply;
//! - `offline_announcer.rs`, `offline_peers.rs`: announcing offline replicas, and what they need from their peers;
//! - `moves`: a partition changes its group, and with it the nodes that have it;
//! - `peer_disks.rs`, `entry_admission.rs`, `leader_log_start.rs`: how replicas cope with full disks;
//! - `left_over_groups.rs`: groups that carry nothing end;
//! - `link.rs`: Raft's messages between the shards that host the replicas, and the listener for peers;
//! - `messages.rs`: the bytes of all that.
//!
//! [`METADATA_SHARD`]: crate::shard::METADATA_SHARD

mod catch_up;
mod change;
mod cluster_state;
pub(crate) mod configured_voters;
mod copied;
mod corrupt_source;
mod entry_admission;
mod formation;
mod founding;
mod isr;
mod isr_monitor;
mod leader_log_start;
mod leader_silence;
mod leaders;
mod left_over_groups;
mod link;
mod liveness;
mod messages;
mod moves;
mod offline_announcer;
mod offline_peers;
mod peer_disks;
pub(crate) mod predecessor;
mod quorum;
mod registration;
mod repair;
mod replica_reads;
mod unregistration;
pub(crate) mod upgrade;
mod voters;

pub(crate) use catch_up::CopyError;
pub use cluster_state::Cluster;
use cluster_state::{CaughtUp, LentTurn};
pub(crate) use copied::Copied;
pub(crate) use link::PeerTransport;
pub(crate) use offline_peers::{batch_start, fetch_from_peers, stored_elsewhere};
pub(crate) use peer_disks::DiskReport;
pub(crate) use quorum::{QuorumReport, ReplicaReport};
pub(crate) use unregistration::UnregisterRefusal;
pub(crate) use voters::{VoterChange, VoterRefusal};
