//! In-flight appends, and the responses and state changes that depend on them.
//!
//! A small version of Kafka's `CoordinatorRuntime`: offsets change in memory immediately, and any
//! response that could expose such a change is deferred until the records are committed. If an
//! append fails, its changes are rolled back, newest first, and the deferred requests get an error.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::group::Group;
use crate::{Append, CommittedOffset, Effects, Protocol, Record, RequestToken, Response, Ticket};

/// The action to run when an append commits or fails.
#[derive(Debug)]
pub(crate) enum Completion {
    Nothing,
    /// Send the leader's assignment to the members, unless another rebalance has started.
    Assignment {
        group: Arc<str>,
        assignments: BTreeMap<Arc<str>, Bytes>,
    },
    /// Respond to the JoinGroup of a static member that was replaced without a rebalance.
    StaticMember(Box<StaticMemberStored>),
}

#[derive(Debug)]
pub(crate) struct StaticMemberStored {
    pub(crate) group: Arc<str>,
    pub(crate) instance_id: Arc<str>,
    pub(crate) generation: i32,
    pub(crate) old_member_id: Arc<str>,
    pub(crate) new_member_id: Arc<str>,
    /// The leader before the member id changed.
    pub(crate) old_leader: Option<Arc<str>>,
    pub(crate) old_protocols: Vec<Protocol>,
    pub(crate) old_rebalance_timeout_ms: i32,
    pub(crate) old_session_timeout_ms: i32,
    pub(crate) supports_skip_assignment: bool,
}

/// Describes how to roll back one in-memory change.
#[derive(Debug)]
pub(crate) enum Undo {
    Offset { group: Arc<str>, topic: Arc<str>, partition: i32, previous: Option<CommittedOffset> },
    GroupRemoved(Box<Group>),
}

#[derive(Debug)]
pub(crate) struct PendingAppend {
    pub(crate) ticket: Ticket,
    pub(crate) completion: Completion,
    pub(crate) undo: Vec<Undo>,
    /// Responses that could expose uncommitted state, deferred until this append commits.
    pub(crate) deferred: Vec<(RequestToken, Response)>,
}

/// Pending appends in ticket order. The runtime bounds them by limiting in-flight requests.
#[derive(Debug, Default)]
pub(crate) struct Appends {
    issued: u64,
    pending: VecDeque<PendingAppend>,
}

impl Appends {
    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn push(
        &mut self,
        records: Vec<Record>,
        completion: Completion,
        undo: Vec<Undo>,
        effects: &mut Effects,
    ) -> Ticket {
        self.issued += 1;
        let ticket = Ticket(self.issued);
        self.pending.push_back(PendingAppend { ticket, completion, undo, deferred: Vec::new() });
        effects.appends.push(Append { ticket, records });
        ticket
    }

    /// Responds now if no append is pending, otherwise once all pending appends are committed.
    pub(crate) fn respond(
        &mut self,
        token: RequestToken,
        response: Response,
        effects: &mut Effects,
    ) {
        match self.pending.back_mut() {
            Some(append) => append.deferred.push((token, response)),
            None => effects.respond(token, response),
        }
    }

    pub(crate) fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        for append in &mut self.pending {
            append.deferred.retain(|(token, _)| is_waited_for(*token));
        }
    }

    /// Removes the oldest append if its ticket is at most `ticket`.
    pub(crate) fn pop_committed(&mut self, ticket: Ticket) -> Option<PendingAppend> {
        self.pending.pop_front_if(|append| append.ticket <= ticket)
    }

    /// Removes the newest append if its ticket is at least `ticket`.
    pub(crate) fn pop_failed(&mut self, ticket: Ticket) -> Option<PendingAppend> {
        self.pending.pop_back_if(|append| append.ticket >= ticket)
    }
}
