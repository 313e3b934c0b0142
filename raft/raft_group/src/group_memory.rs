//! Memory durability: an entry is acknowledged once a majority has staged it in the page cache
//! (`staging.rs`), before any disk has it.
//!
//! ```text
//! leader     stages the entry; marks its appends while such entries are uncommitted
//! follower   stages a marked append and responds immediately, then again once it is durable
//! leader     a majority has staged the entry: [`crate::Apply::majority_staged`]
//! ```
//!
//! Such an entry survives lost connections, leader changes and process crashes, because a restarted
//! replica finds it in its log and votes accordingly. It can be lost only if the operating system
//! of a replica that staged it crashes in the milliseconds before the sync. It may therefore be
//! acknowledged, but it is not committed and must not be read. Only durable writes count towards
//! the commit: `raft` never sees the early responses. A replica that cannot stage counts once the
//! entry is durable on it.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

use crate::apply::{Event, Outbox};
use crate::group::Group;
use crate::window::WindowTicket;

/// Context of an append that requests an early response.
const HOLD: &[u8] = b"hold";
/// Context of an early response.
const HELD: &[u8] = b"held";

#[derive(Default)]
pub(crate) struct HeldInMemory {
    /// Memory-durability entries that are neither staged on a majority nor committed.
    pending: VecDeque<WindowTicket>,
    /// The highest index that each replica has reported as staged in this term.
    held: BTreeMap<u64, u64>,
}

impl HeldInMemory {
    /// Resets the state when leadership is lost.
    pub fn clear(&mut self) {
        self.pending.clear();
        self.held.clear();
    }

    /// A replica has lost entries that it reported as held.
    pub fn forget(&mut self, replica: u64) {
        self.held.remove(&replica);
    }

    pub fn await_majority(&mut self, ticket: WindowTicket) {
        self.pending.push_back(ticket);
    }

    /// Drops pending entries up to the committed `index`; the commit supersedes `majority_staged`.
    /// Returns whether there were any.
    pub fn committed(&mut self, index: u64) -> bool {
        let count = self.pending.partition_point(|ticket| ticket.index.0 <= index);
        self.pending.drain(..count);
        count > 0
    }

    /// Marks appends while any memory-durability entry is pending.
    pub fn mark(&self, messages: &mut [Message]) {
        if self.pending.is_empty() {
            return;
        }
        for message in messages {
            if message.get_msg_type() == MessageType::MsgAppend && !message.entries.is_empty() {
                message.context = Bytes::from_static(HOLD);
            }
        }
    }
}

/// Whether an append requests an early response.
pub(crate) fn is_marked(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && message.context[..] == *HOLD
}

/// Whether a message is an early response.
pub(crate) fn is_held(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse && message.context[..] == *HELD
}

impl Group {
    /// Queues early copies of the responses to a marked append, to be sent before the sync.
    pub(crate) fn respond_early(&self, out: &mut Outbox) {
        for response in &self.raft.msgs {
            if response.get_msg_type() == MessageType::MsgAppendResponse && !response.reject {
                let mut held = response.clone();
                held.context = Bytes::from_static(HELD);
                out.unstaged.push_response(self.id, held);
            }
        }
    }

    /// Handles an early response on the leader.
    pub(crate) fn note_held(&mut self, message: &Message, out: &mut Outbox) {
        if !self.is_leader() || message.term != self.raft.term || message.reject {
            return;
        }

        let held = self.memory.held.entry(message.from).or_default();
        *held = message.index.max(*held);
        self.report_majority_staged(out);
    }

    /// Notifies the broker of the pending entries that a majority has staged.
    pub(crate) fn report_majority_staged(&mut self, out: &mut Outbox) {
        while let Some(first) = self.memory.pending.front() {
            let index = first.index.0;
            let entry = self.raft.raft_log.store.entry(index);
            let is_staged = entry.is_some_and(|entry| Some(entry.position) <= out.last_staged);
            let has = |replica: crate::ReplicaId| {
                let held = self.memory.held.get(&replica.0).copied().unwrap_or_default();
                let matched = self.raft.prs().get(replica.0).map_or(0, |at| at.matched);
                (replica == self.replica && is_staged) || held.max(matched) >= index
            };
            if !self.membership().has_majority(has) {
                break;
            }

            self.responses.awaited.staged = self.responses.sender;
            out.events.push(Event::MajorityStaged(*first));
            self.memory.pending.pop_front();
        }
    }
}
