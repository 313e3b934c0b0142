//! Plans the reassignments that raise the replication factor of partitions.

use std::collections::BTreeMap;

use super::placer::{Placer, place_partitions};
use crate::ids::{NodeId, PartitionId, RaftGroupId};
use crate::image::Image;
use crate::record::MetadataRecord;

/// Reassigns `partitions` to the nodes that a new topic of `factor` replicas would get, which takes
/// racks and the balance of leaders into account. A partition is left out unless `has_room` accepts
/// the nodes that would get a new replica of it. `None` if there are too few live nodes.
pub fn raise_replication(
    image: &Image,
    partitions: &[PartitionId],
    factor: usize,
    mut has_room: impl FnMut(Vec<NodeId>) -> bool,
) -> Option<Vec<MetadataRecord>> {
    // A missing replica does not wait for a node that is away, even at the cost of a rack.
    let mut present = image.clone();
    for (node, _) in image.brokers().filter(|(_, node)| node.fenced) {
        present.nodes.remove(node);
    }
    let (mut records, targets) = place_partitions(&present, partitions.len(), factor)?;
    let mut planned = image.clone();
    planned.apply_all(&records).ok()?;
    let mut placer = Placer::new(&planned);
    let mut moves = Vec::new();
    let mut free: BTreeMap<RaftGroupId, usize> = BTreeMap::new();
    targets.iter().for_each(|target| *free.entry(target.group).or_default() += 1);
    for &id in partitions {
        let from = image.group_of(id)?;
        // Of the places that are left, take one that keeps the most replicas where they are.
        let kept = |group: RaftGroupId| {
            planned.voters(group).iter().filter(|node| image.voters(from).contains(node)).count()
        };
        let places = free.iter_mut().filter(|(_, count)| **count > 0);
        let (target, count) = places.max_by_key(|(group, _)| kept(**group))?;
        *count -= 1;
        let replicas = planned.voters(*target);
        let added = replicas.iter().copied().filter(|node| !image.voters(from).contains(node));
        if has_room(added.collect()) {
            let (PartitionId { topic, index }, to) =
                (id, placer.place_reassignment(from, replicas)?);
            moves.push(MetadataRecord::BeginReassignment { topic, index, to, id: 0 });
        }
    }
    if moves.is_empty() {
        return Some(moves);
    }
    records.extend(placer.take_created());
    records.extend(moves);
    Some(records)
}
