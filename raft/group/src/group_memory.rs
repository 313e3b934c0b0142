//! Memory durability: an entry is acknowledged once a majority has staged it in the page cache
//! ([`FrameLog::stage`]), before any disk has it.
//!
//! ```text
//! leader     stages the entry; marks its appends while such entries are not committed
//! follower   stages a marked append and responds at once, and again when its disk has it
//! leader     a majority holds the entry: [`crate::Apply::held`]
//! ```
//!
//! Such an entry survives lost connections, new leaders and crashed processes, because a restarted
//! holder finds it in its log and votes accordingly. It can be lost only if a holder's operating
//! system crashes in the milliseconds before the disk has it. So it may be acknowledged, but it is
//! not committed, and nobody may read it. Commit depends on disks alone: `raft` never sees the early
//! responses. A replica that cannot stage counts only once its disk has the entry.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft::eraftpb::{Message, MessageType};

use crate::FrameLog;
use crate::apply::{Event, Outbox};
use crate::group::Group;
use crate::window::WindowTicket;

/// Context of an append that shall be answered from memory.
const HOLD: &[u8] = b"hold";
/// Context of such an answer.
const HELD: &[u8] = b"held";

#[derive(Default)]
pub(crate) struct HeldInMemory {
    /// Entries of memory durability that are neither held by a majority nor committed.
    pending: VecDeque<WindowTicket>,
    /// Up to where each replica has answered in this term.
    held: BTreeMap<u64, u64>,
}

impl HeldInMemory {
    /// This replica leads no more.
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

    /// Everything up to `index` is committed: that says more.
    pub fn committed(&mut self, index: u64) {
        while self.pending.front().is_some_and(|first| first.index.0 <= index) {
            self.pending.pop_front();
        }
    }

    /// Marks appends for as long as somebody waits.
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

/// Whether an append shall be answered from memory.
pub(crate) fn is_marked(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && message.context[..] == *HOLD
}

/// Whether this is an answer from memory.
pub(crate) fn is_held(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppendResponse && message.context[..] == *HELD
}

impl Outbox {
    /// Stages the frames that early acknowledgements depend on, or else drops those. Must be called
    /// before any event or message leaves.
    pub(crate) fn stage(&mut self, wal: &impl FrameLog) {
        if !std::mem::take(&mut self.needs_staging) {
            return;
        }
        if runtime::mutant::is("memory-not-staged") || wal.stage() {
            self.last_staged = self.last_sealed;
        } else {
            self.events.retain(|event| !matches!(event, Event::Accepted(_)));
            self.messages.retain(|(_, message)| !is_held(message));
        }
    }
}

impl Group {
    /// Lets the answers to a marked append go at once, as answers from memory.
    pub(crate) fn answer_from_memory(&self, out: &mut Outbox) {
        for answer in &self.raft.msgs {
            if answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject {
                let mut held = answer.clone();
                held.context = Bytes::from_static(HELD);
                out.messages.push((self.id, held));
                out.needs_staging = true;
            }
        }
    }

    /// Takes an answer from memory.
    pub(crate) fn note_held(&mut self, message: &Message, out: &mut Outbox) {
        if !self.is_leader() || message.term != self.raft.term || message.reject {
            return;
        }
        let held = self.memory.held.entry(message.from).or_default();
        *held = message.index.max(*held);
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
            out.events.push(Event::Held(*first));
            self.memory.pending.pop_front();
        }
    }
}
