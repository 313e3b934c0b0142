//! Drives the Raft groups of one shard on that shard's WAL.
//!
//! The broker appends to a group's open [`Window`]. The commit loop ([`RaftShard::run`]) turns
//! windows into log entries, persists the entries of all groups with one durable write, and
//! delivers committed entries to [`Apply`] in order. Payloads are opaque here and are copied once,
//! into the frame that the WAL writes.
//!
//! Runs on every shard. Shards share nothing; only [`RecoveredGroup`] moves between them. The crate
//! knows neither topics nor sockets: messages to other replicas go through [`Transport`].
//!
//! `docs/internals/raft.md` describes the components, their rules, and what replication requires.

mod apply;
mod awaited_followers;
mod byte_reader;
mod commit_loop;
mod commit_notices;
mod conf_change;
mod dropped_tail;
mod election_clock;
mod election_order;
mod error;
mod flush_policy;
mod frame_kind;
mod frame_log;
mod group;
mod group_checks;
mod group_confirmation;
mod group_election;
mod group_log;
mod group_memory;
mod group_probes;
mod group_proposals;
mod group_pump;
mod group_replica_acks;
mod group_responses;
mod group_restart;
mod group_retention;
mod group_snapshot;
mod group_state;
mod group_step;
mod ids;
mod leader_epoch;
mod lost_entries;
mod memory_wal;
#[cfg(simulation)]
pub mod observer;
mod options;
mod progress;
mod raft_logger;
mod references;
mod replay;
mod replica_lag;
mod shard;
mod shard_report;
mod shard_retention;
mod shard_state;
mod staging;
mod unwritten;
mod window;
mod wire;

pub use apply::{
    Accepted, Apply, CommitNeed, Committed, Leadership, LeadershipChange, MembershipChange,
    NoPeers, Replicated, SnapshotOffer, Transport,
};
pub use awaited_followers::AwaitedFollowers;
pub use conf_change::{ConfChange, MemberChange};
pub use dropped_tail::{HeldEntry, Holding};
pub use error::{GroupError, ProposeError, RecoveryError, StateError, StepError, WindowFull};
pub use flush_policy::FlushPolicy;
pub use frame_kind::{EntryKind, FrameKind};
pub use frame_log::FrameLog;
pub use group_checks::{CONTRADICTS_COMMITTED, TERMS_AHEAD_MAX};
pub use group_log::kind_of;
pub use group_state::{
    EntryId, GroupCheckpoint, HardState, LogStart, MEMBERS_MAX, MEMBERS_READ_MAX, Membership,
    Origin,
};
pub use ids::{RaftGroupId, RaftIndex, ReplicaId, Term};
pub use leader_epoch::EpochBase;
pub use memory_wal::{MemoryFrame, MemoryWal};
pub use options::{
    ENTRY_BYTES_MAX, MESSAGE_BYTES_MAX, MESSAGES_IN_FLIGHT_MAX, PEER_LOG_BYTES_MAX,
    QUEUED_BYTES_MAX, RaftOptions, WINDOW_BYTES_MAX,
};
pub use progress::{GroupProgress, MemberProgress, Replication};
/// A message from the consensus core to another replica.
pub use raft::eraftpb::Message;
pub use references::{StoredPayload, inline_payloads, is_append, split_append};
pub use replay::{NewestGroups, RecoveredGroup, StreamReplay, newest_of};
pub use replica_lag::{FollowerLag, GroupLag};
pub use shard::RaftShard;
pub use shard_report::{GroupStatus, ShardCheckpoint, ShardStats};
pub use window::{Durability, Window, WindowTicket};
pub use wire::{
    BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, BATCH_MESSAGES_MAX, MessageBatch, WireError,
    decode_messages, is_progress,
};
