//! Confirms that this replica is still the leader. A partitioned leader may not learn of its
//! successor for up to two election timeouts and could serve stale state, so it first checks with a
//! majority. This is Raft's ReadIndex (thesis, section 6.4): one round of heartbeats and no write.
//!
//! One round is in flight at a time. A request that arrives during a round waits for the next one,
//! because the responses to the current round may predate the request.

use local_store::wal::WalError;
use raft::eraftpb::{Entry, Message, MessageType};

use crate::apply::{Event, Outbox};
use crate::group::Group;
use crate::{FrameLog, Term};

/// The numbers of the latest requested, started and confirmed rounds.
#[derive(Default)]
pub(crate) struct Confirmation {
    requested: u64,
    started: u64,
    confirmed: u64,
}

impl Confirmation {
    /// Abandons pending rounds when leadership is lost.
    pub fn clear(&mut self) {
        self.started = self.requested;
        self.confirmed = self.requested;
    }
}

impl Group {
    /// Whether a majority has confirmed `round` in `term`; `None` while the round is pending.
    pub(crate) fn is_confirmed(&self, term: Term, round: u64) -> Option<bool> {
        let leads = self.is_leader() && self.term() == term;
        match leads {
            true => (self.confirmation.confirmed >= round).then_some(true),
            false => Some(false),
        }
    }

    /// Requests a round that starts now or later in this term. Returns `None` unless this replica
    /// is the leader and has committed an entry of its term.
    pub(crate) fn start_confirmation<W: FrameLog>(
        &mut self,
        wal: &W,
        out: &mut Outbox,
    ) -> Result<Option<(Term, u64)>, WalError> {
        if !self.is_leader() || !self.raft.commit_to_current_term() {
            return Ok(None);
        }
        self.confirmation.requested = self.confirmation.started + 1;
        self.pump(wal, out, None)?;
        Ok(Some((self.term(), self.confirmation.requested)))
    }

    /// Records confirmed rounds and starts the next one if it was requested. A sole voter confirms
    /// immediately.
    pub(crate) fn advance_confirmation(&mut self, out: &mut Outbox) {
        self.record_confirmations(out);
        if self.begin_round() {
            self.record_confirmations(out);
        }
    }

    fn record_confirmations(&mut self, out: &mut Outbox) {
        for state in self.raft.read_states.drain(..) {
            let round = state.request_ctx.try_into().map_or(0, u64::from_le_bytes);
            self.confirmation.confirmed = self.confirmation.confirmed.max(round);
            out.events.push(Event::Confirmed);
        }
    }

    /// Starts a round if one is requested and none is in flight. Returns true if it did.
    fn begin_round(&mut self) -> bool {
        let Confirmation { requested, started, confirmed } = self.confirmation;
        let begins = requested > started && started == confirmed && self.is_leader();
        if begins {
            self.confirmation.started = requested;
            let round = requested.to_le_bytes().to_vec().into();
            let mut message = Message { from: self.replica.0, ..Message::default() };
            message.set_msg_type(MessageType::MsgReadIndex);
            message.entries = vec![Entry { data: round, ..Entry::default() }].into();
            // Only proposals can make `step` fail.
            let _ = self.raft.step(message);
        }
        begins
    }
}
