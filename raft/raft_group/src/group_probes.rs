//! Limits how often a leader repeats a large probe.
//!
//! `raft` repeats an unacknowledged probe, with all its entries, after every heartbeat response.
//! Heartbeats that were queued after a large probe get their responses in one burst, before the
//! probe itself is durable. Repeating it for each would fill the connection for seconds, and delay
//! every other group on it. Dropping a repetition is safe, like any loss of a message, and a later
//! heartbeat causes another.

use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

use crate::ReplicaId;
use crate::group::Group;

/// Smaller probes are always repeated.
const LARGE_BYTES_MIN: usize = 64 << 10;

impl Group {
    /// The member to which this message will make `raft` repeat a probe.
    pub(crate) fn repeats_probe(&self, message: &Message) -> Option<ReplicaId> {
        let is_cause = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
        let progress =
            self.raft.prs().get(message.from).filter(|_| is_cause && self.is_leader())?;
        (progress.state == ProgressState::Probe && progress.paused)
            .then_some(ReplicaId(message.from))
    }

    /// Drops that probe if it is large, and one was repeated within the last election timeout.
    pub(crate) fn limit_repeated_probe(&mut self, to: ReplicaId) {
        let is_large = |probe: &Message| {
            let bytes = probe.entries.iter().map(|entry| entry.data.len());
            probe.to == to.0 && bytes.sum::<usize>() >= LARGE_BYTES_MIN
        };
        let interval = self.raft.election_timeout() as u64;
        if self.raft.msgs.last().is_some_and(is_large) && !self.responses.admit_probe(to, interval)
        {
            self.raft.msgs.pop();
        }
    }
}
