//! Applies the [`ProducerBudget`] to the partitions of a shard: admission, eviction and expiry.
//!
//! Lives on: every shard. Only a leader rejects a producer. A follower records every producer in
//! the log, even above its own bound, because it may lead next; the leaders' bounds limit what it
//! gets. A producer whose state was evicted or has expired may continue at any sequence, as in
//! Kafka since 2.5.
//!
//! A full shard keeps a reserve for the topics that have few states, and for the users and clients
//! that have added few ([`RecentSenders`]).
//!
//! States that come from a checkpoint or from another replica carry times of another clock, which
//! may have been wrong by any amount. None of a partition's states is therefore removed during the
//! retry window that follows their restoration.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::pools::PoolUsage;
use context::{Images, LogRateLimiter, ShardContext};
use limiter::{RecentSenders, Sender, room_for};
use metadata::{FormatVersion, TopicId};
use partition::{Eviction, ProducerBudget, ProducerCounts, ProducerStates};
use record::BatchHeader;
use runtime::time::{Instant, wall_clock_ms};

use crate::acks::append_error::AppendError;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// Shortest time between two log lines of one kind.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Shortest time between two counts for the health warning.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The fewest producers that a partition keeps while it is copied: the source may have a larger
/// bound.
const COPIED_PRODUCERS_MIN: usize = 50_000;
/// Its transactional batches come from the group coordinator, which never sends one twice.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// A shard's budget for producer states, with the clock that ages them.
pub struct ProducerLimiter {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    budget: RefCell<ProducerBudget>,
    /// The states of each topic. Counted when a full shard first needs them after an audit.
    by_topic: RefCell<Option<BTreeMap<TopicId, usize>>>,
    senders: RefCell<RecentSenders>,
    reports: LogRateLimiter,
    /// The wall clock at the start, and the monotonic clock at the same moment.
    started: (i64, Instant),
    eviction_log: LogRateLimiter,
    rejection_log: LogRateLimiter,
}

impl ProducerLimiter {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        partitions: &Partitions,
    ) -> Rc<ProducerLimiter> {
        let limits = &shard.node.config.limits;
        let budget = ProducerBudget::new(limits.producer_ids_max, limits.producer_retry_window);
        Rc::new(ProducerLimiter {
            shard: shard.clone(),
            images: images.clone(),
            partitions: partitions.clone(),
            budget: RefCell::new(budget),
            by_topic: RefCell::default(),
            senders: RefCell::new(RecentSenders::new(limits.producer_ids_max)),
            reports: LogRateLimiter::default(),
            started: (wall_clock_ms(), Instant::now()),
            eviction_log: LogRateLimiter::default(),
            rejection_log: LogRateLimiter::default(),
        })
    }

    /// Wall time that does not step, so that setting the clock cannot end a retry window.
    pub fn clock_ms(&self) -> i64 {
        let (wall_ms, at) = self.started;
        wall_ms + (Instant::recent() - at).as_millis() as i64
    }

    /// The time on that clock `period` ago.
    fn ago_ms(&self, period: Duration) -> i64 {
        self.clock_ms().saturating_sub(i64::try_from(period.as_millis()).unwrap_or(i64::MAX))
    }

    /// Decodes the producer states of a checkpoint or of another replica.
    ///
    /// # Errors
    /// Those of [`ProducerStates::restore`].
    pub fn restore(&self, snapshot: &[u8]) -> Result<ProducerStates, String> {
        ProducerStates::restore(snapshot, self.clock_ms())
    }

    /// Rejects a batch that needs a new producer state while the shard has no room for one. No
    /// partition may be borrowed.
    pub(crate) fn admit_producer(
        &self,
        partition: &Partition,
        batch: &BatchHeader,
        sender: Sender,
    ) -> Result<(), AppendError> {
        let has_room = || self.budget.borrow().has_room();
        if has_room()
            || !batch.has_producer_id()
            || partition.state.borrow().producers().knows(batch.producer_id)
        {
            return Ok(());
        }
        self.audit_producers_if_due();
        if has_room()
            || self.take_from_reserve(partition.id.topic)
            || self.senders.borrow().has_room(sender, self.budget.borrow().counted_states())
        {
            return Ok(());
        }
        self.count_sender(sender);
        self.shard.metrics.producer_state_rejections.add(1);
        if self.rejection_log.is_due(LOG_INTERVAL) {
            tracing::warn!(
                states = self.budget.borrow().states(),
                rejected_total = self.shard.metrics.producer_state_rejections.get(),
                "rejecting new idempotent producers: all producer state is within its retry window; \
                 reuse producers or raise millrace.producer.ids.max"
            );
        }
        Err(AppendError::TooManyProducers)
    }

    /// Records the sender of a new producer's batch.
    pub(crate) fn count_sender(&self, sender: Sender) {
        self.senders.borrow_mut().count(sender);
    }

    fn take_from_reserve(&self, topic: TopicId) -> bool {
        let mut by_topic = self.by_topic.borrow_mut();
        let held = by_topic.get_or_insert_with(|| self.count_by_topic()).entry(topic).or_default();
        let limit = self.shard.node.config.limits.producer_ids_max;
        let has_room = room_for(*held, self.budget.borrow().counted_states(), limit) > 0;
        *held += usize::from(has_room);
        has_room
    }

    fn count_by_topic(&self) -> BTreeMap<TopicId, usize> {
        let mut counts = BTreeMap::new();
        for partition in self.partitions.owned() {
            *counts.entry(partition.id.topic).or_default() +=
                partition.state.borrow().producers().len();
        }
        counts
    }

    /// Reports or clears the warning that the shard is near its bound. No partition may be borrowed.
    pub fn report_usage(&self) {
        let node = &self.shard.node;
        let mut usage = PoolUsage {
            name: &format!("producer states on shard {}", self.shard.id.0),
            used: self.budget.borrow().states(),
            limit: node.config.limits.producer_ids_max,
            remedy: "reuse producers, or raise millrace.producer.ids.max",
        };
        if !usage.is_nearly_full() {
            usage.report(&node.warnings, || None);
        } else if self.reports.is_due(REPORT_INTERVAL) {
            // The estimate includes the partitions that have gone since the last audit.
            let (counts, image) = (self.count_by_topic(), self.images.current());
            usage.used = counts.values().sum();
            let named =
                counts.iter().filter_map(|(id, n)| Some((&image.topic_by_id(*id)?.name, *n)));
            usage.report(&node.warnings, || usage.largest("topic", named));
        }
    }

    /// Records the state or fence that one batch has added to a partition, if any.
    pub(crate) fn count_added(&self, before: ProducerCounts, after: ProducerCounts) {
        if before == after {
            return;
        }
        let mut budget = self.budget.borrow_mut();
        match after.states > before.states {
            true => budget.add(),
            false => budget.add_fence(),
        }
        self.shard.metrics.producer_states.set((budget.states() + budget.fences()) as u64);
    }

    /// Evicts idle producers if new ones have brought the shard near its bound. No partition may be
    /// borrowed.
    pub(crate) fn bound_producers(&self) {
        if self.budget.borrow().has_grown() {
            self.audit_producers_if_due();
        }
    }

    /// Bounds the producers collected from copied batches, which may span a partition's whole
    /// history. Those within the retry window are the latest, and at most as many as the bound.
    pub(crate) fn bound_copied_producers(&self, partition: &Partition) {
        let keep = self.shard.node.config.limits.producer_ids_max.max(COPIED_PRODUCERS_MIN);
        let mut state = partition.state.borrow_mut();
        if state.producers().len() > keep + keep / 8 {
            self.shard
                .metrics
                .producer_state_evictions
                .add(state.evict_producers(Eviction::AllButLatest(keep)) as u64);
            partition.log.evict_all_producers(wall_clock_ms());
        }
        // All of them have the time of the copy, so none is known to be newer.
        if state.producers().counts().fences > keep + keep / 4 && self.may_drop_fences() {
            self.shard
                .metrics
                .producer_fence_evictions
                .add(state.evict_producers(Eviction::FencesBefore(i64::MAX)) as u64);
            partition.log.evict_all_producers(wall_clock_ms());
        }
    }

    /// Removes the producers that were idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&self, partition: &Partition) {
        let idle = self.images.settings().producer_id_expiration;
        let idle_ms = i64::try_from(idle.as_millis()).unwrap_or(i64::MAX);
        if !self.is_restored_within(partition, idle.min(self.retry_window())) {
            partition
                .state
                .borrow_mut()
                .evict_producers(Eviction::ExpiredBefore(self.ago_ms(idle)));
        }
        partition.log.forget_producers(self.shard.node.clock.expiry_ms().saturating_sub(idle_ms));
        self.audit_producers_if_due();
    }

    fn retry_window(&self) -> Duration {
        self.shard.node.config.limits.producer_retry_window
    }

    fn is_restored_within(&self, partition: &Partition, period: Duration) -> bool {
        let since_ms = self.ago_ms(period);
        partition.state.borrow().producers().is_restored_after(since_ms)
    }

    fn audit_producers_if_due(&self) {
        let (now, mut budget) = (Instant::now(), self.budget.borrow_mut());
        if !budget.is_audit_due(now) {
            return;
        }
        let partitions = self.partitions.owned();
        let count = || partitions.iter().map(|p| p.state.borrow().producers().len()).sum::<usize>();
        let mut states = count();
        if budget.is_near_bound(states) {
            self.evict_offset_committers(&partitions);
            states = count();
        }
        let last_appends_ms = partitions
            .iter()
            .flat_map(|p| p.state.borrow().producers().seen_ms().collect::<Vec<i64>>());
        let now_ms = self.clock_ms();
        let (mut evicted, mut spared) = (0, 0);
        if let Some(before_ms) = budget.evict_before_ms(states, last_appends_ms, now_ms) {
            for partition in &partitions {
                if self.is_restored_within(partition, self.retry_window()) {
                    let state = partition.state.borrow();
                    let producers = state.producers();
                    spared += producers.seen_ms().filter(|at| *at < before_ms).count();
                } else {
                    evicted += self.evict_producers(partition, before_ms);
                }
            }
            self.shard.metrics.producer_state_evictions.add(evicted as u64);
            if evicted > 0 && self.eviction_log.is_due(LOG_INTERVAL) {
                tracing::info!(
                    evicted,
                    evicted_total = self.shard.metrics.producer_state_evictions.get(),
                    idle_ms_min = now_ms - before_ms,
                    "evicted idle producer state to stay within millrace.producer.ids.max"
                );
            }
        }
        self.by_topic.take();
        budget.audited(now, states - evicted, spared);
        self.bound_fences(&mut budget, &partitions);
        self.shard.metrics.producer_states.set((budget.states() + budget.fences()) as u64);
    }

    /// These producers were never admitted, and need no retry window.
    fn evict_offset_committers(&self, partitions: &[Rc<Partition>]) {
        let topic = self.images.current().topic(OFFSETS_TOPIC).map(|topic| topic.id);
        for partition in partitions.iter().filter(|it| Some(it.id.topic) == topic) {
            partition.state.borrow_mut().evict_producers(Eviction::Transactional);
        }
    }

    /// An older node would take a missing fence for none.
    fn may_drop_fences(&self) -> bool {
        self.images.current().format_version() >= FormatVersion::V7
    }

    fn bound_fences(&self, budget: &mut ProducerBudget, partitions: &[Rc<Partition>]) {
        let mut fences: usize =
            partitions.iter().map(|p| p.state.borrow().producers().counts().fences).sum();
        let written_ms = partitions
            .iter()
            .flat_map(|p| p.state.borrow().producers().fences_seen_ms().collect::<Vec<i64>>());
        if self.may_drop_fences()
            && let Some(before_ms) =
                budget.drop_fences_before_ms(budget.states(), fences, written_ms)
        {
            for partition in partitions {
                let dropped =
                    partition.state.borrow_mut().evict_producers(Eviction::FencesBefore(before_ms));
                if dropped > 0 {
                    partition.log.evict_all_producers(wall_clock_ms());
                    self.shard.metrics.producer_fence_evictions.add(dropped as u64);
                    fences -= dropped;
                }
            }
        }
        budget.audited_fences(fences);
    }

    fn evict_producers(&self, partition: &Partition, before_ms: i64) -> usize {
        let evicted = partition.state.borrow_mut().evict_producers(Eviction::IdleSince(before_ms));
        if evicted > 0 {
            // The log's own table, for Kafka's snapshot files, ages by client timestamps.
            partition.log.evict_all_producers(wall_clock_ms());
        }
        evicted
    }
}
