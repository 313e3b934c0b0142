//! The replication progress of a group's members, as its leader sees it.

use raft::ProgressState;

use crate::group::Group;
use crate::{RaftGroupId, RaftIndex, ReplicaId, Term};

/// A member responds if it has done so within this many ticks, three heartbeats.
const SILENT_TICKS_MAX: u64 = 6;

/// How the leader replicates to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    /// One message at a time, until the last matching index is found.
    Probe,
    /// Pipelined, as fast as the member acknowledges.
    Replicate,
    /// Paused: the member needs truncated entries and was offered a snapshot.
    Snapshot,
}

/// The progress of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberProgress {
    pub replica: ReplicaId,
    /// All entries up to this index are durable on the member.
    pub matched: RaftIndex,
    /// False for learners.
    pub voter: bool,
    /// The value of [`GroupProgress::ticks`] at the member's last response; `None` if it has not
    /// responded in this term, and for the leader.
    pub responded_at: Option<u64>,
    pub replication: Replication,
}

/// The progress of a group that this shard leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupProgress {
    pub raft_group: RaftGroupId,
    pub term: Term,
    /// The leader's clock: ticks since its election.
    pub ticks: u64,
    pub committed: RaftIndex,
    pub last_index: RaftIndex,
    /// Sorted by id; includes the leader.
    pub members: Vec<MemberProgress>,
}

impl GroupProgress {
    /// Whether `replica` is another member, and has responded recently.
    pub fn responds(&self, replica: ReplicaId) -> bool {
        let member = self.members.iter().find(|member| member.replica == replica);
        let responded_at = member.and_then(|member| member.responded_at);
        responded_at.is_some_and(|tick| self.ticks <= tick + SILENT_TICKS_MAX)
    }

    pub(crate) fn of(group: &Group) -> Option<GroupProgress> {
        if !group.is_leader() {
            return None;
        }
        let membership = group.membership();
        let member = |(id, at): (&u64, &raft::Progress)| {
            let replica = ReplicaId(*id);
            MemberProgress {
                replica,
                matched: RaftIndex(at.matched),
                voter: membership.has_voter(replica),
                responded_at: group.responded_at(replica),
                replication: match at.state {
                    ProgressState::Probe => Replication::Probe,
                    ProgressState::Replicate => Replication::Replicate,
                    ProgressState::Snapshot => Replication::Snapshot,
                },
            }
        };
        let mut members: Vec<_> = group.raft.prs().iter().map(member).collect();
        members.sort_by_key(|member| member.replica);
        let log = &group.raft.raft_log;
        Some(GroupProgress {
            raft_group: group.id,
            term: group.term(),
            ticks: group.responses.ticks,
            committed: RaftIndex(log.committed),
            last_index: RaftIndex(log.last_index()),
            members,
        })
    }
}
