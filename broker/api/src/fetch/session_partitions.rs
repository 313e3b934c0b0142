//! The partitions of a fetch session, their order, and those that the next read must visit.
//!
//! Runs on the shard that serves the connection and does no I/O. With a [`SessionWatch`], the cost
//! of a request follows the partitions that it names or that have changed.
//!
//! A backlog in thousands of partitions takes hundreds of full responses. Each of those visits only
//! the partitions whose turn is near, and postpones the others.
//!
//! Invariant: while there is a watch, every partition is idle, due or postponed.

use replica::WatchId;

use super::cached_partition::{PartitionKey, Partitions, SentState};
use super::long_poll::Plan;
use super::session_watch::SessionWatch;

/// A read visits this many partitions with a backlog, and two for each in the last response.
const BACKLOGS_READ_MIN: usize = 64;

/// The partitions of one session.
#[derive(Debug, Default)]
pub struct SessionPartitions {
    all: Partitions,
    next_rank: u64,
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
        all.values_mut().zip(0..).for_each(|(cached, rank)| cached.rank = rank);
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

    pub fn watch(&self) -> Option<&SessionWatch> {
        self.watch.as_deref()
    }

    /// Replaces the watch, which makes every partition due.
    pub fn set_watch(&mut self, watch: Option<SessionWatch>) {
        if watch.is_some() {
            self.served = 0;
        }
        self.postponed.clear();
        self.watch = watch.map(Box::new);
        self.all.values_mut().for_each(|cached| cached.idle_offset = None);
        self.due = (0..self.all.len() as u32).collect();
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
            if let Some((position, ..)) = self.all.swap_remove_full(key) {
                // The last partition has taken this position, which the watch learns from a read.
                self.mark_changed(position as u32);
            }
        }
        // The cache counts only the session's current partitions against its memory.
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
                watch.take_changes().for_each(|position| self.mark_changed(position));
                self.watch = Some(watch);
            }
            None => self.set_watch(None),
        }
        self.due.extend(std::mem::take(&mut self.postponed));
        let all = &self.all;
        self.due.retain(|at| all.get_index(*at as usize).is_some_and(|(_, it)| !it.is_idle()));
        self.due.sort_by_key(|at| all[*at as usize].rank);
        self.due.dedup();
        self.due.shrink_to(4 * all.len());
        if let served @ 1.. = std::mem::take(&mut self.served) {
            self.postpone_after(BACKLOGS_READ_MIN + 2 * served);
        }
    }

    /// Postpones the partitions after this many `backlogs`. With a watch, one without a backlog is due
    /// because it has changed. It stays, since its few records may fit a nearly full response.
    fn postpone_after(&mut self, mut backlogs: usize) {
        let is_postponed = |position: &mut u32| {
            let (has_backlog, is_late) = (self.all[*position as usize].has_backlog, backlogs == 0);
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
    pub fn subscribe(&mut self, plan: &Plan) -> Option<WatchId> {
        Some(self.watch.as_mut()?.extend_to(plan, &self.due))
    }

    /// Records a read of the due partitions after which the fetch goes on waiting.
    pub fn record_unsent(&mut self, read: impl IntoIterator<Item = SentState>) {
        for (position, state) in self.due.iter().zip(read) {
            let cached = &mut self.all[*position as usize];
            cached.idle_offset = state.end_offset.filter(|_| !cached.differs_from(&state));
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
