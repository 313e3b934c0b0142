//! A shard's reports on its groups, for checkpoints, metrics and describe requests.

use local_store::wal::WalPosition;

use crate::group::Group;
use crate::{GroupCheckpoint, LeadershipChange, Membership, RaftGroupId, RaftIndex, Term};

/// The Raft part of a shard's checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardCheckpoint {
    /// Owner state of each group; see [`GroupCheckpoint::encode`].
    pub groups: Vec<GroupCheckpoint>,
    /// Replay starts at this position. Earlier frames can be released once the checkpoint is
    /// durable.
    pub release_before: WalPosition,
}

/// The current status of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    pub raft_group: RaftGroupId,
    pub leadership: LeadershipChange,
    /// This replica is transferring leadership, and rejects proposals meanwhile.
    pub is_transferring: bool,
    pub term: Term,
    pub membership: Membership,
    /// The index just before the first entry in memory.
    pub log_start: RaftIndex,
    pub last_index: RaftIndex,
    pub committed: RaftIndex,
    /// The last index that is delivered to the broker or queued for delivery.
    pub delivered: RaftIndex,
    /// Memory of the entries, counted as whole frames.
    pub log_bytes: usize,
    /// On the leader, each member and the index up to which it has entries durably.
    pub matched: Vec<(crate::ReplicaId, RaftIndex)>,
}

/// Totals over a shard's groups, for metrics. Byte counts are memory use: whole frames, except in
/// open windows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardStats {
    pub groups: usize,
    pub log_bytes: usize,
    pub window_bytes: usize,
    /// Bytes sealed but not durable. Bounded by [`crate::RaftOptions::queued_bytes_max`], plus the
    /// contents of open windows when the limit was reached, plus half the limit for entries from
    /// other leaders.
    pub queued_bytes: usize,
    pub queued_frames: usize,
}

impl GroupStatus {
    pub(crate) fn of(group: &Group) -> GroupStatus {
        let log = &group.raft.raft_log;
        let mut matched = Vec::new();
        if group.is_leader() {
            let members = group.raft.prs().iter();
            matched.extend(members.map(|(id, at)| (crate::ReplicaId(*id), RaftIndex(at.matched))));
            matched.sort();
        }
        GroupStatus {
            raft_group: group.id,
            leadership: group.leadership,
            is_transferring: group.raft.lead_transferee.is_some(),
            term: group.term(),
            membership: group.membership().clone(),
            log_start: RaftIndex(log.store.start_index()),
            last_index: RaftIndex(log.last_index()),
            committed: RaftIndex(log.committed),
            delivered: RaftIndex(group.delivered),
            log_bytes: log.store.memory_bytes(),
            matched,
        }
    }
}
