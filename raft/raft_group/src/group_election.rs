//! Applies the decisions of a group's election clock (`election_clock.rs`) to `raft`. No other
//! file touches the election timer of `raft`.

use local_store::wal::WalError;
use raft::eraftpb::{Message, MessageType};

use crate::apply::Outbox;
use crate::group::Group;
use crate::{FrameLog, ReplicaId, Term};

impl Group {
    /// Overrides the random timeout that `raft` chose.
    pub(crate) fn pin_election_timeout(&mut self) {
        let timeout = self.clock.timeout(self.term(), self.membership());
        self.raft.set_randomized_election_timeout(timeout);
    }

    /// Gives `raft` a tick. Heartbeats keep their pace even if the election timeout stands still.
    pub(crate) fn tick_raft(&mut self) {
        if !self.clock.advance(self.leader().is_some()) {
            self.raft.election_elapsed = self.raft.election_elapsed.saturating_sub(1);
        }
        self.raft.tick();
        // A learner never campaigns, so `raft` would let it follow a long-deposed leader.
        let is_silent = self.raft.election_elapsed >= 2 * self.raft.election_timeout();
        if is_silent && !self.raft.promotable() && self.leader().is_some() {
            self.raft.become_follower(self.raft.term, raft::INVALID_ID);
        }
    }

    /// Records a message of the regular traffic between this term's leader and a follower.
    pub(crate) fn note_traffic(&mut self, message: &Message) {
        let is_recorded = match message.get_msg_type() {
            MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse => true,
            MessageType::MsgAppend | MessageType::MsgHeartbeat => self.clock.detects_stalls(),
            _ => false,
        };
        if is_recorded && message.term == self.raft.term {
            let is_member = |peer: ReplicaId| self.raft.prs().get(peer.0).is_some();
            self.clock.note_message(ReplicaId(message.from), Term(message.term), is_member);
        }
    }

    /// Handles a broken connection to `replica`. If it is the leader, this replica forgets it, and
    /// campaigns soon.
    ///
    /// A dying process closes its connections, so its peers notice within a millisecond. If the
    /// leader is alive and only this replica lost it, nothing changes: the others still hear from
    /// it and ignore the pre-vote, and its next heartbeat restores this replica.
    pub(crate) fn suspect<W: FrameLog>(
        &mut self,
        replica: ReplicaId,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<(), WalError> {
        if self.is_leader() || self.leader() != Some(replica) {
            return Ok(());
        }
        let remaining = self.clock.timeout_after_suspicion(replica, self.membership());
        self.raft.become_follower(self.raft.term, raft::INVALID_ID);
        self.pump(wal, out, None)?;
        if let Some(remaining) = remaining {
            let timeout = self.raft.randomized_election_timeout();
            self.raft.election_elapsed = timeout.saturating_sub(remaining);
        }
        Ok(())
    }
}
