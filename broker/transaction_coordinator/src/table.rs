//! The transactional ids of one coordinator, indexed so that no periodic check scans them all.
//!
//! Invariant: every id is in exactly one of `open` and `idle`, and `bytes` is the sum of their
//! estimated memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_core::Ticket;

use crate::record::partitions_bytes;
use crate::{ListFilter, Listing, Transaction};

/// Approximate memory of an id without its name and partitions, including the indexes.
const ENTRY_BYTES: usize = 384;
/// Approximate memory per topic of a transaction, in addition to its size in a record.
const TOPIC_BYTES: usize = 160;

/// A transaction with its volatile state.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) transaction: Transaction,
    /// The append that stores this state; 0 if it was loaded.
    pub(crate) ticket: Ticket,
    /// Monotonic time at which an ongoing transaction times out.
    pub(crate) timeout_at: i64,
}

/// Counts of a coordinator's state, for metrics.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub transactional_ids: usize,
    pub open_transactions: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    entries: BTreeMap<Arc<str>, Entry>,
    /// Ids with an open transaction, by start time.
    open: BTreeSet<(i64, Arc<str>)>,
    /// The other ids, by the time of their last change.
    idle: BTreeSet<(i64, Arc<str>)>,
    bytes: usize,
}

impl Table {
    pub(crate) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id)
    }

    /// Stores or removes an entry and returns the previous one.
    pub(crate) fn replace(&mut self, id: &Arc<str>, entry: Option<Entry>) -> Option<Entry> {
        // Reusing the stored name keeps one copy of it.
        let (id, previous) = match self.entries.remove_entry(id) {
            Some((id, previous)) => (id, Some(previous)),
            None => (id.clone(), None),
        };
        if let Some(Entry { transaction, .. }) = &previous {
            self.bytes -= memory_bytes(&id, transaction);
            let (index, time_ms) = self.index_of(transaction);
            index.remove(&(time_ms, id.clone()));
        }
        if let Some(entry) = entry {
            self.bytes += memory_bytes(&id, &entry.transaction);
            let (index, time_ms) = self.index_of(&entry.transaction);
            index.insert((time_ms, id.clone()));
            self.entries.insert(id, entry);
        }
        previous
    }

    pub(crate) fn set_timeout(&mut self, id: &str, timeout_at: impl FnOnce(&Transaction) -> i64) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.timeout_at = timeout_at(&entry.transaction);
        }
    }

    pub(crate) fn open_ids(&self) -> Vec<Arc<str>> {
        self.open.iter().map(|(_, id)| id.clone()).collect()
    }

    /// The id that has been idle the longest, if its last change was at or before `time_ms`.
    pub(crate) fn idle_since(&self, time_ms: i64) -> Option<Arc<str>> {
        self.idle.first().filter(|(update_ms, _)| *update_ms <= time_ms).map(|(_, id)| id.clone())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats { transactional_ids: self.entries.len(), open_transactions: self.open.len() }
    }

    pub(crate) fn list(&self, filter: &ListFilter, now_ms: i64) -> Vec<Listing> {
        let listing = |(id, entry): (&Arc<str>, &Entry)| {
            let Transaction { state, producer, start_ms, .. } = entry.transaction;
            let is_selected = filter.states.as_ref().is_none_or(|states| states.contains(&state))
                && filter.producer_ids.as_ref().is_none_or(|ids| ids.contains(&producer.id))
                && filter.duration_ms.is_none_or(|ms| now_ms.saturating_sub(start_ms) > ms);
            is_selected.then(|| Listing {
                transactional_id: id.clone(),
                producer_id: producer.id,
                state,
            })
        };
        self.entries.iter().filter_map(listing).collect()
    }

    fn index_of(&mut self, transaction: &Transaction) -> (&mut BTreeSet<(i64, Arc<str>)>, i64) {
        match transaction.state.is_open() {
            true => (&mut self.open, transaction.start_ms),
            false => (&mut self.idle, transaction.update_ms),
        }
    }
}

/// The estimated memory of a transactional id.
pub(crate) fn memory_bytes(id: &str, transaction: &Transaction) -> usize {
    let partitions = &transaction.partitions;
    id_bytes(id) + partitions.len() * TOPIC_BYTES + 2 * partitions_bytes(partitions)
}

/// The estimated memory of a transactional id without partitions.
pub(crate) fn id_bytes(id: &str) -> usize {
    ENTRY_BYTES + id.len()
}
