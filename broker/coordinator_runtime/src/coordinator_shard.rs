//! A coordinator shard: the state machine of one partition of an internal topic, with its pending
//! requests and outbound calls.
//!
//! Owned by the [`CoordinatorRuntime`] of the shard that leads the partition. All state changes are
//! synchronous. `load.rs` builds the state machine and `log_writer.rs` writes its appends.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use context::Sharded;
use coordinator_core::{
    Clock, ClusterMetadata, EffectsOf, Event, EventOf, MetadataDelta, RequestToken, StateMachine,
};
use limiter::Requester;
use metadata::PartitionId;
use runtime::collections::HashMap;
use runtime::sync::{Notify, oneshot};
use runtime::task::Class;
use runtime::time::Instant;

use crate::commit_deadlines::CommitDeadlines;
use crate::coordinator::{CallOf, RequestOf, ResponseOf};
use crate::outbox::Outbox;
use crate::{CallContext, Coordinator, CoordinatorRuntime, RuntimeError, image_metadata};

/// How long a request waits for the coordinator to load before the client must retry. This is
/// nearly always enough.
const LOAD_TIMEOUT: Duration = Duration::from_millis(200);

/// The coordinator of one partition, for one leader epoch.
pub(crate) struct CoordinatorShard<S: Coordinator> {
    pub(crate) partition: PartitionId,
    /// A new leader epoch gets a new coordinator shard, which loads the partition again.
    pub(crate) leader_epoch: i32,
    pub(crate) outbox: RefCell<Outbox>,
    pub(crate) writing: Cell<bool>,
    /// Notified when the state changes or the writer becomes idle.
    pub(crate) changed: Notify,
    state: RefCell<State<S::Machine>>,
    waiting: RefCell<HashMap<RequestToken, oneshot::Sender<ResponseOf<S>>>>,
    /// Notified when a request joins `waiting`.
    submitted: Notify,
    next_token: Cell<u64>,
    /// Deadlines of the requests that have a commit timeout.
    deadlines: RefCell<CommitDeadlines>,
}

enum State<M> {
    /// Reading the partition; topics deleted meanwhile are remembered.
    Loading(Vec<(Arc<str>, [u8; 16])>),
    Ready(M),
    /// The partition is gone from this shard.
    Closed,
}

pub(crate) fn monotonic_ms() -> i64 {
    (Instant::now().as_nanos() / 1_000_000) as i64
}

/// The current time, as the coordinator takes it.
fn clock(shard: &context::ShardContext) -> Clock {
    let (wall_ms, expiry_ms) = (runtime::time::wall_clock_ms(), shard.node.clock.expiry_ms());
    Clock { monotonic_ms: monotonic_ms(), wall_ms, expiry_ms }
}

/// The pending response to a submitted request.
pub(crate) struct PendingResponse<S: Coordinator> {
    coordinator_shard: Rc<CoordinatorShard<S>>,
    receiver: oneshot::Receiver<ResponseOf<S>>,
}

impl<S: Coordinator> PendingResponse<S> {
    /// Waits for the response, which may take as long as a rebalance.
    pub(crate) async fn response(self) -> Result<ResponseOf<S>, RuntimeError> {
        self.receiver.await.map_err(|_| match self.coordinator_shard.is_closed() {
            true => RuntimeError::NotCoordinator,
            false => RuntimeError::NotAvailable,
        })
    }
}

impl<S: Coordinator> CoordinatorShard<S> {
    pub(crate) fn new(partition: PartitionId, leader_epoch: i32) -> Rc<Self> {
        Rc::new(CoordinatorShard {
            partition,
            leader_epoch,
            outbox: RefCell::default(),
            writing: Cell::new(false),
            changed: Notify::new(),
            state: RefCell::new(State::Loading(Vec::new())),
            waiting: RefCell::default(),
            submitted: Notify::new(),
            next_token: Cell::new(0),
            deadlines: RefCell::default(),
        })
    }

    /// Submits a request to the coordinator, after a short wait if it is still loading.
    pub(crate) async fn submit(
        self: Rc<Self>,
        runtime: &Rc<CoordinatorRuntime<S>>,
        requester: Requester,
        request: RequestOf<S>,
    ) -> Result<PendingResponse<S>, RuntimeError> {
        let policy = S::Machine::policy(&request);
        if policy.confirms_leadership && !runtime.lookups.still_leads(self.partition).await {
            return Err(RuntimeError::NotCoordinator);
        }
        if matches!(&*self.state.borrow(), State::Loading(_)) {
            let _ = runtime::time::timeout(LOAD_TIMEOUT, self.changed.notified()).await;
        }
        match &*self.state.borrow() {
            State::Loading(_) => return Err(RuntimeError::LoadInProgress),
            State::Closed => return Err(RuntimeError::NotCoordinator),
            State::Ready(_) => {}
        }
        if policy.may_append && self.outbox.borrow().is_full() {
            return Err(RuntimeError::NotAvailable);
        }
        self.modify(|machine| machine.set_requester(requester));
        let token = RequestToken(self.next_token.replace(self.next_token.get() + 1));
        let (tx, receiver) = oneshot::channel();
        self.waiting.borrow_mut().insert(token, tx);
        self.submitted.notify_waiters();
        (runtime.handle_request)(&self, runtime, Event::Request(token, request));
        if policy.has_commit_timeout {
            self.start_commit_timeout(runtime, token);
        }
        Ok(PendingResponse { coordinator_shard: self, receiver })
    }

    /// Resolves once any request waits for its response.
    pub(crate) async fn awaited(&self) {
        while self.waiting.borrow().is_empty() {
            self.submitted.notified().await;
        }
    }

    /// On expiry the client gets a retriable error, and the request's records may still be
    /// committed later.
    fn start_commit_timeout(&self, runtime: &CoordinatorRuntime<S>, token: RequestToken) {
        if !self.waiting.borrow().contains_key(&token) {
            return;
        }
        let timeout_ms = S::commit_timeout(&runtime.shard.node.config).as_millis();
        let timeout_ms = i64::try_from(timeout_ms).unwrap_or(i64::MAX);
        let at = monotonic_ms().saturating_add(timeout_ms);
        self.forget_completed();
        self.deadlines.borrow_mut().push(at, token);
        runtime.schedule_deadline(Some(at));
    }

    fn forget_completed(&self) {
        let waiting = self.waiting.borrow();
        self.deadlines.borrow_mut().forget(|token| waiting.contains_key(token));
    }

    /// Expires requests that waited too long for the log, and runs the coordinator's due timers.
    pub(crate) fn tick(self: &Rc<Self>, runtime: &Rc<CoordinatorRuntime<S>>, now_ms: i64) {
        self.forget_completed();
        let mut timed_out = false;
        while let Some(token) = self.deadlines.borrow_mut().pop_due(now_ms) {
            // Dropping the sender fails the waiting request.
            timed_out |= self.waiting.borrow_mut().remove(&token).is_some();
        }
        if timed_out {
            let waiting = self.waiting.borrow();
            self.modify(|machine| machine.retain_responses(|token| waiting.contains_key(&token)));
        }
        if self.inspect(S::Machine::next_deadline).flatten().is_some_and(|at| at <= now_ms) {
            self.handle(runtime, Event::Tick);
        }
    }

    /// Passes an event to the state machine, if it is loaded, and performs the effects.
    pub(crate) fn handle(
        self: &Rc<Self>,
        runtime: &Rc<CoordinatorRuntime<S>>,
        event: EventOf<S::Machine>,
    ) {
        self.step(runtime, |machine| machine.handle(event, clock(&runtime.shard)));
    }

    /// Publishes a metadata change to the state machine.
    pub(crate) fn on_metadata(
        self: &Rc<Self>,
        runtime: &Rc<CoordinatorRuntime<S>>,
        metadata: &Arc<dyn ClusterMetadata>,
        delta: &MetadataDelta,
    ) {
        if let State::Loading(deleted) = &mut *self.state.borrow_mut() {
            deleted.extend_from_slice(&delta.deleted_topics);
        }
        self.step(runtime, |machine| machine.on_metadata(metadata, delta, clock(&runtime.shard)));
    }

    /// Installs the loaded state machine and starts serving.
    pub(crate) fn open(self: &Rc<Self>, runtime: &Rc<CoordinatorRuntime<S>>, machine: S::Machine) {
        let deleted_topics = match &mut *self.state.borrow_mut() {
            State::Loading(deleted) => std::mem::take(deleted),
            State::Ready(_) | State::Closed => return,
        };
        self.state.replace(State::Ready(machine));
        self.changed.notify_waiters();
        self.step(runtime, |machine| machine.finish_load(clock(&runtime.shard)));
        let delta = MetadataDelta { is_initial: true, deleted_topics, ..MetadataDelta::default() };
        self.on_metadata(runtime, &image_metadata::view(runtime.images.current()), &delta);
    }

    /// Unloads the state machine and fails all pending requests with NOT_COORDINATOR.
    pub(crate) fn close(&self) {
        if let State::Ready(machine) = self.state.replace(State::Closed) {
            self.respond(machine.unload().responses);
        }
        self.outbox.borrow_mut().clear();
        self.waiting.borrow_mut().clear();
        self.changed.notify_waiters();
    }

    /// Waits for pending appends and then closes. Called at shutdown.
    pub(crate) async fn retire(self: Rc<Self>) {
        while self.writing.get() {
            self.changed.notified().await;
        }
        self.close();
    }

    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let deadlines = self.deadlines.borrow().next();
        [deadlines, self.inspect(S::Machine::next_deadline).flatten()].into_iter().flatten().min()
    }

    /// Reads the state machine, if it is loaded.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&S::Machine) -> T) -> Option<T> {
        match &*self.state.borrow() {
            State::Ready(machine) => Some(read(machine)),
            State::Loading(_) | State::Closed => None,
        }
    }

    /// Changes the state machine, if it is loaded.
    pub(crate) fn modify<T>(&self, change: impl FnOnce(&mut S::Machine) -> T) -> Option<T> {
        match &mut *self.state.borrow_mut() {
            State::Ready(machine) => Some(change(machine)),
            State::Loading(_) | State::Closed => None,
        }
    }

    /// Polls `work` only while the coordinator shard is open, so it has no effect afterwards.
    pub(crate) async fn unless_closed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let poll = |cx: &mut Context<'_>| match self.is_closed() {
            true => Poll::Ready(None),
            false => work.as_mut().poll(cx).map(Some),
        };
        poll_fn(poll).await
    }

    fn is_closed(&self) -> bool {
        matches!(&*self.state.borrow(), State::Closed)
    }

    fn step(
        self: &Rc<Self>,
        runtime: &Rc<CoordinatorRuntime<S>>,
        step: impl FnOnce(&mut S::Machine) -> EffectsOf<S::Machine>,
    ) {
        let stepped = self.modify(|machine| {
            let effects = step(machine);
            S::log_changes(machine);
            (effects, machine.next_deadline())
        });
        let Some((effects, deadline)) = stepped else { return };
        self.respond(effects.responses);
        for call in effects.calls {
            runtime.spawn(Class::Latency, |runtime| self.clone().perform_call(runtime, call));
        }
        if !effects.appends.is_empty() {
            self.enqueue(runtime, effects.appends);
        }
        runtime.schedule_deadline(deadline);
    }

    async fn perform_call(self: Rc<Self>, runtime: Rc<CoordinatorRuntime<S>>, call: CallOf<S>) {
        let context = CallContext { partition: self.partition, leader_epoch: self.leader_epoch };
        if let Some(result) = self.unless_closed(runtime.coordinator.perform(context, call)).await {
            self.handle(&runtime, Event::CallCompleted(result));
        }
    }

    fn respond(&self, responses: Vec<(RequestToken, ResponseOf<S>)>) {
        let mut waiting = self.waiting.borrow_mut();
        for (token, response) in responses {
            if let Some(tx) = waiting.remove(&token) {
                let _ = tx.send(response);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use config::NodeConfig;
    use context::pools::Pools;
    use coordinator_core::{RecordError, ReplayedRecord, RequestPolicy};
    use metadata::TopicId;

    use super::*;
    use crate::TopicSettings;

    /// A coordinator that never finishes loading, so none of its methods is called.
    enum Unloaded {}

    #[rustfmt::skip]
    impl StateMachine for Unloaded {
        type Request = ();
        type Response = ();
        type Call = ();
        type CallResult = ();
        fn policy((): &()) -> RequestPolicy { unreachable!() }
        fn replay(&mut self, _: ReplayedRecord<'_>) -> Result<bool, RecordError> { unreachable!() }
        fn finish_load(&mut self, _: Clock) -> EffectsOf<Self> { unreachable!() }
        fn on_metadata(
            &mut self, _: &Arc<dyn ClusterMetadata>, _: &MetadataDelta, _: Clock,
        ) -> EffectsOf<Self> { unreachable!() }
        fn handle(&mut self, _: EventOf<Self>, _: Clock) -> EffectsOf<Self> { unreachable!() }
        fn next_deadline(&self) -> Option<i64> { unreachable!() }
        fn retain_responses(&mut self, _: impl Fn(RequestToken) -> bool) {}
        fn unload(self) -> EffectsOf<Self> { unreachable!() }
    }

    #[rustfmt::skip]
    impl Coordinator for Unloaded {
        type Machine = Self;
        type Error = RuntimeError;
        const TOPIC: &'static str = "";
        const SUBJECT: &'static str = "";
        const REPLICATION_FACTOR_KEY: &'static str = "";
        fn error(error: RuntimeError) -> RuntimeError { error }
        fn topic_settings(_: &NodeConfig) -> TopicSettings { unreachable!() }
        fn create(_: &NodeConfig, _: &Pools) -> Self { unreachable!() }
        async fn perform(&self, _: CallContext, (): ()) {}
        fn publish_metrics(_: &CoordinatorRuntime<Self>) {}
    }

    #[test]
    fn a_batch_that_waits_for_space_is_dropped_when_the_coordinator_shard_closes() {
        runtime::block_on(async {
            let coordinator_shard = CoordinatorShard::<Unloaded>::new(
                PartitionId { topic: TopicId([1; 16]), index: 0 },
                1,
            );
            let (room, placed) = (Notify::new(), Cell::new(false));
            let mut write = pin!(coordinator_shard.unless_closed(async {
                room.notified().await;
                placed.set(true);
            }));
            let first = poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await;
            assert_eq!(first, Poll::Pending);
            coordinator_shard.close();
            room.notify_one();
            assert_eq!((write.await, placed.get()), (None, false));
        });
    }
}
