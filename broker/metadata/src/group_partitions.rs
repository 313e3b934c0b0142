//! An index from Raft groups to partitions, shared between images.

use imbl::{OrdMap, OrdSet};

use crate::ids::{PartitionId, RaftGroupId, TopicId};
use crate::visits;

/// A set of partitions for each Raft group.
#[derive(Clone, Debug, Default)]
pub struct GroupPartitions {
    /// Holds no empty set.
    by_group: OrdMap<RaftGroupId, OrdSet<PartitionId>>,
}

impl GroupPartitions {
    /// The partitions of `group`, by id.
    pub fn of(&self, group: RaftGroupId) -> impl Iterator<Item = PartitionId> {
        self.by_group.get(&group).into_iter().flatten().copied().inspect(|_| visits::record(1))
    }

    /// The number of partitions of `group`.
    pub fn count(&self, group: RaftGroupId) -> usize {
        self.by_group.get(&group).map_or(0, OrdSet::len)
    }

    /// Whether `group` has a partition of `topic`.
    pub fn has_topic(&self, group: RaftGroupId, topic: TopicId) -> bool {
        let ids = self.by_group.get(&group);
        ids.is_some_and(|ids| ids.range(PartitionId::all_of(topic)).next().is_some())
    }

    pub(crate) fn insert(&mut self, group: RaftGroupId, id: PartitionId) {
        self.by_group.entry(group).or_default().insert(id);
    }

    pub(crate) fn remove(&mut self, group: RaftGroupId, id: PartitionId) {
        let Some(ids) = self.by_group.get_mut(&group) else { return };
        ids.remove(&id);
        if ids.is_empty() {
            self.by_group.remove(&group);
        }
    }
}
