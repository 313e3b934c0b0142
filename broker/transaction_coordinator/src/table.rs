//! The transactional ids of one coordinator, indexed so that no periodic check scans them all.
//!
//! Invariant: every id is in exactly one of `open` and `idle`, and holds its estimated memory in
//! the node's pools.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_core::Ticket;
use limiter::{Holder, Holding, Requester};

use crate::record::partitions_bytes;
use crate::{ListFilter, Listing, Settings, Transaction};

/// Approximate memory of an id without its name and partitions, including the indexes.
const ENTRY_BYTES: usize = 512;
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

/// An entry with its memory, which counts for the client that created the id.
#[derive(Debug)]
struct Held {
    entry: Entry,
    of_id: Holding,
    of_partitions: Option<Holding>,
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    entries: BTreeMap<Arc<str>, Held>,
    /// Ids with an open transaction, by start time.
    open: BTreeSet<(i64, Arc<str>)>,
    /// The other ids, by the time of their last change.
    idle: BTreeSet<(i64, Arc<str>)>,
}

impl Table {
    pub(crate) fn get(&self, id: &str) -> Option<&Entry> {
        self.entries.get(id).map(|it| &it.entry)
    }

    /// Stores or removes an entry.
    pub(crate) fn replace(
        &mut self,
        id: &Arc<str>,
        entry: Option<Entry>,
        settings: &Settings,
        requester: &Requester,
    ) {
        // Reusing the stored name keeps one copy of it.
        let (id, previous) = match self.entries.remove_entry(id) {
            Some((id, previous)) => (id, Some(previous)),
            None => (id.clone(), None),
        };
        if let Some(previous) = &previous {
            let (index, time_ms) = self.index_of(&previous.entry.transaction);
            index.remove(&(time_ms, id.clone()));
        }
        let Some(entry) = entry else { return };
        let (of_id, mut of_partitions) = match previous {
            Some(previous) => (previous.of_id, previous.of_partitions),
            None => (settings.ids_pool.hold(id_bytes(&id), requester.holder_of(&id)), None),
        };
        let bytes = list_bytes(&entry.transaction);
        settings.partitions_pool.track(&mut of_partitions, bytes, || of_id.holder());
        let (index, time_ms) = self.index_of(&entry.transaction);
        index.insert((time_ms, id.clone()));
        self.entries.insert(id, Held { entry, of_id, of_partitions });
    }

    pub(crate) fn set_timeout(&mut self, id: &str, timeout_at: impl FnOnce(&Transaction) -> i64) {
        if let Some(Held { entry, .. }) = self.entries.get_mut(id) {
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

    pub(crate) fn holder(&self, id: &str) -> Holder {
        self.entries.get(id).map(|it| it.of_id.holder()).unwrap_or_default()
    }

    pub(crate) fn stats(&self) -> Stats {
        Stats { transactional_ids: self.entries.len(), open_transactions: self.open.len() }
    }

    pub(crate) fn list(&self, filter: &ListFilter, now_ms: i64) -> Vec<Listing> {
        let listing = |(id, Held { entry, .. }): (&Arc<str>, &Held)| {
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

/// The estimated memory of a transaction's partition list.
pub(crate) fn list_bytes(transaction: &Transaction) -> usize {
    match transaction.partitions.len() {
        0 => 0,
        topics => topics * TOPIC_BYTES + 2 * partitions_bytes(&transaction.partitions),
    }
}

/// The estimated memory of a transactional id without partitions.
pub(crate) fn id_bytes(id: &str) -> usize {
    ENTRY_BYTES + id.len()
}
