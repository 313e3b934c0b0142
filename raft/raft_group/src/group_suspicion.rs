//! Fast failover: when the connection to the leader breaks, followers campaign soon instead of
//! waiting for an election timeout.
//!
//! A dying process closes its connections, so its peers notice within a millisecond. If the leader
//! is alive and only this replica lost it, nothing changes: the others still hear from it and
//! ignore the pre-vote, and its next heartbeat restores this replica. Voters campaign in sequence,
//! so split votes are rare.

use local_store::wal::WalError;

use crate::apply::Outbox;
use crate::group::Group;
use crate::{FrameLog, ReplicaId};

/// Ticks between two voters' campaigns: long enough for an election to complete.
const TICKS_APART: usize = 2;

impl Group {
    /// Handles a broken connection to `replica`. If it is the leader, this replica forgets it.
    pub(crate) fn suspect<W: FrameLog>(
        &mut self,
        replica: ReplicaId,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if self.is_leader() || self.leader() != Some(replica) {
            return Ok(());
        }
        let turn = self.campaign_rank(replica);
        self.raft.become_follower(self.raft.term, raft::INVALID_ID);
        self.pump(wal, out, None)?;
        if let Some(turn) = turn {
            let timeout = self.raft.randomized_election_timeout();
            self.raft.election_elapsed = timeout.saturating_sub(1 + turn * TICKS_APART);
        }
        Ok(())
    }

    /// A learner never campaigns, so `raft` would let it follow a long-deposed leader.
    pub(crate) fn forget_silent_leader(&mut self) {
        let is_silent = self.raft.election_elapsed >= 2 * self.raft.election_timeout();
        if is_silent && !self.raft.promotable() && self.leader().is_some() {
            self.raft.become_follower(self.raft.term, raft::INVALID_ID);
        }
    }

    /// How many voters campaign before this one once `leader` is gone. The order rotates by group.
    fn campaign_rank(&self, leader: ReplicaId) -> Option<usize> {
        let voters = self.membership().voters.iter().filter(|voter| **voter != leader);
        let mut voters: Vec<ReplicaId> = voters.copied().collect();
        voters.sort_unstable();
        let at = voters.iter().position(|voter| *voter == self.replica)?;
        let first = (self.id.0 % voters.len() as u64) as usize;
        Some((at + voters.len() - first) % voters.len())
    }
}
