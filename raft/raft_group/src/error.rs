//! Error types, one enum per family of operations.

use local_store::wal::{WalError, WalPosition};

use crate::{RaftGroupId, RaftIndex, ReplicaId, Term};

/// A group's stored state cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateError {
    #[error("the state is truncated")]
    Short,
    #[error("{0} trailing bytes after the state")]
    Trailing(usize),
    #[error("unsupported version {found}, expected {expected}")]
    Version { expected: u8, found: u8 },
    #[error("{count} members, at most {count_max} are possible")]
    TooManyMembers { count: usize, count_max: usize },
    #[error("a number is out of range")]
    Number,
}

/// A proposal was rejected. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("Raft group {0} is not on this shard")]
    UnknownGroup(RaftGroupId),
    /// Another replica is the leader, or there is none.
    #[error("this replica does not lead Raft group {raft_group}")]
    NotLeader { raft_group: RaftGroupId, leader: Option<ReplicaId> },
    /// Elected, but the first entry of the term is not applied yet.
    #[error("Raft group {0} has a new leader that is not ready yet")]
    NotReady(RaftGroupId),
    /// Leadership is being transferred.
    #[error("leadership of Raft group {0} is being transferred")]
    Transferring(RaftGroupId),
    /// An earlier membership change is still pending.
    #[error("Raft group {0} is changing its members")]
    ChangePending(RaftGroupId),
    /// The change is invalid for the current membership.
    #[error("invalid membership change for Raft group {0}")]
    BadChange(RaftGroupId),
    /// The change would exceed the maximum group size.
    #[error("Raft group {raft_group} has {count} members, at most {count_max} are possible")]
    TooManyMembers { raft_group: RaftGroupId, count: usize, count_max: usize },
    /// The WAL or an in-sync follower is lagging: wait for [`crate::RaftShard::window_closed`].
    #[error("{queued_bytes} bytes wait to be written, the limit is {queued_bytes_max}")]
    Backlog { queued_bytes: usize, queued_bytes_max: usize },
    /// Larger than an entry can be.
    #[error("an entry of {bytes} bytes is above the limit of {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// The WAL failed and the shard has stopped.
    #[error("the WAL of this shard has failed")]
    Stopped,
}

/// An append does not fit in the open window. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WindowFull {
    /// Fits into a later window: wait for [`crate::RaftShard::window_closed`].
    #[error("{bytes} bytes do not fit into the window, {room} are left")]
    Later { bytes: usize, room: usize },
    /// Fits into no window.
    #[error("{bytes} bytes are above the limit of {bytes_max} for an entry")]
    Never { bytes: usize, bytes_max: usize },
}

/// A message from another replica was rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum StepError {
    #[error("Raft group {0} is not on this shard")]
    UnknownGroup(RaftGroupId),
    /// Addressed to another replica, of a local-only type, or with invalid contents.
    #[error("malformed message for Raft group {raft_group}: {reason}")]
    Malformed { raft_group: RaftGroupId, reason: &'static str },
    /// The sender is not, or is no longer, a member.
    #[error("replica {from} is not a member of Raft group {raft_group}")]
    NotMember { raft_group: RaftGroupId, from: ReplicaId },
    #[error("the WAL of this shard has failed")]
    Stopped,
}

/// A group cannot be added to the shard, changed or checkpointed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum GroupError {
    #[error("Raft group {0} is on this shard already")]
    Exists(RaftGroupId),
    #[error("Raft group {0} is not on this shard")]
    UnknownGroup(RaftGroupId),
    /// No voters, a duplicate replica, replica 0, or too many members.
    #[error("invalid membership for Raft group {0}")]
    BadMembership(RaftGroupId),
    /// A checkpoint was requested beyond the applied index.
    #[error("Raft group {raft_group} is applied up to {applied}, not up to {requested}")]
    NotApplied { raft_group: RaftGroupId, requested: RaftIndex, applied: RaftIndex },
    /// A snapshot cannot be installed while this replica leads or campaigns; it is offered again.
    #[error("this replica is not a follower in Raft group {0}")]
    NotFollower(RaftGroupId),
    #[error("the WAL of this shard has failed")]
    Stopped,
    #[error(transparent)]
    Wal(#[from] WalError),
}

/// Frames that are valid for the WAL but inconsistent for Raft. The node must not start.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum RecoveryError {
    #[error("WAL {position}: unknown kind {kind} of Raft group {raft_group}")]
    UnknownKind { raft_group: RaftGroupId, position: WalPosition, kind: u8 },
    #[error("WAL {position}: state of Raft group {raft_group}: {source}")]
    BadState { raft_group: RaftGroupId, position: WalPosition, source: StateError },
    #[error("WAL {position}: Raft group {raft_group} has entry {found} where {expected} is next")]
    Gap { raft_group: RaftGroupId, position: WalPosition, expected: RaftIndex, found: RaftIndex },
    #[error("WAL {position}: entry of Raft group {raft_group} has term {found} after {previous}")]
    TermWentBack { raft_group: RaftGroupId, position: WalPosition, previous: Term, found: Term },
    #[error("WAL {position}: entry of Raft group {raft_group} has term {found} above {current}")]
    TermAhead { raft_group: RaftGroupId, position: WalPosition, current: Term, found: Term },
    #[error("WAL {position}: Raft group {raft_group} is in no checkpoint and has no origin")]
    Orphan { raft_group: RaftGroupId, position: WalPosition },
}
