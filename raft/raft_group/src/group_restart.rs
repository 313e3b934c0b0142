//! Restarts the log of a group whose majority is lost, while its replicas run.
//!
//! This is no Raft operation. The caller must have made sure that the old voters never reach the
//! remaining replicas again. Those then get a snapshot, like any replica that lags.

use bytes::Bytes;

use crate::replay::RECOVERY_TERMS;
use crate::{
    EntryKind, FrameLog, GroupError, LogStart, Membership, RaftGroupId, RaftIndex, RaftShard,
    ReplicaId, Term,
};

impl<W: FrameLog> RaftShard<W> {
    /// The `Control` entries after `index`, committed or not, which a restart would discard.
    pub fn control_entries_after(
        &self,
        raft_group: RaftGroupId,
        index: RaftIndex,
    ) -> Vec<(RaftIndex, Bytes)> {
        let state = self.state.borrow();
        let Some(group) = state.group(raft_group) else { return Vec::new() };
        let log = &group.raft.raft_log.store;
        // Entries of other kinds may be applied and released without the caller's knowledge.
        let kinds = (index.0 + 1..).map_while(|at| Some((at, log.entry(at)?.kind)));
        let control = kinds.filter(|(_, kind)| *kind == EntryKind::Control);
        control
            .map_while(|(at, _)| Some((RaftIndex(at), log.whole_entry(at)?.payload.clone())))
            .collect()
    }

    /// Makes this replica the leader and only voter of an empty log that starts after `index`. The
    /// broker's data for the group must be durable up to that index, and no replica's log may
    /// reach it.
    pub fn restart_group(
        &self,
        raft_group: RaftGroupId,
        index: RaftIndex,
        learners: Vec<ReplicaId>,
    ) -> Result<(), GroupError> {
        self.change(|state, wal| {
            let (group, out, _) =
                state.group_mut(raft_group).ok_or(GroupError::UnknownGroup(raft_group))?;
            let last = group.raft.raft_log.last_index();
            assert!(last < index.0, "group {raft_group} ends at {last} and restarts at {index}");
            let term = Term(group.raft.term + RECOVERY_TERMS);
            group.raft.become_follower(term.0, raft::INVALID_ID);
            group.pump(wal, out, None)?;
            let membership = Membership { learners, ..Membership::of_voters([group.replica]) };
            group.install_snapshot(LogStart { index, term, membership }, wal, out)?;
            Ok(group.campaign_if_sole_voter(wal, out)?)
        })
    }
}
