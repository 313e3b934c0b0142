//! Plans the moves between shards that spread every topic over the shards of its nodes.
//!
//! Each partition in turn is placed again by the rule for new partitions, among the groups that
//! have its replica list, so no data is copied. A move lowers a sum of squares of the counts by
//! shard, which is why the passes end and a balanced cluster gets an empty plan.

use super::placer::Placer;
use crate::ids::{PartitionId, RaftGroupId};
use crate::image::{Image, hosting_shard};

/// A pass visits every partition. Two or three are usually enough.
const PASSES_MAX: usize = 8;

/// A partition that changes its shard and keeps its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedHandover {
    /// The partition.
    pub id: PartitionId,
    /// Its present group.
    pub from: RaftGroupId,
    /// Its new slot in the replica list of that group.
    pub slot: usize,
}

/// Leaves out partitions that are being reassigned or that have a replica on a fenced node.
pub fn plan_handovers(image: &Image) -> Vec<PlannedHandover> {
    let mut placer = Placer::new(image);
    let mut planned: Vec<Vec<RaftGroupId>> =
        image.topics().map(|topic| topic.partitions.iter().map(|it| it.group).collect()).collect();
    for _ in 0..PASSES_MAX {
        let mut has_moved = false;
        for (topic, groups) in image.topics().zip(&mut planned) {
            placer.begin_topic(Some(topic));
            for ((index, partition), group) in (0..).zip(topic.partitions.iter()).zip(groups) {
                let voters = image.voters(partition.group);
                if image.reassignment_of(PartitionId { topic: topic.id, index }).is_none()
                    && voters.iter().all(|node| image.is_live(*node))
                {
                    let better = placer.place_again(voters, *group);
                    has_moved |= std::mem::replace(group, better) != better;
                }
            }
        }
        if !has_moved {
            break;
        }
    }
    let mut moves = Vec::new();
    for (topic, groups) in image.topics().zip(planned) {
        for ((index, partition), to) in (0..).zip(topic.partitions.iter()).zip(groups) {
            let (id, from) = (PartitionId { topic: topic.id, index }, partition.group);
            let slot = hosting_shard(to, image.slot_count(image.voters(from))).index();
            if slot != image.slot_of(from) {
                moves.push(PlannedHandover { id, from, slot });
            }
        }
    }
    moves
}
