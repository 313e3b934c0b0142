//! In-flight appends, and the responses and state changes that depend on them.
//!
//! State changes in memory immediately, and any response that could expose such a change is
//! deferred until the records are committed. If an append fails, the state machine rolls back its
//! changes from the undo log, newest first, and fails the deferred requests.

use std::collections::VecDeque;

use crate::{Append, AppendKind, Effects, Record, RequestToken, Ticket};

/// One append that is not committed yet, with completion `C`, undo entries `U` and responses `R`.
#[derive(Debug)]
pub struct PendingAppend<C, U, R> {
    pub ticket: Ticket,
    /// The action to run when the append commits or fails.
    pub completion: C,
    /// The in-memory changes to roll back if the append fails, oldest first.
    pub undo: Vec<U>,
    /// Responses that could expose uncommitted state, deferred until this append commits.
    pub deferred: Vec<(RequestToken, R)>,
    /// The deferred request that issued the append. The others only wait for it.
    pub issuer: Option<RequestToken>,
}

/// Pending appends in ticket order. The runtime bounds them by limiting in-flight requests.
#[derive(Debug)]
pub struct Appends<C, U, R> {
    issued: u64,
    pending: VecDeque<PendingAppend<C, U, R>>,
}

impl<C, U, R> Default for Appends<C, U, R> {
    fn default() -> Self {
        Appends { issued: 0, pending: VecDeque::new() }
    }
}

impl<C, U, R> Appends<C, U, R> {
    /// The number of pending appends.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Issues an append of `records`, which are written atomically.
    pub fn push<Call>(
        &mut self,
        records: Vec<Record>,
        completion: C,
        undo: Vec<U>,
        effects: &mut Effects<R, Call>,
    ) -> Ticket {
        self.push_as(AppendKind::Plain, records, completion, undo, effects)
    }

    /// Issues an append of any kind.
    pub fn push_as<Call>(
        &mut self,
        kind: AppendKind,
        records: Vec<Record>,
        completion: C,
        undo: Vec<U>,
        effects: &mut Effects<R, Call>,
    ) -> Ticket {
        self.issued += 1;
        let ticket = Ticket(self.issued);
        let (deferred, issuer) = (Vec::new(), None);
        self.pending.push_back(PendingAppend { ticket, completion, undo, deferred, issuer });
        effects.appends.push(Append { ticket, records, kind });
        ticket
    }

    /// Responds now if no append is pending, otherwise once all pending appends are committed.
    pub fn respond<Call>(
        &mut self,
        token: RequestToken,
        response: R,
        effects: &mut Effects<R, Call>,
    ) {
        let Some(append) = self.pending.back_mut() else {
            return effects.respond(token, response);
        };

        // The effects are those of the current event.
        if effects.appends.last().is_some_and(|issued| issued.ticket == append.ticket) {
            append.issuer.get_or_insert(token);
        }
        append.deferred.push((token, response));
    }

    /// Drops the deferred responses whose requests are no longer awaited.
    pub fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool) {
        for append in &mut self.pending {
            append.deferred.retain(|(token, _)| is_waited_for(*token));
        }
    }

    /// Removes the oldest append if its ticket is at most `ticket`.
    pub fn pop_committed(&mut self, ticket: Ticket) -> Option<PendingAppend<C, U, R>> {
        self.pending.pop_front_if(|append| append.ticket <= ticket)
    }

    /// Removes the newest append if its ticket is at least `ticket`.
    pub fn pop_failed(&mut self, ticket: Ticket) -> Option<PendingAppend<C, U, R>> {
        self.pending.pop_back_if(|append| append.ticket >= ticket)
    }
}
