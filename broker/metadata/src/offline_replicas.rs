//! Which replicas are offline, and what follows for the ISR and the leader of their partitions.
//!
//! This part of the image is volatile, like group leadership: each node announces its own offline
//! replicas (`broker/recovery/src/offline/announcer.rs`). A node with an offline replica still votes in the
//! partition's Raft group, so the group's ISR includes it and the partition's ISR does not.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;

use crate::ids::{NodeId, PartitionId, RaftGroupId};
use crate::image::{Image, PartitionPlacement};

/// The offline replicas of one node, each with its Raft group.
pub type OfflineSet = BTreeMap<PartitionId, RaftGroupId>;

/// The offline replicas of all nodes.
#[derive(Clone, Debug, Default)]
pub struct OfflineReplicas {
    /// Holds no empty set.
    by_node: OrdMap<NodeId, Arc<NodeReplicas>>,
}

#[derive(Debug)]
struct NodeReplicas {
    partitions: OfflineSet,
    count_by_group: BTreeMap<RaftGroupId, usize>,
}

impl OfflineReplicas {
    /// Replaces the offline replicas of `node`.
    pub fn set(&mut self, node: NodeId, partitions: OfflineSet) {
        if partitions.is_empty() {
            self.by_node.remove(&node);
            return;
        }
        let mut count_by_group = BTreeMap::new();
        for group in partitions.values() {
            *count_by_group.entry(*group).or_default() += 1;
        }
        self.by_node.insert(node, Arc::new(NodeReplicas { partitions, count_by_group }));
    }

    /// The nodes that have offline replicas.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.by_node.keys().copied()
    }

    /// The offline replicas of `node`.
    pub fn of(&self, node: NodeId) -> &OfflineSet {
        static NONE: OfflineSet = OfflineSet::new();
        self.by_node.get(&node).map_or(&NONE, |replicas| &replicas.partitions)
    }

    /// Whether the replica of `partition` on `node` is offline.
    pub fn contains(&self, node: NodeId, partition: PartitionId) -> bool {
        self.of(node).contains_key(&partition)
    }

    /// Whether any replica of `partition` is offline.
    pub fn affects(&self, partition: PartitionId) -> bool {
        let contains = |replicas: &Arc<NodeReplicas>| replicas.partitions.contains_key(&partition);
        !self.by_node.is_empty() && self.by_node.values().any(contains)
    }

    /// The number of offline replicas on `node`.
    pub fn count_on(&self, node: NodeId) -> usize {
        self.of(node).len()
    }

    /// The number of partitions of `group` that are offline on `node`.
    pub fn count(&self, group: RaftGroupId, node: NodeId) -> usize {
        let replicas = self.by_node.get(&node);
        replicas.and_then(|replicas| replicas.count_by_group.get(&group)).copied().unwrap_or(0)
    }

    /// `nodes` without those on which `partition` is offline.
    pub fn exclude(&self, partition: PartitionId, nodes: Arc<[NodeId]>) -> Arc<[NodeId]> {
        if !self.affects(partition) {
            return nodes;
        }
        nodes.iter().copied().filter(|node| !self.contains(*node, partition)).collect()
    }
}

impl Image {
    /// The replicas to report as offline: those of fenced nodes, and those whose files failed.
    pub fn offline_replicas(&self, placement: &PartitionPlacement) -> Vec<NodeId> {
        let replicas = self.reported_replicas(placement.id, &placement.replicas);
        let is_offline =
            |node: &NodeId| self.is_fenced(*node) || self.offline.contains(*node, placement.id);
        replicas.iter().copied().filter(is_offline).collect()
    }

    /// The in-sync voter of `group` with the fewest offline replicas in it, if it has fewer than
    /// the current leader.
    pub fn better_leader(&self, group: RaftGroupId) -> Option<NodeId> {
        self.better_leader_among(group, |_| true)
    }

    /// As [`Image::better_leader`], among the eligible nodes.
    pub fn better_leader_among(
        &self,
        group: RaftGroupId,
        is_eligible: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let view = self.groups.get(&group)?;
        let count = |node: &NodeId| self.offline.count(group, *node);
        let candidates =
            view.in_sync().iter().copied().filter(|node| self.is_live(*node) && is_eligible(*node));
        let (best, leader) = (candidates.min_by_key(count)?, view.leader?);
        (count(&best) < count(&leader)).then_some(best)
    }

    /// The node that serves clients of a partition.
    ///
    /// A group has one leader for all its partitions. When every candidate has some offline
    /// replica in the group, the leader also serves the partitions that are offline on it,
    /// provided that another replica of them is in sync.
    pub fn serving_leader(&self, placement: &PartitionPlacement) -> Option<NodeId> {
        let leader = placement.leader.filter(|leader| self.is_live(*leader))?;
        let serves = !self.offline.contains(leader, placement.id)
            || !placement.in_sync.is_empty() && self.better_leader(placement.group).is_none();
        (serves && (leader == self.node || !self.has_stopped(placement))).then_some(leader)
    }

    /// A leader that loses its majority steps down without a successor that would announce it.
    /// Neither sign is enough alone: clients may reach a silent leader, and fenced nodes may replicate.
    fn has_stopped(&self, placement: &PartitionPlacement) -> bool {
        let live = || placement.replicas.iter().filter(|node| self.is_live(**node)).count();
        self.silent_leaders.contains(&placement.group) && 2 * live() <= placement.replicas.len()
    }
}

#[cfg(test)]
mod tests {
    use config::NodeConfig;

    use super::*;
    use crate::group_leaders::LeaderAnnouncement;
    use crate::ids::TopicId;
    use crate::record::{MetadataRecord, PartitionRecord};

    const GROUP: RaftGroupId = RaftGroupId(1);
    const TOPIC: TopicId = TopicId([7; 16]);

    /// Node 1 of three leads a group of three partitions; `offline` lists (node, partition).
    fn image(offline: &[(i32, i32)]) -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let voters = [1, 2, 3].map(NodeId).to_vec();
        for node in voters.iter().copied() {
            let register = MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] };
            image.apply(&register).unwrap();
            let own = offline.iter().filter(|(on, _)| *on == node.0);
            let own = own.map(|(_, index)| (PartitionId { topic: TOPIC, index: *index }, GROUP));
            image.offline.set(node, own.collect());
        }
        image.apply(&MetadataRecord::CreateRaftGroup { group: GROUP, voters }).unwrap();
        let partitions = vec![PartitionRecord { group: GROUP, epoch_base: 0 }; 3];
        let (topic, name) = (TOPIC, "t".to_owned());
        let create = MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] };
        image.apply(&create).unwrap();
        image.note_leader(LeaderAnnouncement {
            group: 1,
            leader: Some(NodeId(1)),
            term: 1,
            isr: None,
        });
        image
    }

    /// Leader, ISR and offline replicas of a partition.
    fn describe(image: &Image, index: i32) -> (Option<i32>, Vec<i32>, Vec<i32>) {
        let placement = image.placement_by_id(PartitionId { topic: TOPIC, index }).unwrap();
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        let leader = image.serving_leader(&placement).map(|node| node.0);
        (leader, ids(&placement.in_sync), ids(&image.offline_replicas(&placement)))
    }

    #[test]
    fn an_offline_follower_leaves_the_isr_of_that_partition_only() {
        let image = image(&[(2, 0)]);
        assert_eq!(describe(&image, 0), (Some(1), vec![1, 3], vec![2]));
        assert_eq!(describe(&image, 1), (Some(1), vec![1, 2, 3], vec![]));
        assert_eq!(image.better_leader(GROUP), None);
    }

    #[test]
    fn leadership_belongs_to_the_node_with_the_fewest_offline_replicas() {
        let image = image(&[(1, 0), (2, 1)]);
        assert_eq!(image.better_leader(GROUP), Some(NodeId(3)));
        assert_eq!(describe(&image, 0), (None, vec![2, 3], vec![1]));
    }

    #[test]
    fn a_leader_that_no_node_can_improve_on_serves_its_offline_partition() {
        let image = image(&[(1, 0), (2, 1), (3, 2)]);
        assert_eq!(image.better_leader(GROUP), None);
        assert_eq!(describe(&image, 0), (Some(1), vec![2, 3], vec![1]));
    }

    #[test]
    fn a_partition_without_an_online_replica_has_no_leader() {
        let image = image(&[(1, 0), (2, 0), (3, 0)]);
        assert_eq!(describe(&image, 0), (None, vec![], vec![1, 2, 3]));
        assert_eq!(describe(&image, 1).0, Some(1));
    }
}
