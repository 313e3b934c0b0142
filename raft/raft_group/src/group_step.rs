//! The path of a message from another replica: validation, this crate's extensions, then `raft`.

use local_store::wal::WalError;
use raft::eraftpb::{Message, MessageType};
use runtime::Mutant;

use crate::apply::Outbox;
use crate::group::Group;
use crate::group_memory::{is_held, is_marked};
use crate::{FrameLog, ReplicaId, StepError};

impl Group {
    /// Handles a message from another replica.
    pub fn step<W: FrameLog>(
        &mut self,
        message: Message,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<(), StepError>, WalError> {
        self.responses.sender = Some(ReplicaId(message.from));
        let handled = self.handle_message(message, wal, out);
        self.responses.sender = None;
        handled
    }

    fn handle_message<W: FrameLog>(
        &mut self,
        mut message: Message,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Result<(), StepError>, WalError> {
        if let Err(error) = self.check_message(&message) {
            #[cfg(simulation)]
            if let StepError::Malformed { reason, .. } = &error {
                self.show_rejected(reason);
            }
            return Ok(Err(error));
        }

        if message.get_msg_type() == MessageType::MsgRequestVoteResponse
            && Mutant::OldVoteCounts.is_on()
        {
            message.term = message.term.max(self.raft.term);
        }

        if message.get_msg_type() == MessageType::MsgSnapshot {
            return self.handle_offer(message, wal, out);
        }
        if is_held(&message) {
            self.note_held(&message, out);
            return Ok(Ok(()));
        }
        if self.abstains(&message) {
            return Ok(Ok(()));
        }

        self.restore_resent(&message, wal, out)?;
        self.note_traffic(&message);
        self.note_readers(&message, out);
        self.note_unneeded(&message);
        self.withdraw_acknowledgements(&message);
        let withdrawal = self.verify_heartbeat(&mut message);

        // `raft` consumes the message and changes the state that these depend on.
        let marked = is_marked(&message);
        let is_commit_notice = self.is_commit_notice(&message);
        let repeats_probe = self.repeats_probe(&message);

        let is_rejected = self.raft.step(message).is_err();
        if is_rejected {
            let reason = "a proposal for a replica that does not lead";
            return Ok(Err(StepError::Malformed { raft_group: self.id, reason }));
        }

        if let Some(to) = repeats_probe {
            self.limit_repeated_probe(to);
        }
        self.raft.msgs.extend(withdrawal);
        if is_commit_notice {
            self.raft.msgs.retain(|response| response.reject);
        }
        if marked {
            self.respond_early(out);
        }

        self.pump(wal, out, None)?;
        Ok(Ok(()))
    }

    /// Whether a message only advances the commit index. It needs a response only if rejected: the
    /// entries were acknowledged already, and a leader that missed the acknowledgement probes again
    /// after each heartbeat, with an append that does not advance the commit index.
    fn is_commit_notice(&self, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgAppend
            && message.term == self.raft.term
            && message.entries.is_empty()
            && message.commit.min(message.index) > self.raft.raft_log.committed
    }
}
