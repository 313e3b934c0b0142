//! The group offsets that a recovery has lost, until they are restored from the object store.
//!
//! Invariant: both the times and the end offsets only decrease while a restore is pending. A later
//! restore point lacks the lost groups, and later offsets may have other records than those that a
//! group has processed.

use imbl::OrdMap;

use crate::ids::{PartitionId, TopicId};
use crate::unclean::UncleanRecord;

/// The partitions of `__consumer_offsets` of which no replica has survived.
#[derive(Clone, Debug, Default)]
pub struct LostOffsets {
    until_ms: OrdMap<i32, i64>,
    ends: OrdMap<PartitionId, i64>,
}

impl LostOffsets {
    /// Whether no restore is pending.
    pub fn is_empty(&self) -> bool {
        self.until_ms.is_empty()
    }

    /// The index of each partition, and the time up to which restore points have its groups.
    pub fn partitions(&self) -> impl Iterator<Item = (i32, i64)> {
        self.until_ms.iter().map(|(index, until_ms)| (*index, *until_ms))
    }

    /// Where the surviving records of a recovered partition ended. No group may resume after that.
    pub fn end_of(&self, id: PartitionId) -> Option<i64> {
        self.ends.get(&id).copied()
    }

    pub(crate) fn add(&mut self, index: i32, until_ms: i64) {
        let known = self.until_ms.entry(index).or_insert(until_ms);
        *known = until_ms.min(*known);
    }

    pub(crate) fn limit(&mut self, id: PartitionId, end: i64) {
        if !self.is_empty() {
            self.ends.insert(id, self.end_of(id).map_or(end, |known| known.min(end)));
        }
    }

    pub(crate) fn remove(&mut self, index: i32) {
        self.until_ms.remove(&index);
        if self.is_empty() {
            self.ends.clear();
        }
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        for (id, _) in self.ends.clone().range(PartitionId::all_of(topic)) {
            self.ends.remove(id);
        }
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = UncleanRecord> {
        let LostOffsets { until_ms, ends } = self;
        let lost = until_ms
            .iter()
            .map(|(&index, &until_ms)| UncleanRecord::OffsetsLost { index, until_ms });
        lost.chain(
            ends.iter().map(|(&partition, &end)| UncleanRecord::Recovered { partition, end }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };

    #[test]
    fn the_earliest_time_and_the_lowest_end_stay_until_all_partitions_are_restored() {
        let mut lost = LostOffsets::default();
        lost.limit(ID, 1);
        assert_eq!(lost.end_of(ID), None, "no restore is pending");
        for (index, until_ms, end) in [(3, 100, 20), (3, 200, 50), (4, 300, 30)] {
            lost.add(index, until_ms);
            lost.limit(ID, end);
        }
        assert_eq!(Vec::from_iter(lost.partitions()), [(3, 100), (4, 300)]);
        lost.remove(3);
        assert_eq!(lost.end_of(ID), Some(20));
        lost.remove(4);
        assert_eq!(lost.to_records().count(), 0);
    }
}
