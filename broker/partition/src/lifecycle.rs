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
//! A change of the Raft group leads to `Follower` from every state, and nothing else ends `Adding`.
//! The condition of the replica's files is no part of this: a replica in any role can be offline, or
//! be reset.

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

/// An event that the role does not allow.
#[derive(Debug, thiserror::Error)]
#[error("a replica cannot {event} as {from:?}")]
pub(crate) struct IllegalTransition {
    event: &'static str,
    from: Lifecycle,
}

impl Lifecycle {
    pub fn add(self, reassignment: Option<u64>) -> Result<Lifecycle, IllegalTransition> {
        match self {
            Follower => Ok(Adding { reassignment }),
            Adding { .. } | SealedFollower | Leader { .. } | SealedLeader { .. } => {
                Err(IllegalTransition { event: "be added", from: self })
            }
        }
    }

    pub fn lead(self) -> Result<Lifecycle, IllegalTransition> {
        match self {
            Adding { .. } => Err(IllegalTransition { event: "lead", from: self }),
            Follower => Ok(Leader { proposed_log_start: 0 }),
            SealedFollower => Ok(SealedLeader { proposed_log_start: 0 }),
            Leader { .. } | SealedLeader { .. } => Ok(self),
        }
    }

    pub fn follow(self) -> Lifecycle {
        match self {
            Leader { .. } => Follower,
            SealedLeader { .. } => SealedFollower,
            Adding { .. } | Follower | SealedFollower => self,
        }
    }

    pub fn seal(self) -> Result<Lifecycle, IllegalTransition> {
        match self {
            Adding { .. } => Err(IllegalTransition { event: "be sealed", from: self }),
            Follower => Ok(SealedFollower),
            Leader { proposed_log_start } => Ok(SealedLeader { proposed_log_start }),
            SealedFollower | SealedLeader { .. } => Ok(self),
        }
    }

    pub fn unseal(self) -> Result<Lifecycle, IllegalTransition> {
        match self {
            Adding { .. } => Err(IllegalTransition { event: "be unsealed", from: self }),
            SealedFollower => Ok(Follower),
            SealedLeader { proposed_log_start } => Ok(Leader { proposed_log_start }),
            Follower | Leader { .. } => Ok(self),
        }
    }
}
