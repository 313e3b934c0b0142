//! The replicas whose nodes were away when a reassignment ended.
//!
//! Such a replica was in both Raft groups. It may lack the last records of the old group, which the
//! new group's log does not have. Until its node has copied them from another replica
//! (`broker/recovery/src/catch_up/lagging.rs`), it applies no entry of the new group, and is neither
//! in that group's ISR nor its leader.
//!
//! Invariant: a lagging replica is listed under the current group of its partition.

use std::sync::Arc;

use imbl::OrdMap;

use crate::delta::changed_entries;
use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId};
use crate::image::Image;
use crate::record::MetadataRecord;
use crate::redundancy::RedundancyRecord;

type Key = (NodeId, RaftGroupId, PartitionId);

const FIRST_PARTITION: PartitionId = PartitionId { topic: TopicId([0; 16]), index: 0 };

/// The lagging replicas of all nodes.
#[derive(Clone, Debug, Default)]
pub struct LaggingReplicas(OrdMap<Key, ()>);

impl LaggingReplicas {
    /// The partitions that lag on `node`, by group.
    pub fn on(&self, node: NodeId) -> impl Iterator<Item = (RaftGroupId, PartitionId)> {
        let from = self.0.range((node, RaftGroupId(0), FIRST_PARTITION)..);
        from.map_while(move |((on, group, id), ())| (*on == node).then_some((*group, *id)))
    }

    /// Whether the replica of a partition of `group` lags on `node`.
    pub fn contains(&self, node: NodeId, group: RaftGroupId, id: PartitionId) -> bool {
        self.0.contains_key(&(node, group, id))
    }

    /// `nodes` without those on which a partition of `group` lags.
    pub(crate) fn exclude(
        &self,
        group: RaftGroupId,
        id: PartitionId,
        nodes: Arc<[NodeId]>,
    ) -> Arc<[NodeId]> {
        if self.0.is_empty() || nodes.len() == 1 {
            return nodes;
        }
        nodes.iter().copied().filter(|node| !self.contains(*node, group, id)).collect()
    }

    /// The partitions in which a replica has begun or ceased to lag.
    pub(crate) fn changes_since(&self, before: &LaggingReplicas) -> Vec<PartitionId> {
        changed_entries(&before.0, &self.0).map(|((.., id), ..)| *id).collect()
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        for key in self.0.clone().keys().filter(|(.., id)| id.topic == topic) {
            self.0.remove(key);
        }
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.0.keys().map(|(node, _, id)| RedundancyRecord::lagging(*id, *node, true))
    }
}

impl Image {
    /// Whether `node` has to copy a partition before it takes part in `group`. The only voter that
    /// a recovery has left has nothing to copy from.
    pub fn lags_in(&self, group: RaftGroupId, node: NodeId) -> bool {
        let next = self.lagging.0.get_next(&(node, group, FIRST_PARTITION));
        next.is_some_and(|((on, of, _), ())| (*on, *of) == (node, group))
            && self.voters(group).len() > 1
    }

    pub(crate) fn set_lagging(&mut self, id: PartitionId, node: NodeId, is_lagging: bool) {
        let Some(group) = self.group_of(id) else { return };
        if is_lagging {
            self.lagging.0.insert((node, group, id), ());
        } else {
            self.lagging.0.remove(&(node, group, id));
        }
    }

    /// Forgets the lagging replicas of a partition that leaves its group.
    pub(crate) fn end_lagging(&mut self, id: PartitionId) {
        let Some(group) = self.group_of(id).filter(|_| !self.lagging.0.is_empty()) else { return };
        for node in self.voters(group).to_vec() {
            self.lagging.0.remove(&(node, group, id));
        }
    }
}
