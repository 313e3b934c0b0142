//! [`CoordinatorRuntime`]: the coordinators of one type on one shard. They follow the metadata
//! image, and any shard can reach them by key.
//!
//! One task per runtime tracks the deadlines of all its coordinators and sleeps until the earliest,
//! so a key without deadlines costs no timer.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, MetadataWriter, Peers};
use context::{ImageSubscriber, Images, LogRateLimiter, Router, ShardContext, Sharded};
use coordinator_core::EventOf;
use futures_util::future::join_all;
use limiter::Requester;
use metadata::{Image, ImageDelta};
use record::Scratch;
use replica::{
    Appender, HandoverStages, LeaderTracker, OffsetLookup, PartitionReader, Partitions, Raft,
    TransactionWriter,
};
use runtime::shards::ShardId;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use server::MemoryPermit;

use crate::coordinator::{RequestOf, ResponseOf};
use crate::coordinator_shard::{CoordinatorShard, PendingResponse, monotonic_ms};
use crate::{Coordinator, RuntimeError, image_metadata};

type Handle<S> =
    fn(&Rc<CoordinatorShard<S>>, &Rc<CoordinatorRuntime<S>>, EventOf<<S as Coordinator>::Machine>);

/// The state machines of `S` whose partitions this shard leads.
pub struct CoordinatorRuntime<S: Coordinator> {
    /// Performs the outbound calls.
    pub coordinator: S,
    /// The shard's identity, metrics and mailbox.
    pub shard: ShardContext,
    /// The installed metadata.
    pub images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    leadership: Rc<LeaderTracker>,
    pub(crate) handovers: Rc<HandoverStages>,
    pub(crate) reader: Rc<PartitionReader>,
    pub(crate) lookups: Rc<OffsetLookup>,
    pub(crate) scratch: Rc<RefCell<Scratch>>,
    pub(crate) appender: Rc<Appender>,
    pub(crate) transactions: Rc<TransactionWriter>,
    pub(crate) peers: Rc<Peers>,
    pub(crate) metadata_writer: Rc<MetadataWriter>,
    /// Requests and images enter through these pointers, so that the loader, the writer and the
    /// outbound calls are compiled only in the crate that calls [`Self::new`].
    pub(crate) handle_request: Handle<S>,
    handle_image: fn(&Rc<Self>, &ImageDelta<'_>),
    /// Rate-limits the warning that the internal topic waits for nodes.
    pub(crate) missing_nodes_warning: LogRateLimiter,
    pub(crate) creation_warning: LogRateLimiter,
    coordinator_shards: RefCell<BTreeMap<i32, Rc<CoordinatorShard<S>>>>,
    /// The timer task's wake-up time, or `i64::MAX` if there is no deadline.
    sleeps_until: Cell<i64>,
    earlier: Notify,
    timer: OnceCell<()>,
    /// Responses to submitted requests, by number, until the requesting shard comes to await them.
    pending: RefCell<BTreeMap<u64, PendingResponse<S>>>,
    next_pending: Cell<u64>,
}

impl<S: Coordinator> CoordinatorRuntime<S> {
    /// Creates the runtime of a shard. It has no coordinators until it is subscribed to images.
    /// Called from the crate that owns `S`.
    pub fn new(cluster: &ClusterShard, coordinator: S) -> Rc<Self> {
        let replicas = &cluster.replicas;
        replicas.shard.router.register(CoordinatorRuntime {
            coordinator,
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            raft: replicas.raft.clone(),
            leadership: replicas.leadership.clone(),
            handovers: replicas.handovers.clone(),
            reader: replicas.reader.clone(),
            lookups: replicas.lookups.clone(),
            scratch: replicas.scratch.clone(),
            appender: replicas.appender.clone(),
            transactions: replicas.transactions.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
            handle_request: CoordinatorShard::handle,
            handle_image: Self::follow_image,
            missing_nodes_warning: LogRateLimiter::default(),
            creation_warning: LogRateLimiter::default(),
            coordinator_shards: RefCell::default(),
            sleeps_until: Cell::new(0),
            earlier: Notify::new(),
            timer: OnceCell::new(),
            pending: RefCell::default(),
            next_pending: Cell::new(0),
        })
    }

    /// Sends a request to the key's coordinator, on whichever shard of this node it runs.
    ///
    /// # Errors
    /// A [`RuntimeError`].
    pub async fn call_coordinator(
        self: &Rc<Self>,
        key: &str,
        request: RequestOf<S>,
    ) -> Result<ResponseOf<S>, S::Error> {
        self.call_coordinator_for(Requester::default(), key, request).await
    }

    /// Like [`Self::call_coordinator`], for a client, which then holds the state that it creates.
    ///
    /// # Errors
    /// A [`RuntimeError`].
    pub async fn call_coordinator_for(
        self: &Rc<Self>,
        requester: Requester,
        key: &str,
        request: RequestOf<S>,
    ) -> Result<ResponseOf<S>, S::Error> {
        let placement =
            self.placement_of(key).ok_or_else(|| S::error(RuntimeError::NotCoordinator))?;
        self.call(requester, placement.shard, placement.id.index, request).await
    }

    /// Sends a request to the coordinator of a partition of the internal topic on shard `to`.
    ///
    /// # Errors
    /// A [`RuntimeError`].
    pub async fn call_partition(
        self: &Rc<Self>,
        to: ShardId,
        index: i32,
        request: RequestOf<S>,
    ) -> Result<ResponseOf<S>, S::Error> {
        self.call(Requester::default(), to, index, request).await
    }

    async fn call(
        self: &Rc<Self>,
        requester: Requester,
        to: ShardId,
        index: i32,
        request: RequestOf<S>,
    ) -> Result<ResponseOf<S>, S::Error> {
        let call = move |there: Rc<Self>| async move {
            there
                .coordinator_shard(index)?
                .submit(&there, requester, request)
                .await?
                .response()
                .await
        };
        self.on(to, call).await.map_err(S::error)
    }

    /// Like [`Self::call_coordinator`], for requests that may wait long, such as for a rebalance.
    /// `held` accounts for the request's memory, and is released once the coordinator has it.
    ///
    /// # Errors
    /// A [`RuntimeError`].
    pub async fn call_coordinator_deferred(
        self: &Rc<Self>,
        requester: Requester,
        key: &str,
        request: RequestOf<S>,
        held: MemoryPermit,
    ) -> Result<ResponseOf<S>, S::Error> {
        let placement =
            self.placement_of(key).ok_or_else(|| S::error(RuntimeError::NotCoordinator))?;
        let index = placement.id.index;
        let submit = move |there: Rc<Self>| async move {
            let pending =
                there.coordinator_shard(index)?.submit(&there, requester, request).await?;
            let number = there.next_pending.replace(there.next_pending.get() + 1);
            there.pending.borrow_mut().insert(number, pending);
            Ok::<_, RuntimeError>(number)
        };
        let number = self.on(placement.shard, submit).await.map_err(S::error)?;
        drop(held);
        let response = move |there: Rc<Self>| async move {
            let pending = there.pending.borrow_mut().remove(&number);
            pending.ok_or(RuntimeError::NotAvailable)?.response().await
        };
        self.on(placement.shard, response).await.map_err(S::error)
    }

    /// Sends a request to every coordinator of this shard. The results are in partition order.
    pub async fn call_local_coordinators(
        self: &Rc<Self>,
        request: RequestOf<S>,
    ) -> Vec<Result<ResponseOf<S>, S::Error>>
    where
        RequestOf<S>: Clone,
    {
        let call = async |index| {
            task::yield_if_slice_used().await;
            self.call_partition(self.shard.id, index, request.clone()).await
        };
        join_all(self.partitions().into_iter().map(call)).await
    }

    /// Reads a value from each loaded state machine of this shard.
    pub fn inspect<T>(&self, read: impl Fn(&S::Machine) -> T) -> Vec<T> {
        self.coordinator_shards.borrow().values().filter_map(|it| it.inspect(&read)).collect()
    }

    /// The partitions of the internal topic that have a coordinator on this shard.
    pub fn partitions(&self) -> Vec<i32> {
        self.coordinator_shards.borrow().keys().copied().collect()
    }

    /// Reads a value from the state machine of one partition, if it is loaded on this shard.
    pub fn inspect_partition<T>(
        &self,
        index: i32,
        read: impl FnOnce(&S::Machine) -> T,
    ) -> Option<T> {
        self.coordinator_shards.borrow().get(&index)?.inspect(read)
    }

    /// At shutdown, waits for pending appends and then fails the requests that still wait.
    pub async fn close(self: Rc<Self>) {
        join_all(self.all().into_iter().map(CoordinatorShard::retire)).await;
    }

    /// Wakes the timer task if it would sleep past `deadline`.
    pub(crate) fn schedule_deadline(&self, deadline: Option<i64>) {
        if deadline.is_some_and(|at| at < self.sleeps_until.get()) {
            self.earlier.notify_one();
        }
    }

    fn coordinator_shard(&self, index: i32) -> Result<Rc<CoordinatorShard<S>>, RuntimeError> {
        self.coordinator_shards.borrow().get(&index).cloned().ok_or(RuntimeError::NotCoordinator)
    }

    fn all(&self) -> Vec<Rc<CoordinatorShard<S>>> {
        self.coordinator_shards.borrow().values().cloned().collect()
    }

    fn follow_image(self: &Rc<Self>, delta: &ImageDelta<'_>) {
        if delta.affects_topic(S::TOPIC) {
            self.update_coordinators(delta.image);
        }
        let coordinator_shards = self.all();
        if coordinator_shards.is_empty() {
            return;
        }
        let metadata = image_metadata::view(self.images.current());
        let delta = image_metadata::delta(delta);
        for coordinator_shard in coordinator_shards {
            coordinator_shard.on_metadata(self, &metadata, &delta);
        }
    }

    /// Starts and stops coordinators to match the partitions that this shard leads.
    fn update_coordinators(self: &Rc<Self>, image: &Image) {
        let owned: BTreeMap<i32, _> = image
            .topic(S::TOPIC)
            .into_iter()
            .flat_map(|topic| (0..topic.partitions.len() as i32).map(move |index| (topic, index)))
            .filter_map(|(topic, index)| Some((index, image.placement(topic, index)?)))
            .filter(|(_, placement)| placement.shard == self.shard.id)
            .filter(|(_, it)| self.leadership.leads_in_image(image, it.group))
            .filter(|(_, placement)| !image.is_sealed(placement.id))
            .map(|(index, placement)| (index, (placement.id, placement.leader_epoch)))
            .collect();
        self.coordinator_shards.borrow_mut().retain(|index, it| {
            let stays = owned.get(index) == Some(&(it.partition, it.leader_epoch));
            if !stays {
                it.close();
            }
            stays
        });
        for (index, (partition, leader_epoch)) in owned {
            if self.coordinator_shard(index).is_err() {
                let coordinator_shard = CoordinatorShard::new(partition, leader_epoch);
                self.coordinator_shards.borrow_mut().insert(index, coordinator_shard.clone());
                self.spawn(Class::Latency, |runtime| coordinator_shard.load(runtime));
                if self.timer.set(()).is_ok() {
                    self.spawn(Class::Latency, Self::run_timer_loop);
                }
            }
        }
    }

    async fn run_timer_loop(self: Rc<Self>) {
        loop {
            let next =
                self.coordinator_shards.borrow().values().filter_map(|it| it.next_deadline()).min();
            self.sleeps_until.set(next.unwrap_or(i64::MAX));
            let now = monotonic_ms();
            let earlier = self.earlier.notified();
            match next {
                None => earlier.await,
                Some(at) if at > now => {
                    let wait = Duration::from_millis((at - now) as u64);
                    let _ = runtime::time::timeout(wait, earlier).await;
                }
                // A sweep that takes longer than its period must not starve other tasks.
                Some(_) => task::yield_now().await,
            }
            let now = monotonic_ms();
            for coordinator_shard in self.all() {
                if coordinator_shard.next_deadline().is_some_and(|at| at <= now) {
                    coordinator_shard.tick(&self, now);
                    // Not deferred with the long work, because session timeouts wait for this loop.
                    if task::is_slice_used() {
                        task::yield_now().await;
                    }
                }
            }
            S::publish_metrics(&self);
        }
    }
}

impl<S: Coordinator> ImageSubscriber for CoordinatorRuntime<S> {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        (self.handle_image)(&self, delta);
    }
}

impl<S: Coordinator> Sharded for CoordinatorRuntime<S> {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
