//! What a node tells its peers about its free space.
//!
//! Peers do not know the node's drives, so the report names the groups and partitions on them.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{PartitionId, RaftGroupId, TopicId};
use serde::{Deserialize, Serialize};

/// A group with more partitions on full drives is reported as wholly full.
const LISTED_PARTITIONS_MAX: usize = 1_024;

/// In a list of full partitions: the node still accepts their entries as a follower. No partition has
/// this id, so release 0.5 ignores it.
const ACCEPTS_ENTRIES: PartitionId = PartitionId { topic: TopicId([0; 16]), index: -1 };

/// The space of a drive, as far as it concerns other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskReport {
    /// Clearly above the reserve.
    Free,
    /// Accepts produce, but is too close to the reserve to take over leadership.
    NearlyFull,
    /// Rejects produce.
    Full,
}

/// The replicas of one group that lack space on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupShortage {
    /// Some are on a drive that is [`DiskReport::NearlyFull`], and none is on a full one.
    NearlyFull,
    /// These are on full drives.
    Full(BTreeSet<PartitionId>),
    /// All of them count as full.
    WhollyFull,
}

impl GroupShortage {
    pub(crate) fn add_full(&mut self, id: PartitionId) {
        match self {
            GroupShortage::NearlyFull => *self = GroupShortage::Full([id].into()),
            GroupShortage::Full(ids) if ids.len() < LISTED_PARTITIONS_MAX => _ = ids.insert(id),
            GroupShortage::Full(_) | GroupShortage::WhollyFull => *self = GroupShortage::WhollyFull,
        }
    }

    /// Notes that no full drive has so little space that its followers drop entries.
    pub(crate) fn set_accepts_entries(&mut self) {
        if let GroupShortage::Full(ids) = self {
            ids.insert(ACCEPTS_ENTRIES);
        }
    }

    fn report(&self) -> DiskReport {
        match self {
            GroupShortage::NearlyFull => DiskReport::NearlyFull,
            GroupShortage::Full(_) | GroupShortage::WhollyFull => DiskReport::Full,
        }
    }
}

/// The space of a node's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceReport {
    /// The drive with the most space. No replica has more.
    pub best_drive: DiskReport,
    /// The groups with replicas that have less, by their numbers.
    pub groups: BTreeMap<u64, GroupShortage>,
}

impl SpaceReport {
    /// The least space among the node's replicas in `group`.
    pub fn of_group(&self, group: RaftGroupId) -> DiskReport {
        self.groups.get(&group.0).map_or(self.best_drive, GroupShortage::report)
    }

    /// The least space among all its replicas.
    pub fn worst(&self) -> DiskReport {
        self.groups.values().map(GroupShortage::report).fold(self.best_drive, DiskReport::max)
    }

    /// Whether its replica of a partition is on a full drive.
    pub(crate) fn is_full(&self, group: RaftGroupId, id: PartitionId) -> bool {
        match self.groups.get(&group.0) {
            Some(GroupShortage::Full(ids)) => ids.contains(&id),
            Some(GroupShortage::WhollyFull) => true,
            Some(GroupShortage::NearlyFull) | None => self.best_drive == DiskReport::Full,
        }
    }

    /// Whether that replica may drop the partition's batches, and with them all later entries.
    pub(crate) fn may_drop(&self, group: RaftGroupId, id: PartitionId) -> bool {
        let shortage = self.groups.get(&group.0);
        let accepts =
            matches!(shortage, Some(GroupShortage::Full(ids)) if ids.contains(&ACCEPTS_ENTRIES));
        self.is_full(group, id) && !accepts
    }
}

impl From<DiskReport> for SpaceReport {
    /// The report of a node whose drives are all alike.
    fn from(best_drive: DiskReport) -> SpaceReport {
        SpaceReport { best_drive, groups: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_lists_the_full_partitions_of_a_group_until_they_are_too_many() {
        let id = |index| PartitionId { topic: TopicId([1; 16]), index };
        let report = |full: usize| {
            let mut shortage = GroupShortage::NearlyFull;
            (0..full).for_each(|index| shortage.add_full(id(index as i32 + 1)));
            SpaceReport { best_drive: DiskReport::Free, groups: [(7, shortage)].into() }
        };
        let (group, other) = (RaftGroupId(7), RaftGroupId(8));
        assert_eq!(report(0).worst(), DiskReport::NearlyFull);
        let listed = report(LISTED_PARTITIONS_MAX);
        assert!(listed.is_full(group, id(1)) && !listed.is_full(group, id(0)));
        assert_eq!(
            [group, other].map(|it| listed.of_group(it)),
            [DiskReport::Full, DiskReport::Free]
        );
        let unlisted = report(LISTED_PARTITIONS_MAX + 1);
        assert!(unlisted.is_full(group, id(0)) && !unlisted.is_full(other, id(0)));
    }
}
