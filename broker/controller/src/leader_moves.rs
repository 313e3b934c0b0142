//! Gives single partitions another leader, for an operator or because their topic is pinned.
//!
//! The partitions of a Raft group share its leader. A partition therefore changes its leader alone
//! by a reassignment to a group with the same voters in another order, which copies no data. Every
//! replica takes part in that, so all must be in sync. A topic changes its class in the same way.

use metadata::{Image, MetadataRecord, NodeId, PartitionId, PartitionPlacement, Placer, class_of};

use crate::Change;
use crate::maintenance::name_of;

/// The most reassignments that one change begins for pins.
const PIN_MOVES_MAX: usize = 1024;

/// Why a partition cannot get the requested leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaderMoveError {
    #[error("there is no such partition; `millrace topic describe` lists them")]
    Unknown,
    #[error("node {node} has no replica of {partition}; move one there first")]
    NoReplica { partition: String, node: i32 },
    #[error("node {node} is in maintenance; disable that first")]
    Maintenance { node: i32 },
    #[error(
        "{partition} is pinned to the racks {racks}, and node {node} is not in the first of them \
         that has a replica; change millrace.leader.racks first"
    )]
    Pinned { partition: String, node: i32, racks: String },
    #[error("{partition} is being reassigned; wait until that has ended")]
    Moving { partition: String },
    #[error("{partition} needs a leader and all its replicas in sync to change its leader alone")]
    Unhealthy { partition: String },
}

/// The outcome of [`follow_pins`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PinProgress {
    /// The reassignments that begin.
    pub begun: usize,
    /// The other partitions that are not where their pin and their class want them.
    pub waiting: usize,
}

/// Makes `node` the leader and the preferred leader of one partition. A repetition succeeds.
pub fn move_leader(
    image: &Image,
    id: PartitionId,
    node: NodeId,
) -> Change<Result<(), LeaderMoveError>> {
    match plan_leader_move(image, id, node) {
        Ok(records) => Change { records, response: Ok(()) },
        Err(error) => Change { records: Vec::new(), response: Err(error) },
    }
}

fn plan_leader_move(
    image: &Image,
    id: PartitionId,
    node: NodeId,
) -> Result<Vec<MetadataRecord>, LeaderMoveError> {
    let topic = image.topic_by_id(id.topic).ok_or(LeaderMoveError::Unknown)?;
    let placement = image.placement(topic, id.index).ok_or(LeaderMoveError::Unknown)?;
    let (partition, racks) = (name_of(image, id), &topic.config.leader_racks);
    let Some(position) = placement.replicas.iter().position(|replica| *replica == node) else {
        return Err(LeaderMoveError::NoReplica { partition, node: node.0 });
    };
    let mut voters = placement.replicas.to_vec();
    voters[..=position].rotate_right(1);
    let voters = image.in_pinned_order(racks, &voters);
    if image.is_in_maintenance(node) {
        return Err(LeaderMoveError::Maintenance { node: node.0 });
    }
    if voters[0] != node {
        return Err(LeaderMoveError::Pinned { partition, node: node.0, racks: racks.join(",") });
    }
    match image.reassignment_of(id) {
        Some(moving) if image.voters(moving.to) == voters => return Ok(Vec::new()),
        Some(_) => return Err(LeaderMoveError::Moving { partition }),
        None if placement.leader == Some(node) && position == 0 => return Ok(Vec::new()),
        None => {}
    }
    let mut placer = Placer::new(image);
    placer.begin_topic(Some(topic));
    let to =
        is_healthy(image, &placement).then(|| placer.place_under(placement.group, &voters, node));
    let to = to.flatten().ok_or(LeaderMoveError::Unhealthy { partition })?;
    let mut records = placer.take_created();
    records.push(MetadataRecord::BeginReassignment { topic: id.topic, index: id.index, to, id: 0 });
    Ok(records)
}

/// Reorders the replicas of pinned partitions that are not in the order of their racks, and moves
/// partitions to groups of their topic's class. Visits every pinned partition, so call it off the shard.
pub fn follow_pins(image: &Image) -> Change<PinProgress> {
    let (mut placer, mut begun, mut waiting) = (Placer::new(image), Vec::new(), 0);
    let unpinned = image.topics_changing_class().filter(|it| it.config.leader_racks.is_empty());
    for topic in image.pinned_topics().chain(unpinned) {
        let (racks, class) = (&topic.config.leader_racks, topic.config.class);
        for (index, partition) in (0..).zip(topic.partitions.iter()) {
            let (from, voters) = (partition.group, image.voters(partition.group));
            if class_of(from) == class
                && voters.is_sorted_by_key(|node| image.rack_rank(racks, *node))
            {
                continue;
            }
            // A replica that is about to stop would hold the reassignment up.
            let may_move = begun.len() < PIN_MOVES_MAX
                && image.reassignment_of(PartitionId { topic: topic.id, index }).is_none()
                && !voters.iter().any(|node| image.is_in_maintenance(*node))
                && image.placement(topic, index).is_some_and(|it| is_healthy(image, &it));
            let to = may_move.then(|| {
                placer.begin_topic(Some(topic));
                placer.place_in_class(from, &image.in_pinned_order(racks, voters), class)
            });
            match to.flatten() {
                Some(to) => {
                    let topic = topic.id;
                    begun.push(MetadataRecord::BeginReassignment { topic, index, to, id: 0 });
                }
                None => waiting += 1,
            }
        }
    }
    let response = PinProgress { begun: begun.len(), waiting };
    Change { records: [placer.take_created(), begun].concat(), response }
}

fn is_healthy(image: &Image, placement: &PartitionPlacement) -> bool {
    placement.leader.is_some()
        && placement.in_sync.len() == placement.replicas.len()
        && placement.replicas.iter().all(|node| image.is_live(*node))
}
