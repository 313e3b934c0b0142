//! The role of a replica in its partition.
//!
//! ```text
//!           change_group               lead
//! Adding ─────────────────> Follower ────────> Leader
//!                             │  ^   <────────  │  ^
//!                  set_sealed v  │    follow    v  │ set_sealed
//!                      SealedFollower <──────> SealedLeader
//! ```
//!
//! A change of the Raft group leads to `Follower` from every state. The condition of the replica's
//! files is no part of this: a replica in any role can be offline, or be reset.

/// The role of a replica, with the data that exists only in that role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    /// A reassignment is copying the partition to this node, which is not yet a replica.
    Adding {
        /// The id of that reassignment, if the format version lets a checkpoint record it.
        reassignment: Option<u64>,
    },
    Follower,
    /// The partition is about to change its Raft group.
    SealedFollower,
    /// This node leads the group and has published that to every shard, so it serves as leader.
    Leader {
        /// The highest log start offset that this node has proposed since it became leader.
        proposed_log_start: i64,
    },
    /// Serves reads, but accepts no batches, since the partition is about to change its Raft group.
    SealedLeader {
        proposed_log_start: i64,
    },
}

use Lifecycle::{Adding, Follower, Leader, SealedFollower, SealedLeader};

impl Lifecycle {
    pub fn lead(self) -> Lifecycle {
        match self {
            Adding { .. } | Follower => Leader { proposed_log_start: 0 },
            SealedFollower => SealedLeader { proposed_log_start: 0 },
            Leader { .. } | SealedLeader { .. } => self,
        }
    }

    pub fn follow(self) -> Lifecycle {
        match self {
            Leader { .. } => Follower,
            SealedLeader { .. } => SealedFollower,
            Adding { .. } | Follower | SealedFollower => self,
        }
    }

    pub fn seal(self) -> Lifecycle {
        match self {
            Adding { .. } | Follower => SealedFollower,
            Leader { proposed_log_start } => SealedLeader { proposed_log_start },
            SealedFollower | SealedLeader { .. } => self,
        }
    }

    pub fn unseal(self) -> Lifecycle {
        match self {
            SealedFollower => Follower,
            SealedLeader { proposed_log_start } => Leader { proposed_log_start },
            Adding { .. } | Follower | Leader { .. } => self,
        }
    }
}
