//! Turns an image and a measurement into the planner's model, and the planner's moves back.
//!
//! The planner may use the automatic replica lists and the lists in use, each in all its rotations,
//! so that any replica can become the leader. That bounds the groups of a replication factor R by
//! R times nodes times shards. Each distinct pin of leaders to racks adds the lists in its order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use balancer::{Goal, Limits, Loads, Model, Move, Node, Partition, Planner, ReplicaList};
use config::BalancerConfig;
use metadata::{
    Image, METADATA_GROUP, NodeId, PartitionId, PartitionPlacement, RaftGroupId, replica_lists,
};

use super::measurement::Measurement;

/// A move in terms that outlast one model.
#[derive(Clone, Debug)]
pub(super) struct PlannedMove {
    pub id: PartitionId,
    pub from: RaftGroupId,
    pub replicas: Vec<NodeId>,
    pub slot: usize,
    pub goal: Goal,
    pub begins_swap: bool,
}

/// A planner with the meaning of its indexes.
pub(super) struct Survey {
    pub image: Arc<Image>,
    pub measurement: Measurement,
    pub planner: Planner,
    /// The loads before any move.
    pub loads: Loads,
    pub nodes: Vec<NodeId>,
    /// Both sorted.
    lists: Vec<Vec<NodeId>>,
    partitions: Vec<PartitionId>,
}

impl Survey {
    /// Visits every partition, so call it off the shard.
    pub fn new(image: Arc<Image>, measurement: Measurement, now_ms: i64) -> Survey {
        let config = BalancerConfig::of(image.defaults());
        let nodes: Vec<NodeId> = image.brokers().map(|(id, _)| *id).collect();
        let pins = image.pinned_topics().map(|topic| &topic.config.leader_racks[..]);
        let pins: Vec<&[String]> = pins.collect::<BTreeSet<_>>().into_iter().collect();
        let lists = candidate_lists(&image, &nodes, &pins);
        let names: Vec<Vec<NodeId>> = lists.keys().cloned().collect();
        let mut partitions = BTreeMap::new();
        for topic in image.topics() {
            let is_excluded = config.excludes(&topic.name);
            let pin = pins.binary_search(&&topic.config.leader_racks[..]).ok();
            let placements =
                (0..topic.partitions.len() as i32).filter_map(|it| image.placement(topic, it));
            for placement in placements {
                // Not found if a replica is on a node that is no longer registered.
                let Ok(list) = names.binary_search_by(|it| it[..].cmp(&placement.replicas)) else {
                    continue;
                };
                let usage = measurement.partitions.get(&placement.id).copied().unwrap_or_default();
                let partition = Partition {
                    list,
                    position: placement.group.0 - 1,
                    bytes_in_per_second: usage.rate_in,
                    bytes_out_per_second: usage.rate_out,
                    size_bytes: usage.size_bytes,
                    is_movable: is_healthy(&placement)
                        && !is_excluded
                        && !image.balancer.is_held(placement.id, now_ms),
                    pin,
                };
                partitions.insert(placement.id, partition);
            }
        }
        let node = |id: &NodeId| Node {
            rack: image.nodes[id].rack.as_deref().map(str::to_owned),
            shards: image.shards_of(*id),
            disk: measurement.disks.get(id).copied(),
            replicas_free: image.partitions_max(*id).saturating_sub(image.replicas_on(*id)),
            is_drained: image.is_drained(*id),
        };
        let (ids, partitions) = partitions.into_iter().unzip();
        let ranks = |racks| nodes.iter().map(|node| image.rack_rank(racks, *node)).collect();
        let model = Model {
            pins: pins.into_iter().map(ranks).collect(),
            nodes: nodes.iter().map(node).collect(),
            lists: lists.into_values().collect(),
            partitions,
        };
        let is_paused = obstacle(&image).is_some() || measurement.silent.is_some();
        let limits = Limits {
            threshold: f64::from(config.threshold_percent) / 100.0,
            moves_max: if is_paused { 0 } else { config.moves_max },
            copy_bytes_per_second: config.bytes_per_second as f64,
            disk_reserve_percent: config.disk_reserve_percent,
        };
        let planner = Planner::new(model, limits);
        let loads = planner.loads().clone();
        Survey { image, measurement, planner, loads, nodes, lists: names, partitions: ids }
    }

    /// Plans those moves of an earlier plan that are still allowed and useful.
    pub fn confirm(&mut self, earlier: &[PlannedMove]) {
        for together in earlier.chunk_by(|one, _| one.begins_swap) {
            let moves: Option<Vec<Move>> = together.iter().map(|it| self.index(it)).collect();
            if let Some(moves) = moves {
                self.planner.try_moves(&moves);
            }
        }
    }

    /// The move in terms of this model; `None` if its partition or its target has changed.
    fn index(&self, planned: &PlannedMove) -> Option<Move> {
        let PlannedMove { id, from, slot, goal, begins_swap, .. } = *planned;
        let partition = self.partitions.binary_search(&id).ok()?;
        let list = self.lists.binary_search(&planned.replicas).ok()?;
        let is_valid = self.image.group_of(id) == Some(from)
            && slot < self.image.slot_count(&planned.replicas);
        is_valid.then_some(Move { partition, list, slot, goal, begins_swap })
    }

    /// The plan so far.
    pub fn moves(&self) -> Vec<PlannedMove> {
        let planned = |step: &Move| {
            let id = self.partitions[step.partition];
            let (from, replicas) = (self.image.group_of(id)?, self.lists[step.list].clone());
            let Move { slot, goal, begins_swap, .. } = *step;
            Some(PlannedMove { id, from, replicas, slot, goal, begins_swap })
        };
        self.planner.moves().iter().filter_map(planned).collect()
    }
}

/// Whether a partition has a leader, and all its replicas are in sync.
pub(super) fn is_healthy(placement: &PartitionPlacement) -> bool {
    placement.leader.is_some() && placement.in_sync.len() == placement.replicas.len()
}

/// Why nothing may be moved now. The load of a cluster in motion, or without one of its nodes,
/// says little about the load that it will have.
pub(super) fn obstacle(image: &Image) -> Option<String> {
    if let Some((node, _)) = image.brokers().find(|(_, node)| node.fenced) {
        return Some(format!("node {} is down", node.0));
    }
    if let Some(node) = image.nodes_in_maintenance().next() {
        return Some(format!("node {} is in maintenance", node.0));
    }
    let moving = image.reassignments.len();
    (moving > 0).then(|| format!("{moving} partitions are being reassigned"))
}

fn candidate_lists(
    image: &Image,
    nodes: &[NodeId],
    pins: &[&[String]],
) -> BTreeMap<Vec<NodeId>, ReplicaList> {
    let groups = || image.groups.iter().filter(|(id, _)| **id != METADATA_GROUP);
    let used = groups().filter(|(id, _)| image.partitions().count(**id) > 0);
    let used: BTreeSet<Vec<NodeId>> = used.map(|(_, group)| group.voters.to_vec()).collect();
    let factors: BTreeSet<usize> = used.iter().map(Vec::len).collect();
    let automatic = factors.into_iter().flat_map(|factor| replica_lists(image, factor));
    let all = used.into_iter().map(|list| (list, false)).chain(automatic.map(|list| (list, true)));
    let mut lists = BTreeMap::new();
    for (mut list, is_open) in all {
        for _ in 0..list.len() {
            list.rotate_left(1);
            let pinned = pins.iter().map(|racks| image.in_pinned_order(racks, &list));
            for list in pinned.chain([list.clone()]) {
                let indexes = list.iter().map(|node| nodes.binary_search(node).ok());
                let Some(nodes) = indexes.collect() else { continue };
                let positions = (0..image.slot_count(&list) as u64).collect();
                lists.insert(list, ReplicaList { nodes, positions, is_open });
            }
        }
    }
    // On a node whose shards do not divide the slots, the shard depends on the group's number.
    for (id, group) in groups() {
        if let Some(list) = lists.get_mut(&group.voters[..]) {
            list.positions[image.slot_of(*id)] = id.0 - 1;
        }
    }
    lists
}
