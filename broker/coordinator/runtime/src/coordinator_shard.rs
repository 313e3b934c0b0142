//! A coordinator shard: the state machine of one `__consumer_offsets` partition, its pending
//! requests and its log writer.
//!
//! Owned by the [`super::Groups`] of the shard that owns the partition. All state changes are
//! synchronous, and one task at a time writes the coordinator's appends.
//!
//! Ordering: records reach the partition in ticket order. One batch is in flight at a time, and it
//! carries everything that was queued when it started, up to the topic's limit (group commit, as in
//! the WAL). If a batch fails, all later queued appends fail too, as the coordinator's contract
//! requires, so an append that can never be written is rejected before it is queued. A batch that
//! still waits for space when the coordinator shard closes is dropped: this node may lead the
//! partition again by then, with a new coordinator shard that knows nothing of the batch.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use coordinator::{
    AppendFailure, Clock, Effects, Event, GroupCoordinator, GroupError, Request, RequestToken,
    Response,
};
use metadata::PartitionId;
use replica::{AppendError, AppendPart, Origin, Rejected};
use runtime::Mutant;
use runtime::collections::HashMap;
use runtime::sync::{Notify, oneshot};
use runtime::task::{self, Class};
use runtime::time::Instant;

use crate::commit_deadlines::CommitDeadlines;
use crate::outbox::{Batch, Outbox};
use crate::shard::GroupShard;

/// Appends never time out. A record becomes durable or the node fails; giving up earlier would let
/// the coordinator's memory diverge from its log.
const UNTIL_DURABLE: Duration = Duration::from_secs(u32::MAX as u64);
/// How long a request waits for the coordinator to load before the client must retry. This is
/// nearly always enough.
const LOAD_TIMEOUT: Duration = Duration::from_millis(200);

/// The coordinator of one `__consumer_offsets` partition, for one leader epoch.
pub(crate) struct CoordinatorShard {
    pub(crate) partition: PartitionId,
    /// A new leader epoch gets a new coordinator shard, which loads the partition again.
    pub(crate) leader_epoch: i32,
    state: RefCell<State>,
    waiting: RefCell<HashMap<RequestToken, oneshot::Sender<Response>>>,
    next_token: Cell<u64>,
    /// Deadlines of the requests that wait only for the log.
    deadlines: RefCell<CommitDeadlines>,
    outbox: RefCell<Outbox>,
    writing: Cell<bool>,
    /// Notified when the state changes or the writer becomes idle.
    changed: Notify,
}

enum State {
    /// Reading the partition; topics deleted meanwhile are remembered.
    Loading(Vec<(Arc<str>, [u8; 16])>),
    Ready(GroupCoordinator),
    /// The partition is gone from this shard.
    Closed,
}

/// The current time, as the coordinator takes it.
pub(crate) fn clock() -> Clock {
    let monotonic_ms = (Instant::now().as_nanos() / 1_000_000) as i64;
    Clock { monotonic_ms, wall_ms: runtime::time::wall_clock_ms() }
}

/// The pending response to a submitted request.
pub(crate) struct PendingResponse {
    coordinator_shard: Rc<CoordinatorShard>,
    receiver: oneshot::Receiver<Response>,
}

impl PendingResponse {
    /// Waits for the response, which may take as long as a rebalance.
    pub(crate) async fn response(self) -> Result<Response, GroupError> {
        self.receiver.await.map_err(|_| match self.coordinator_shard.is_closed() {
            true => GroupError::NotCoordinator,
            false => GroupError::CoordinatorNotAvailable,
        })
    }
}

impl CoordinatorShard {
    pub(crate) fn new(partition: PartitionId, leader_epoch: i32) -> Rc<CoordinatorShard> {
        Rc::new(CoordinatorShard {
            partition,
            leader_epoch,
            state: RefCell::new(State::Loading(Vec::new())),
            waiting: RefCell::default(),
            next_token: Cell::new(0),
            deadlines: RefCell::default(),
            outbox: RefCell::default(),
            writing: Cell::new(false),
            changed: Notify::new(),
        })
    }

    /// Submits a request and waits for its response.
    pub(crate) async fn call(
        self: Rc<Self>,
        shard: Rc<GroupShard>,
        request: Request,
    ) -> Result<Response, GroupError> {
        self.submit(&shard, request).await?.response().await
    }

    /// Submits a request to the coordinator, after a short wait if it is still loading.
    pub(crate) async fn submit(
        self: Rc<Self>,
        shard: &Rc<GroupShard>,
        request: Request,
    ) -> Result<PendingResponse, GroupError> {
        if self.is_loading() {
            let _ = runtime::time::timeout(LOAD_TIMEOUT, self.changed.notified()).await;
        }
        match &*self.state.borrow() {
            State::Loading(_) => return Err(GroupError::CoordinatorLoadInProgress),
            State::Closed => return Err(GroupError::NotCoordinator),
            State::Ready(_) => {}
        }
        if may_append(&request) && self.outbox.borrow().is_full() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if matches!(request, Request::JoinGroup(_)) {
            self.share_memory(shard);
        }
        let token = RequestToken(self.next_token.replace(self.next_token.get() + 1));
        let (tx, receiver) = oneshot::channel();
        self.waiting.borrow_mut().insert(token, tx);
        let waits_for_log = waits_for_log(&request);
        self.handle(shard, Event::Request(token, request));
        if waits_for_log {
            self.start_commit_timeout(shard, token);
        }
        Ok(PendingResponse { coordinator_shard: self, receiver })
    }

    /// All coordinators of a shard share one bound on member memory, and each enforces it.
    fn share_memory(&self, shard: &Rc<GroupShard>) {
        let all = shard.groups.members_bytes();
        if let State::Ready(coordinator) = &mut *self.state.borrow_mut() {
            coordinator.set_members_bytes_elsewhere(all - coordinator.members_bytes());
        }
    }

    /// Starts `offsets.commit.timeout.ms` for a request that waits only for the log. On expiry the
    /// client gets a retriable error, and the request's records may still be committed later.
    fn start_commit_timeout(&self, shard: &Rc<GroupShard>, token: RequestToken) {
        if !self.waiting.borrow().contains_key(&token) {
            return;
        }
        let timeout_ms = shard.node.config.offsets_commit_timeout.as_millis();
        let timeout_ms = i64::try_from(timeout_ms).unwrap_or(i64::MAX);
        let at = clock().monotonic_ms.saturating_add(timeout_ms);
        self.forget_completed();
        self.deadlines.borrow_mut().push(at, token);
        shard.groups.schedule_deadline(Some(at));
    }

    fn forget_completed(&self) {
        let waiting = self.waiting.borrow();
        self.deadlines.borrow_mut().forget(|token| waiting.contains_key(token));
    }

    /// Expires requests that waited too long for the log, and runs the coordinator's due timers.
    pub(crate) fn tick(self: &Rc<Self>, shard: &Rc<GroupShard>, now_ms: i64) {
        self.forget_completed();
        let mut timed_out = false;
        while let Some(token) = self.deadlines.borrow_mut().pop_due(now_ms) {
            // Dropping the sender fails the waiting request.
            timed_out |= self.waiting.borrow_mut().remove(&token).is_some();
        }
        if timed_out && let State::Ready(coordinator) = &mut *self.state.borrow_mut() {
            let waiting = self.waiting.borrow();
            coordinator.retain_responses(|token| waiting.contains_key(&token));
        }
        if self.coordinator_deadline().is_some_and(|at| at <= now_ms) {
            self.handle(shard, Event::Tick);
        }
    }

    /// Passes an event to the coordinator, if it is loaded, and performs the effects.
    pub(crate) fn handle(self: &Rc<Self>, shard: &Rc<GroupShard>, event: Event) {
        let (effects, deadline) = match &mut *self.state.borrow_mut() {
            State::Ready(coordinator) => {
                let effects = coordinator.handle(event, clock());
                (effects, coordinator.next_deadline())
            }
            State::Loading(deleted) => {
                if let Event::TopicsDeleted(topics) = event {
                    deleted.extend(topics);
                }
                return;
            }
            State::Closed => return,
        };
        self.perform(shard, effects);
        shard.groups.schedule_deadline(deadline);
    }

    /// Installs the loaded coordinator and starts serving.
    pub(crate) fn open(self: &Rc<Self>, shard: &Rc<GroupShard>, mut coordinator: GroupCoordinator) {
        let deleted = match &mut *self.state.borrow_mut() {
            State::Loading(deleted) => std::mem::take(deleted),
            State::Ready(_) | State::Closed => return,
        };
        let effects = coordinator.finish_load(clock());
        self.state.replace(State::Ready(coordinator));
        self.changed.notify_waiters();
        self.perform(shard, effects);
        self.handle(shard, Event::TopicsDeleted(deleted));
    }

    /// Unloads the coordinator and fails all pending requests with NOT_COORDINATOR.
    pub(crate) fn close(&self) {
        if let State::Ready(coordinator) = self.state.replace(State::Closed) {
            self.respond(coordinator.unload());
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

    fn is_loading(&self) -> bool {
        matches!(&*self.state.borrow(), State::Loading(_))
    }

    fn is_closed(&self) -> bool {
        matches!(&*self.state.borrow(), State::Closed)
    }

    pub(crate) fn next_deadline(&self) -> Option<i64> {
        let deadlines = self.deadlines.borrow().next();
        [deadlines, self.coordinator_deadline()].into_iter().flatten().min()
    }

    fn coordinator_deadline(&self) -> Option<i64> {
        match &*self.state.borrow() {
            State::Ready(coordinator) => coordinator.next_deadline(),
            State::Loading(_) | State::Closed => None,
        }
    }

    pub(crate) fn groups(&self) -> usize {
        match &*self.state.borrow() {
            State::Ready(coordinator) => coordinator.groups(),
            State::Loading(_) | State::Closed => 0,
        }
    }

    pub(crate) fn members_bytes(&self) -> usize {
        match &*self.state.borrow() {
            State::Ready(coordinator) => coordinator.members_bytes(),
            State::Loading(_) | State::Closed => 0,
        }
    }

    fn perform(self: &Rc<Self>, shard: &Rc<GroupShard>, mut effects: Effects) {
        let appends = std::mem::take(&mut effects.appends);
        self.respond(effects);
        if appends.is_empty() {
            return;
        }
        let too_large = self.outbox.borrow_mut().push(appends, self.batch_bytes_max(shard));
        if !self.outbox.borrow().is_empty() && !self.writing.replace(true) {
            let write = self.clone().write(shard.clone());
            task::spawn(Class::Latency, write).detach();
        }
        if let Some(ticket) = too_large {
            // Fail immediately, so that only appends from the same event fail with it.
            self.handle(shard, Event::AppendFailed(ticket, AppendFailure::TooLarge));
        }
    }

    /// The topic's current limit on the size of a batch.
    fn batch_bytes_max(&self, shard: &Rc<GroupShard>) -> usize {
        shard.replicas.partition(self.partition).map_or(usize::MAX, |partition| {
            let config = partition.state.borrow().config.clone();
            let segment_bytes = usize::try_from(config.segment_bytes).unwrap_or(usize::MAX);
            segment_bytes.min(config.max_message_bytes)
        })
    }

    fn respond(&self, effects: Effects) {
        let mut waiting = self.waiting.borrow_mut();
        for (token, response) in effects.responses {
            if let Some(tx) = waiting.remove(&token) {
                let _ = tx.send(response);
            }
        }
    }

    /// Writes until nothing is queued.
    async fn write(self: Rc<Self>, shard: Rc<GroupShard>) {
        while let Some(batch) = self.next_batch(&shard) {
            let (partition, records) = (self.partition, batch.bytes);
            let part = AppendPart { slot: 0, partition, records, missing: None };
            let wait = Some(UNTIL_DURABLE).filter(|_| !Mutant::CommitBeforeDurable.is_on());
            let appended = shard.replicas.appender().append(vec![part], Origin::Coordinator, wait);
            let results = self.unless_closed(appended).await;
            match results.into_iter().flatten().next() {
                Some((_, Ok(_))) => self.handle(&shard, Event::Appended(batch.last)),
                Some((_, Err(Rejected { error, .. }))) => {
                    tracing::warn!(partition = ?self.partition, %error, "group append failed");
                    self.outbox.borrow_mut().clear();
                    self.handle(&shard, Event::AppendFailed(batch.first, as_failure(&error)));
                }
                None => break,
            }
        }
        self.writing.set(false);
        self.changed.notify_waiters();
    }

    /// Polls `append` only while the coordinator shard is open, so nothing is appended afterwards.
    async fn unless_closed<T>(&self, append: impl Future<Output = T>) -> Option<T> {
        let mut append = pin!(append);
        let go_on = |cx: &mut Context<'_>| match self.is_closed() {
            true => Poll::Ready(None),
            false => append.as_mut().poll(cx).map(Some),
        };
        poll_fn(go_on).await
    }

    fn next_batch(&self, shard: &Rc<GroupShard>) -> Option<Batch> {
        let bytes_max = self.batch_bytes_max(shard);
        self.outbox.borrow_mut().next_batch(bytes_max, runtime::time::wall_clock_ms())
    }
}

/// Whether a request waits only for the log. Joins and syncs also wait for other members, and the
/// coordinator times them. Reads wait for pending appends, so they never return uncommitted state.
fn waits_for_log(request: &Request) -> bool {
    !matches!(request, Request::JoinGroup(_) | Request::SyncGroup(_) | Request::Heartbeat(_))
}

/// Whether the request may make the coordinator append records.
fn may_append(request: &Request) -> bool {
    match request {
        Request::OffsetCommit(_)
        | Request::OffsetDelete(_)
        | Request::DeleteGroups(_)
        | Request::JoinGroup(_)
        | Request::SyncGroup(_) => true,
        Request::Heartbeat(_)
        | Request::LeaveGroup(_)
        | Request::OffsetFetch(_)
        | Request::ListGroups(_)
        | Request::DescribeGroups(_) => false,
    }
}

fn as_failure(error: &AppendError) -> AppendFailure {
    match error {
        AppendError::UnknownPartition | AppendError::NotLeader | AppendError::Stopping => {
            AppendFailure::NotLeader
        }
        AppendError::TooLarge { .. } => AppendFailure::TooLarge,
        AppendError::Batch(rejection)
            if rejection.kind() == record::RejectionKind::MessageTooLarge =>
        {
            AppendFailure::TooLarge
        }
        AppendError::Batch(_)
        | AppendError::Sequence(_)
        | AppendError::DiskFull
        | AppendError::Offline
        | AppendError::NotEnoughReplicas
        | AppendError::NotEnoughReplicasAfterAppend
        | AppendError::TooEarly
        | AppendError::TooManyProducers
        | AppendError::TimedOut => AppendFailure::NotAvailable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::TopicId;

    #[test]
    fn a_batch_that_waits_for_space_is_dropped_when_the_coordinator_shard_closes() {
        runtime::block_on(async {
            let coordinator_shard =
                CoordinatorShard::new(PartitionId { topic: TopicId([1; 16]), index: 0 }, 1);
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
