//! [`StateMachine`]: what the runtime needs from a coordinator.

use std::sync::Arc;

use limiter::Requester;

use crate::{
    Clock, ClusterMetadata, Effects, Event, MetadataDelta, Producer, RecordError, ReplayedRecord,
    RequestToken, Ticket,
};

/// The events of the state machine `S`.
pub type EventOf<S> = Event<<S as StateMachine>::Request, <S as StateMachine>::CallResult>;

/// The effects of the state machine `S`.
pub type EffectsOf<S> = Effects<<S as StateMachine>::Response, <S as StateMachine>::Call>;

/// The state of one partition of an internal topic, for one leader epoch.
///
/// Life cycle: [`replay`](Self::replay) and [`end_marker`](Self::end_marker) in log order, then
/// [`finish_load`](Self::finish_load), then [`on_metadata`](Self::on_metadata) once before the
/// first request, then events and metadata changes in any order, and last
/// [`unload`](Self::unload).
///
/// Contract with the runtime:
/// - [`Effects::appends`] are written in order. `Appended(ticket)` reports that all appends up to
///   the ticket are committed; `AppendFailed` reports that the ticket and every later one never
///   will be. An append that is too large is reported before the next event is submitted.
/// - [`Effects::responses`] are sent immediately. A response that depends on uncommitted records is
///   deferred inside the state machine (see [`crate::Appends`]) and released by `Appended`.
/// - [`Effects::calls`] start immediately and run concurrently. Each ends with one
///   `CallCompleted`, unless the state machine is unloaded first.
/// - [`next_deadline`](Self::next_deadline) is the only timer. When it passes, `Tick` follows.
pub trait StateMachine: Sized + 'static {
    type Request: Send + 'static;
    type Response: Send + 'static;
    /// An outbound call, such as writing transaction markers.
    type Call: 'static;
    /// The outcome of a call. It carries whatever identifies the call.
    type CallResult: 'static;

    /// How the runtime admits and times a request.
    fn policy(request: &Self::Request) -> RequestPolicy;

    /// Applies one record of the log. Returns `Ok(false)` for an unknown record type.
    ///
    /// # Errors
    /// The record cannot be decoded. The state is unchanged.
    fn replay(&mut self, record: ReplayedRecord<'_>) -> Result<bool, RecordError>;

    /// Applies a transaction marker of the log, which ends the producer's replayed records.
    fn end_marker(&mut self, _producer: Producer, _is_commit: bool) {}

    /// Ends the replay, and starts timers and interrupted work.
    fn finish_load(&mut self, clock: Clock) -> EffectsOf<Self>;

    /// Publishes new cluster metadata, which the state machine may keep until the next call.
    fn on_metadata(
        &mut self,
        metadata: &Arc<dyn ClusterMetadata>,
        delta: &MetadataDelta,
        clock: Clock,
    ) -> EffectsOf<Self>;

    /// Handles one event.
    fn handle(&mut self, event: EventOf<Self>, clock: Clock) -> EffectsOf<Self>;

    /// Reports the log offset of the first record of the append `first`, just before its
    /// `Appended`. The records of the appends up to that event's ticket follow without a gap.
    fn appended_at(&mut self, _first: Ticket, _base_offset: i64) {}

    /// The monotonic time at which the next `Tick` is due.
    fn next_deadline(&self) -> Option<i64>;

    /// Drops the deferred responses whose requests are no longer awaited.
    fn retain_responses(&mut self, is_waited_for: impl Fn(RequestToken) -> bool);

    /// Names the sender of the request that the next event carries, who holds the state that the
    /// request creates.
    fn set_requester(&mut self, _requester: Requester) {}

    /// Ends the state machine when partition leadership moves. Only the responses are performed;
    /// the runtime fails the requests that remain with NOT_COORDINATOR.
    fn unload(self) -> EffectsOf<Self>;
}

/// How the runtime admits and times one request.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestPolicy {
    /// The request may append records, so it is rejected while the write queue is full.
    pub may_append: bool,
    /// The runtime fails the request after the commit timeout. Otherwise the state machine must
    /// bound the wait.
    pub has_commit_timeout: bool,
    /// The response must not be stale, so a quorum confirms the partition's leadership first.
    pub confirms_leadership: bool,
}
