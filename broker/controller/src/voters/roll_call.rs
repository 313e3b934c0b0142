//! Finds out which members of the metadata group respond now.
//!
//! Only responses that arrive after the question count: a member that responded a moment earlier
//! may have failed since, and one that has not responded to a new leader yet may be healthy. The
//! leader's heartbeats prompt the responses.

use raft_group::{GroupProgress, MemberProgress, ReplicaId, Term};

/// Raft ticks after which a member counts as silent: ten heartbeats, or the longest election
/// timeout.
const SILENT_TICKS: u64 = 20;

/// The point in a leader's term from which responses count.
pub(super) struct RollCall {
    leader: ReplicaId,
    term: Term,
    began_at: u64,
}

impl RollCall {
    pub(super) fn begin(leader: ReplicaId, progress: &GroupProgress) -> RollCall {
        RollCall { leader, term: progress.term, began_at: progress.ticks }
    }

    /// Whether `progress` is of the same term; ticks of different terms cannot be compared.
    pub(super) fn applies_to(&self, progress: &GroupProgress) -> bool {
        progress.term == self.term
    }

    pub(super) fn has_responded(&self, member: &MemberProgress) -> bool {
        member.replica == self.leader || member.responded_at.is_some_and(|at| at > self.began_at)
    }

    /// Whether the members that have not responded count as silent.
    pub(super) fn is_over(&self, progress: &GroupProgress) -> bool {
        progress.ticks >= self.began_at + SILENT_TICKS
    }
}
