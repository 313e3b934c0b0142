//! What clients and peers get from an offline replica.

use context::Images;

use crate::acks::append_error::AppendError;
use crate::acks::append_part::Origin;
use crate::partitions::partition::Partition;

/// Whether requests for the partition get KAFKA_STORAGE_ERROR here: the replica is offline,
/// and this node is not the leader that has to serve it nevertheless
/// (`Image::serving_leader`).
pub(crate) fn rejects_as_offline(images: &Images, partition: &Partition) -> bool {
    if !partition.is_offline() {
        return false;
    }
    let image = images.current();
    let leader = image.placement_by_id(partition.id).and_then(|it| image.serving_leader(&it));
    leader != Some(image.node) || !image.offline.contains(image.node, partition.id)
}

/// Enforces `min.insync.replicas` for a partition with offline replicas, which the ISR of its
/// Raft group still includes.
pub(crate) fn check_online_replicas(
    images: &Images,
    partition: &Partition,
    origin: Origin,
) -> Result<(), AppendError> {
    let image = images.borrow();
    if !matches!(origin, Origin::Client { all: true, .. }) || !image.offline.affects(partition.id) {
        return Ok(());
    }
    let Some(placement) = image.placement_by_id(partition.id) else { return Ok(()) };
    let required = partition.state.borrow().config().min_insync_replicas;
    let required = usize::try_from(required).unwrap_or(1).min(placement.replicas.len());
    match placement.in_sync.len() < required {
        true => Err(AppendError::NotEnoughReplicas),
        false => Ok(()),
    }
}
