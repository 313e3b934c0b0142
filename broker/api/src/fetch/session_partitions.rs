//! The partitions of a fetch or its session, their order, and those that the next read must visit.
//!
//! Runs on the shard that serves the connection and does no I/O. With a [`SessionWatch`], the cost
//! of a request follows the partitions that it names or that have changed.
//!
//! A backlog in thousands of partitions takes hundreds of full responses. Each of those visits only
//! the partitions whose turn is near, and postpones the others.
//!
//! Invariant: while there is a watch, every partition is idle, due or postponed.

use replica::{Subscription, SubscriptionHandle};
use runtime::time::Instant;

use super::cached_partition::{CachedPartition, PartitionKey, Partitions, SentState};
use super::long_poll::Plan;
use super::session_watch::{ReadConditions, SessionWatch};

/// A read visits this many partitions with a backlog, and two for each in the last response.
const BACKLOGS_READ_MIN: usize = 64;
/// Maximum length of a topic name. Unknown topics are cached too, but never longer names.
const NAME_BYTES_MAX: usize = 249;
/// Each shard's part of a watch takes about the memory of this many partitions.
const PARTITIONS_PER_WATCHED_SHARD: usize = 3;

/// The partitions of one session, or of a fetch without a session.
#[derive(Debug, Default)]
pub struct SessionPartitions {
    pub(super) all: Partitions,
    pub(super) next_rank: u64,
    /// Positions in `all`. Valid, distinct and in read order only after `select_due`.
    due: Vec<u32>,
    /// The positions that `select_due` has left for a later read.
    postponed: Vec<u32>,
    /// The partitions that have returned records since the last selection.
    served: usize,
    /// Boxed to keep the future of every fetch small.
    watch: Option<Box<SessionWatch>>,
}

impl SessionPartitions {
    /// Partitions that are first read in this order.
    pub(super) fn new(mut all: Partitions) -> SessionPartitions {
        for (cached, rank) in all.values_mut().zip(0..) {
            cached.rank = rank;
        }
        SessionPartitions { next_rank: all.len() as u64, all, ..SessionPartitions::default() }
    }

    /// The inverse of [`SessionPartitions::new`].
    pub(super) fn into_ordered(mut self) -> Partitions {
        self.all.sort_by(|_, a, _, b| a.rank.cmp(&b.rank));
        self.all
    }

    /// All partitions, in no particular order.
    pub fn all(&self) -> &Partitions {
        &self.all
    }

    /// The positions of the partitions that were selected for a read, in order.
    pub fn due(&self) -> &[u32] {
        &self.due
    }

    /// The partitions at those positions.
    pub fn selected(&self) -> impl ExactSizeIterator<Item = (&PartitionKey, &CachedPartition)> {
        self.due.iter().map(|position| self.at(*position))
    }

    /// The partition at a valid position.
    pub fn at(&self, position: u32) -> (&PartitionKey, &CachedPartition) {
        self.all.get_index(position as usize).expect("a selected position has a partition")
    }

    /// Whether these partitions may be kept for another request.
    pub(super) fn is_cacheable(&self) -> bool {
        !self.all.is_empty() && !has_long_names(&self.all)
    }

    /// The memory in use, as a number of partitions.
    pub(super) fn size(&self) -> usize {
        let shards = self.watch().map_or(1, SessionWatch::shards);
        self.all.len() + PARTITIONS_PER_WATCHED_SHARD * shards
    }

    pub fn watch(&self) -> Option<&SessionWatch> {
        self.watch.as_deref()
    }

    /// Makes sure of a watch that is valid under `conditions` at time `now`. Every partition becomes
    /// due unless the present watch is valid.
    pub fn keep_watching(
        &mut self,
        conditions: ReadConditions,
        now: Instant,
        subscribe: impl FnOnce() -> Subscription,
    ) {
        match &mut self.watch {
            Some(watch) if watch.is_valid(&conditions, now) => return,
            Some(watch) => watch.renew(conditions),
            None => self.watch = Some(Box::new(SessionWatch::new(subscribe(), conditions))),
        }

        self.served = 0;
        self.mark_all_changed();
    }

    /// Ends the watch, if there is one.
    pub fn stop_watching(&mut self) {
        self.watch = None;
    }

    /// Makes sure that the next selection has every partition that has changed by now, also if its
    /// notification has not arrived.
    pub fn include_changes_in_flight(&mut self) {
        let positions = self.watch().map(SessionWatch::possible_changes).unwrap_or_default();
        for position in positions {
            self.mark_changed(position);
        }
    }

    fn mark_all_changed(&mut self) {
        for cached in self.all.values_mut() {
            cached.idle_offset = None;
        }
        self.consider_all();
    }

    /// Lets the next selection check every partition.
    pub(super) fn consider_all(&mut self) {
        self.postponed.clear();
        self.due.clear();
        self.due.extend(0..self.all.len() as u32);
    }

    /// Adds or updates the partitions of an incremental request, and removes the forgotten ones.
    pub(super) fn update(&mut self, named: Partitions, forgotten: &[PartitionKey]) {
        for (key, mut requested) in named {
            requested.rank = self.next_rank;
            self.next_rank += 1;

            let entry = self.all.entry(key);
            self.due.push(entry.index() as u32);
            entry.and_modify(|cached| cached.update(requested)).or_insert(requested);
        }

        for key in forgotten {
            if let Some(position) = self.all.get_index_of(key) {
                self.remove(position);
            }
        }

        self.release_unused_memory();
    }

    pub(super) fn remove(&mut self, position: usize) {
        self.all.swap_remove_index(position);
        // The last partition has taken this position, which the watch learns from a read.
        self.mark_changed(position as u32);
    }

    /// The cache counts only the current partitions against its memory.
    pub(super) fn release_unused_memory(&mut self) {
        if self.watch().is_some_and(|watch| watch.partitions() > 2 * self.all.len()) {
            self.watch = None;
        }
        if self.all.capacity() > 4 * self.all.len() {
            self.all.shrink_to_fit();
        }
    }

    fn mark_changed(&mut self, position: u32) {
        if let Some((_, cached)) = self.all.get_index_mut(position as usize) {
            cached.idle_offset = None;
            self.due.push(position);
        }
    }

    /// Selects the partitions for the next read. Without a watch, none counts as idle. Only the first
    /// selection after a response with records postpones any.
    pub fn select_due(&mut self) {
        match self.watch.take() {
            Some(watch) => {
                for position in watch.take_changes() {
                    self.mark_changed(position);
                }
                self.watch = Some(watch);
            }
            None => self.mark_all_changed(),
        }
        self.due.extend(std::mem::take(&mut self.postponed));

        let all = &self.all;
        self.due.retain(|at| all.get_index(*at as usize).is_some_and(|(_, it)| !it.is_idle()));
        self.due.sort_by_key(|at| all[*at as usize].rank);
        self.due.dedup();
        self.due.shrink_to(4 * all.len());
        debug_assert_eq!(
            self.due.len(),
            all.values().filter(|cached| !cached.is_idle()).count(),
            "the due partitions must be those that are not idle"
        );

        let served = std::mem::take(&mut self.served);
        if served > 0 {
            self.postpone_after(BACKLOGS_READ_MIN + 2 * served);
        }
    }

    /// Postpones the partitions after this many `backlogs`. With a watch, one without a backlog is due
    /// because it has changed. It stays, since its few records may fit a nearly full response.
    fn postpone_after(&mut self, mut backlogs: usize) {
        let is_postponed = |position: &mut u32| {
            let has_backlog = self.all[*position as usize].has_backlog;
            let is_late = backlogs == 0;
            backlogs = backlogs.saturating_sub(has_backlog.into());
            is_late && (has_backlog || self.watch.is_none())
        };
        self.postponed.extend(self.due.extract_if(.., is_postponed));
    }

    /// Whether the selection is complete only if it fills the response.
    pub fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    /// The subscription that a read of the due partitions must extend, if there is one.
    pub fn subscribe(&mut self, plan: &Plan) -> Option<SubscriptionHandle> {
        let watch = self.watch.as_mut()?;
        Some(watch.extend_to(plan, &self.due))
    }

    /// Extends the selection to all partitions, in order. Returns the previous selection.
    pub fn select_all(&mut self) -> Vec<u32> {
        let mut all: Vec<u32> = (0..self.all.len() as u32).collect();
        all.sort_by_key(|position| self.all[*position as usize].rank);
        std::mem::replace(&mut self.due, all)
    }

    /// Records a read of the due partitions of a full fetch, whose response includes them anyway.
    pub fn record_read(&mut self, read: impl IntoIterator<Item = SentState>) {
        for (position, state) in self.due.iter().zip(read) {
            self.all[*position as usize].remember(&state);
        }
    }

    /// Records a read of the due partitions after which an incremental fetch goes on waiting.
    pub fn record_unsent(&mut self, read: impl IntoIterator<Item = SentState>) {
        for (position, state) in self.due.iter().zip(read) {
            let cached = &mut self.all[*position as usize];
            // A partition that the response must include stays due.
            cached.idle_offset = if cached.differs_from(&state) { None } else { state.end_offset };
        }
    }

    /// Records the response for the due partition at `slot`, and moves the partition to the end of
    /// the order if it returned records. Returns whether the response must include it.
    pub fn record_sent(&mut self, slot: usize, sent: &SentState) -> bool {
        let cached = &mut self.all[self.due[slot] as usize];
        let is_included = cached.differs_from(sent);
        cached.remember(sent);

        if sent.bytes > 0 {
            self.served += 1;
            cached.rank = self.next_rank;
            self.next_rank += 1;
        }
        is_included
    }
}

pub(super) fn has_long_names(partitions: &Partitions) -> bool {
    partitions.keys().any(|key| key.topic_name.len() > NAME_BYTES_MAX)
}
