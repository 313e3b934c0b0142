//! What the balancer must know after a controller failover: which reassignments are its own, and
//! what it must leave alone, including the nodes in maintenance.

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId, group_id};
use crate::image::Image;
use crate::reassignment::ReassignmentState;
use crate::record::MetadataRecord;

/// One change of the [`BalancerState`]. Times are wall-clock milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerRecord {
    /// The reassignments that one entry begins are the balancer's.
    Round {
        /// Index of the entry; 0 means this entry.
        id: u64,
        /// Holds that ended before this time are forgotten.
        now_ms: i64,
    },
    /// The balancer does not move these partitions for a while.
    Hold {
        /// Partitions that the balancer or an operator reassigns.
        partitions: Vec<PartitionId>,
        /// The end of the hold.
        until_ms: i64,
    },
    /// An operator has moved all replicas off a node, or has assigned one to it again.
    Drained {
        /// The node.
        node: NodeId,
        /// The broker epoch during which the balancer adds no replica to it; `None` ends that.
        epoch: Option<u64>,
    },
    /// An operator has put a node into maintenance, or has ended that. It outlasts restarts.
    Maintenance {
        /// The node.
        node: NodeId,
        /// Whether the node leads only groups that no other node can lead.
        is_enabled: bool,
    },
    /// A new group is first led by another voter than its first, so that the partitions which are
    /// reassigned to it keep their leader.
    FirstLeader {
        /// The group, which the same entry creates.
        #[serde(with = "group_id")]
        group: RaftGroupId,
        /// The voter.
        node: NodeId,
    },
}

impl BalancerRecord {
    pub(crate) fn first_leader(group: RaftGroupId, node: NodeId) -> MetadataRecord {
        MetadataRecord::Balancer(BalancerRecord::FirstLeader { group, node })
    }

    pub(crate) fn apply_to(&self, image: &mut Image) {
        let state = &mut image.balancer;
        match self {
            BalancerRecord::Round { id, now_ms } => {
                state.round = Some(if *id == 0 { image.index } else { *id });
                let holds = state.held_until_ms.clone();
                for (id, _) in holds.iter().filter(|(_, end)| *end < now_ms) {
                    state.held_until_ms.remove(id);
                }
            }
            BalancerRecord::Hold { partitions, until_ms } => {
                state.held_until_ms.extend(partitions.iter().map(|id| (*id, *until_ms)));
            }
            BalancerRecord::Drained { node, epoch: Some(epoch) } => {
                state.drained.insert(*node, *epoch);
            }
            BalancerRecord::Drained { node, epoch: None } => {
                state.drained.remove(node);
            }
            BalancerRecord::Maintenance { node, is_enabled: true } => {
                state.maintenance.insert(*node);
            }
            BalancerRecord::Maintenance { node, is_enabled: false } => state.end_maintenance(*node),
            BalancerRecord::FirstLeader { group, node } => {
                if let Some(view) = image.groups.get_mut(group) {
                    view.first_leader = Some(*node);
                }
            }
        }
    }
}

/// The balancer's section of the image.
#[derive(Clone, Debug, Default)]
pub struct BalancerState {
    round: Option<u64>,
    held_until_ms: OrdMap<PartitionId, i64>,
    drained: OrdMap<NodeId, u64>,
    maintenance: OrdSet<NodeId>,
}

impl BalancerState {
    /// Whether the balancer began this reassignment.
    pub fn owns(&self, reassignment: &ReassignmentState) -> bool {
        self.round == Some(reassignment.id)
    }

    /// Whether the balancer must not move the partition now.
    pub fn is_held(&self, id: PartitionId, now_ms: i64) -> bool {
        self.held_until_ms.get(&id).is_some_and(|until_ms| now_ms < *until_ms)
    }

    pub(crate) fn end_maintenance(&mut self, node: NodeId) {
        self.maintenance.remove(&node);
    }

    pub(crate) fn forget_topic(&mut self, topic: TopicId) {
        for (id, _) in self.held_until_ms.clone().range(PartitionId::all_of(topic)) {
            self.held_until_ms.remove(id);
        }
    }

    pub(crate) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let BalancerState { round, held_until_ms, drained, maintenance } = self;
        let round = round.map(|id| BalancerRecord::Round { id, now_ms: 0 });
        let holds = held_until_ms.iter().map(|(id, until_ms)| BalancerRecord::Hold {
            partitions: vec![*id],
            until_ms: *until_ms,
        });
        let drained = drained
            .iter()
            .map(|(node, epoch)| BalancerRecord::Drained { node: *node, epoch: Some(*epoch) });
        let maintenance = maintenance
            .iter()
            .map(|node| BalancerRecord::Maintenance { node: *node, is_enabled: true });
        let records = round.into_iter().chain(holds).chain(drained).chain(maintenance);
        records.map(MetadataRecord::Balancer)
    }
}

impl Image {
    /// Whether an operator has drained the node since it last started.
    pub fn is_drained(&self, node: NodeId) -> bool {
        let peering = self.nodes.get(&node).and_then(|node| node.peering.as_ref());
        peering.is_some_and(|peering| self.balancer.drained.get(&node) == Some(&peering.epoch))
    }

    /// Whether an operator has put the node into maintenance.
    pub fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.balancer.maintenance.contains(&node)
    }

    /// The nodes in maintenance, by id.
    pub fn nodes_in_maintenance(&self) -> impl Iterator<Item = NodeId> {
        self.balancer.maintenance.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::RaftGroupId;

    const ID: PartitionId = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };

    fn records() -> [BalancerRecord; 3] {
        [
            BalancerRecord::Round { id: 0, now_ms: 2 },
            BalancerRecord::Hold { partitions: vec![ID], until_ms: 5 },
            BalancerRecord::Drained { node: NodeId(3), epoch: Some(7) },
        ]
    }

    #[test]
    fn the_bytes_of_the_records_are_unchanged() {
        let golden: [&[u8]; 3] =
            [b"\0\0\x04", b"\x01\x01TTTTTTTTTTTTTTTT\x02\x0a", b"\x02\x06\x01\x07"];
        assert_eq!(records().map(|record| postcard::to_vec(&record).unwrap()), golden);
    }

    #[test]
    fn a_snapshot_keeps_the_round_and_the_holds_until_they_end() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, std::sync::Arc::new(config.values));
        let mut restored = image.clone();
        image.index = 9;
        records().iter().for_each(|record| record.apply_to(&mut image));
        for record in image.balancer.to_records() {
            let MetadataRecord::Balancer(record) = record else { panic!("{record:?}") };
            record.apply_to(&mut restored);
        }
        let state = &restored.balancer;
        let begun_by = |id| ReassignmentState { to: RaftGroupId(1), id, sealed: None };
        assert!(state.owns(&begun_by(9)) && !state.owns(&begun_by(10)));
        assert!(state.is_held(ID, 4) && !state.is_held(ID, 5));
        BalancerRecord::Round { id: 0, now_ms: 6 }.apply_to(&mut restored);
        assert_eq!(restored.balancer.to_records().count(), 2, "the hold is forgotten");
    }
}
