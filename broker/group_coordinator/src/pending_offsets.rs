//! Offsets that belong to open transactions and take effect with their commit marker.
//!
//! Compaction keeps the last record of a key, so the latest record in log order must win, whatever
//! the order of the markers. A plain commit or a tombstone therefore drops the key's pending
//! offsets, and a commit marker drops those that precede its own.
//!
//! Invariants: no list is empty, a list has at most one offset per producer, and `by_producer`
//! indexes exactly the stored offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::CommittedOffset;

/// A group id, a topic name and a partition index.
pub(crate) type OffsetKey = (Arc<str>, Arc<str>, i32);

/// The pending offsets of one key with their producer ids, in log order.
pub(crate) type Pending = Vec<(i64, CommittedOffset)>;

/// The pending offsets of all groups of a coordinator.
#[derive(Debug, Default)]
pub(crate) struct PendingOffsets {
    by_key: BTreeMap<OffsetKey, Pending>,
    by_producer: BTreeMap<i64, BTreeSet<OffsetKey>>,
    /// The number of offsets and their memory.
    count: usize,
    pub(crate) bytes: usize,
}

impl PendingOffsets {
    pub(crate) fn contains(&self, group: &Arc<str>, topic: &Arc<str>, partition: i32) -> bool {
        self.count > 0 && self.by_key.contains_key(&(group.clone(), topic.clone(), partition))
    }

    /// Removes and returns a key's pending offsets. Free while no transaction is open.
    pub(crate) fn take(&mut self, group: &str, topic: &str, partition: i32) -> Pending {
        match self.count {
            0 => Pending::new(),
            _ => self.replace((group.into(), topic.into(), partition), Pending::new()),
        }
    }

    /// Adds an offset as the latest of its key, and returns the key's previous list.
    pub(crate) fn push(
        &mut self,
        key: OffsetKey,
        producer: i64,
        offset: CommittedOffset,
    ) -> Pending {
        let mut pending = self.by_key.get(&key).cloned().unwrap_or_default();
        pending.retain(|(other, _)| *other != producer);
        pending.push((producer, offset));
        self.replace(key, pending)
    }

    /// Sets a key's list and returns the previous one.
    pub(crate) fn replace(&mut self, key: OffsetKey, pending: Pending) -> Pending {
        let previous = self.by_key.remove(&key).unwrap_or_default();
        for (producer, offset) in &previous {
            self.count -= 1;
            self.bytes -= key.0.len() + offset.bytes();
            let keys = self.by_producer.entry(*producer).or_default();
            keys.remove(&key);
            if keys.is_empty() {
                self.by_producer.remove(producer);
            }
        }
        for (producer, offset) in &pending {
            self.count += 1;
            self.bytes += key.0.len() + offset.bytes();
            self.by_producer.entry(*producer).or_default().insert(key.clone());
        }
        if !pending.is_empty() {
            self.by_key.insert(key, pending);
        }
        previous
    }

    pub(crate) fn of_producer(&self, producer: i64) -> Vec<(OffsetKey, Pending)> {
        let keys = self.by_producer.get(&producer).into_iter().flatten();
        keys.filter_map(|key| Some((key.clone(), self.by_key.get(key)?.clone()))).collect()
    }

    pub(crate) fn keys_of_group(&self, group: &Arc<str>) -> impl Iterator<Item = &OffsetKey> {
        let from = self.by_key.range((group.clone(), Arc::from(""), i32::MIN)..);
        from.map(|(key, _)| key).take_while(move |key| key.0 == *group)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&OffsetKey, &Pending)> {
        self.by_key.iter()
    }
}
