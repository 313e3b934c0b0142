//! Early acknowledgements, which wait until their frames are staged in the page cache.
//!
//! The shard stages before each dispatch if the WAL allows that. Otherwise it stages beside its
//! commit loop, one write at a time. If staging fails or is overtaken by the WAL, the early
//! acknowledgements are dropped, and the commit acknowledges their entries.

use std::convert::Infallible;
use std::mem;

use local_store::wal::WalPosition;
use raft::eraftpb::Message;
use runtime::Mutant;

use crate::apply::{Accepted, Event, Outbox};
use crate::shard_state::ShardState;
use crate::{FrameLog, RaftGroupId, RaftShard};

/// The output that depends on one write to the page cache.
#[derive(Default)]
pub(crate) struct Unstaged {
    /// A `memory` entry was appended.
    pub is_due: bool,
    /// The entries of sole voters that are not durable.
    pub accepted: Vec<Accepted>,
    /// The last early response of each group.
    responses: Vec<(RaftGroupId, Message)>,
}

impl Unstaged {
    /// Queues a follower's early response, which covers the group's previous one.
    pub fn push_response(&mut self, raft_group: RaftGroupId, response: Message) {
        self.responses.retain(|(id, _)| *id != raft_group);
        self.responses.push((raft_group, response));
        self.is_due = true;
    }
}

impl Outbox {
    /// The entries of sole voters that are about to be accepted.
    pub fn unaccepted_frames(&self) -> usize {
        self.unstaged.accepted.len() + self.being_staged.accepted.len()
    }

    /// Drops the early acknowledgements of entries that are durable.
    pub fn forget_unaccepted_before(&mut self, durable_end: WalPosition) {
        for output in [&mut self.unstaged, &mut self.being_staged] {
            output.accepted.retain(|accepted| accepted.position >= durable_end);
        }
    }

    /// If staging is due, returns the last frame that it covers.
    fn begin_staging(&mut self) -> Option<WalPosition> {
        let last = self.last_sealed.unwrap_or(WalPosition::START);
        if !self.unstaged.is_due {
            return None;
        }

        self.unstaged.is_due = false;
        mem::swap(&mut self.unstaged, &mut self.being_staged);
        Some(last)
    }
}

impl ShardState {
    /// Releases or drops the output that waited for the frames up to `last`.
    fn end_staging(&mut self, last: WalPosition, is_staged: bool) {
        let mut output = mem::take(&mut self.out.being_staged);
        if is_staged {
            self.out.last_staged = Some(last);
            output.accepted.retain(|accepted| self.group(accepted.ticket.raft_group).is_some());
            self.out.events.extend(output.accepted.drain(..).map(Event::Accepted));
            self.out.messages.append(&mut output.responses);
        }

        output.accepted.clear();
        output.responses.clear();
        self.out.being_staged = output;
    }
}

impl<W: FrameLog> RaftShard<W> {
    /// Stages the frames that early acknowledgements depend on, or has that done beside the shard.
    pub(crate) fn stage(&self) {
        let mut state = self.state.borrow_mut();
        if !state.out.unstaged.is_due {
            return;
        }

        if !self.wal.may_stage_inline() {
            self.staging.notify_one();
        } else if let Some(last) = state.out.begin_staging() {
            let is_staged = Mutant::MemoryNotStaged.is_on() || self.wal.stage();
            state.end_staging(last, is_staged);
        }
    }

    /// Stages frames that the shard must not stage itself.
    pub(crate) async fn run_staging_loop(&self) -> Infallible {
        loop {
            self.staging.notified().await;
            if self.wal.may_stage_inline() {
                // Otherwise a steady load would never return to the faster way.
                self.work.notify_one();
                continue;
            }

            let Some(last) = self.state.borrow_mut().out.begin_staging() else { continue };
            let is_staged = Mutant::MemoryNotStaged.is_on() || self.wal.stage_beside().await;

            let mut state = self.state.borrow_mut();
            state.end_staging(last, is_staged);
            // A follower may have responded before this replica had staged the entry.
            state.report_majority_staged();
            self.work.notify_one();
        }
    }
}
