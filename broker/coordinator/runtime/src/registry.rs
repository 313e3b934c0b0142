//! The coordinators of one shard. They follow the metadata image, and any shard can reach them by
//! group id.
//!
//! Every shard has a registry in `groups`. One task per shard tracks the deadlines of all
//! its coordinators and sleeps until the earliest, so a group without members costs no timer.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use context::{LogRateLimiter, Sharded};
use coordinator::{Event, GroupError, Request, Response, Settings};
use metadata::{Image, ImageDelta, NodeId};
use replica::ImageSubscriber;
use runtime::shards::ShardId;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use server::MemoryPermit;

use crate::coordinator_shard::{CoordinatorShard, PendingResponse, clock};
use crate::offsets_topic::{OFFSETS_TOPIC, coordinator_of};
use crate::shard::GroupShard;

/// The coordinators of a shard.
#[derive(Default)]
pub struct Groups {
    coordinator_shards: RefCell<BTreeMap<i32, Rc<CoordinatorShard>>>,
    /// The timer task's wake-up time, or `i64::MAX` if there is no deadline.
    sleeps_until: Cell<i64>,
    earlier: Notify,
    timer: OnceCell<()>,
    /// Responses to submitted requests, by number, until the requesting shard comes to await them.
    pending: RefCell<BTreeMap<u64, PendingResponse>>,
    next_pending: Cell<u64>,
    /// Rate-limits the warning that `__consumer_offsets` waits for nodes.
    pub(crate) missing_nodes_warning: LogRateLimiter,
}

/// Derives the coordinator's settings from the node's configuration.
pub(crate) fn settings(config: &NodeConfig) -> Arc<Settings> {
    let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    Arc::new(Settings {
        initial_rebalance_delay_ms: config.group_initial_rebalance_delay_ms,
        group_size_max: config.group_size_max,
        session_timeout_ms_min: config.group_min_session_timeout_ms,
        session_timeout_ms_max: config.group_max_session_timeout_ms,
        offset_metadata_max: config.offset_metadata_bytes_max,
        offsets_retention_ms: ms(config.offsets_retention),
        offsets_retention_check_interval_ms: ms(config.offsets_retention_check_interval),
        ..Settings::default()
    })
}

impl Groups {
    fn coordinator_shard(&self, index: i32) -> Option<Rc<CoordinatorShard>> {
        self.coordinator_shards.borrow().get(&index).cloned()
    }

    fn all(&self) -> Vec<Rc<CoordinatorShard>> {
        self.coordinator_shards.borrow().values().cloned().collect()
    }

    /// Wakes the timer task if it would sleep past `deadline`.
    pub(crate) fn schedule_deadline(&self, deadline: Option<i64>) {
        if deadline.is_some_and(|at| at < self.sleeps_until.get()) {
            self.earlier.notify_one();
        }
    }

    fn next_deadline(&self) -> Option<i64> {
        self.coordinator_shards
            .borrow()
            .values()
            .filter_map(|coordinator_shard| coordinator_shard.next_deadline())
            .min()
    }

    /// Memory of the members of all groups of this shard.
    pub(crate) fn members_bytes(&self) -> usize {
        self.coordinator_shards
            .borrow()
            .values()
            .map(|coordinator_shard| coordinator_shard.members_bytes())
            .sum()
    }

    /// Groups known to the coordinators of this shard.
    pub fn count(&self) -> usize {
        self.coordinator_shards
            .borrow()
            .values()
            .map(|coordinator_shard| coordinator_shard.groups())
            .sum()
    }
}

impl ImageSubscriber for GroupShard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if delta.affects_topic(OFFSETS_TOPIC) {
            self.update_coordinators(delta.image);
        }
        let deleted = delta.deleted_topics().map(|topic| (topic.name.clone(), topic.id.0));
        let deleted: Vec<_> = deleted.collect();
        if !deleted.is_empty() {
            for coordinator_shard in self.groups.all() {
                coordinator_shard.handle(&self, Event::TopicsDeleted(deleted.clone()));
            }
        }
    }
}

impl GroupShard {
    /// Starts and stops coordinators to match the `__consumer_offsets` partitions that this shard
    /// leads.
    fn update_coordinators(self: &Rc<Self>, image: &Image) {
        let topic = image.topic(OFFSETS_TOPIC);
        let owned: BTreeMap<i32, _> = topic
            .into_iter()
            .flat_map(|topic| (0..topic.partitions.len() as i32).map(move |index| (topic, index)))
            .filter_map(|(topic, index)| Some((index, image.placement(topic, index)?)))
            .filter(|(_, placement)| placement.shard == self.id)
            .filter(|(_, placement)| {
                self.replicas.leadership().leads_in_image(image, placement.group)
            })
            .filter(|(_, placement)| !image.is_sealed(placement.id))
            .map(|(index, placement)| (index, (placement.id, placement.leader_epoch)))
            .collect();
        self.groups.coordinator_shards.borrow_mut().retain(|index, coordinator_shard| {
            let stays = owned.get(index)
                == Some(&(coordinator_shard.partition, coordinator_shard.leader_epoch));
            if !stays {
                coordinator_shard.close();
            }
            stays
        });
        for (index, (partition, leader_epoch)) in owned {
            if self.groups.coordinator_shard(index).is_none() {
                let coordinator_shard = CoordinatorShard::new(partition, leader_epoch);
                self.groups
                    .coordinator_shards
                    .borrow_mut()
                    .insert(index, coordinator_shard.clone());
                task::spawn(Class::Latency, coordinator_shard.load(self.clone())).detach();
                self.start_group_timer();
            }
        }
    }

    /// Sends a request to the group's coordinator, on whichever shard of this node it runs.
    ///
    /// # Errors
    /// [`GroupError`] if there is no coordinator (yet).
    pub async fn call_coordinator(
        self: &Rc<Self>,
        group_id: &str,
        request: Request,
    ) -> Result<Response, GroupError> {
        let placement =
            coordinator_of(&self.image(), group_id).ok_or(GroupError::NotCoordinator)?;
        self.call_coordinator_shard(placement.shard, placement.id.index, request).await
    }

    /// Like `GroupShard::call_coordinator`, for requests that may wait for a whole rebalance. `held`
    /// accounts for the request's memory, and is released once the coordinator has the request.
    ///
    /// # Errors
    /// [`GroupError`] if there is no coordinator (yet).
    pub async fn call_coordinator_deferred(
        self: &Rc<Self>,
        group_id: &str,
        request: Request,
        held: MemoryPermit,
    ) -> Result<Response, GroupError> {
        let placement =
            coordinator_of(&self.image(), group_id).ok_or(GroupError::NotCoordinator)?;
        let index = placement.id.index;
        let submit = move |there: Rc<GroupShard>| async move {
            let coordinator_shard =
                there.groups.coordinator_shard(index).ok_or(GroupError::NotCoordinator)?;
            let pending = coordinator_shard.submit(&there, request).await?;
            let number = there.groups.next_pending.replace(there.groups.next_pending.get() + 1);
            there.groups.pending.borrow_mut().insert(number, pending);
            Ok(number)
        };
        let number = self.on(placement.shard, submit).await?;
        drop(held);
        let response = move |there: Rc<GroupShard>| async move {
            let pending = there.groups.pending.borrow_mut().remove(&number);
            pending.ok_or(GroupError::CoordinatorNotAvailable)?.response().await
        };
        self.on(placement.shard, response).await
    }

    /// The node that coordinates a group, or `None` while that is unknown.
    pub fn coordinator_leader(&self, group_id: &str) -> Option<NodeId> {
        coordinator_of(&self.image(), group_id)?.leader
    }

    async fn call_coordinator_shard(
        self: &Rc<Self>,
        to: ShardId,
        index: i32,
        request: Request,
    ) -> Result<Response, GroupError> {
        let call = move |there: Rc<GroupShard>| async move {
            let coordinator_shard =
                there.groups.coordinator_shard(index).ok_or(GroupError::NotCoordinator)?;
            // If another node has become the coordinator, the offsets in memory may be stale, and a
            // member would consume records again that were committed there.
            if matches!(request, Request::OffsetFetch(_))
                && !there.replicas.lookups().still_leads(coordinator_shard.partition).await
            {
                return Err(GroupError::NotCoordinator);
            }
            coordinator_shard.call(there, request).await
        };
        self.on(to, call).await
    }

    /// Sends a request to every coordinator of this shard. The results are in partition order.
    pub async fn call_local_coordinators(
        self: &Rc<Self>,
        request: Request,
    ) -> Vec<Result<Response, GroupError>> {
        let calls = self
            .groups
            .all()
            .into_iter()
            .map(|coordinator_shard| coordinator_shard.call(self.clone(), request.clone()));
        futures_util::future::join_all(calls).await
    }

    /// At shutdown, waits for pending appends and then redirects members parked in a join or sync.
    pub async fn close_groups(self: Rc<Self>) {
        let retire =
            self.groups.all().into_iter().map(|coordinator_shard| coordinator_shard.retire());
        futures_util::future::join_all(retire).await;
    }

    fn start_group_timer(self: &Rc<Self>) {
        if self.groups.timer.set(()).is_ok() {
            self.spawn(Class::Latency, |shard| async move { shard.run_group_timer_loop().await });
        }
    }

    async fn run_group_timer_loop(self: Rc<Self>) {
        loop {
            let next = self.groups.next_deadline();
            self.groups.sleeps_until.set(next.unwrap_or(i64::MAX));
            let now = clock().monotonic_ms;
            let earlier = self.groups.earlier.notified();
            match next {
                None => earlier.await,
                Some(at) if at > now => {
                    let wait = Duration::from_millis((at - now) as u64);
                    let _ = runtime::time::timeout(wait, earlier).await;
                }
                // A sweep that takes longer than its period must not starve other tasks.
                Some(_) => task::yield_now().await,
            }
            let now = clock().monotonic_ms;
            for coordinator_shard in self.groups.all() {
                if coordinator_shard.next_deadline().is_some_and(|at| at <= now) {
                    coordinator_shard.tick(&self, now);
                }
            }
            self.metrics.consumer_groups.set(self.groups.count() as u64);
        }
    }
}
