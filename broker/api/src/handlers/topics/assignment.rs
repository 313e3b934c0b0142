//! Manual replica assignments, and the errors for partitions that cannot be placed.

use std::collections::BTreeSet;

use metadata::{Image, NodeId, PartitionRecord, Placer, shard_with_id};
use protocol::ErrorCode;
use protocol::messages::BrokerId;

use super::ApiError;

/// Places one partition with this many replicas.
pub(super) fn place(
    image: &Image,
    placer: &mut Placer<'_>,
    replicas: usize,
) -> Result<PartitionRecord, ApiError> {
    placer.place(replicas).ok_or_else(|| {
        let registered = image.brokers().count();
        let reason = match registered < replicas {
            true => format!(
                "{registered} broker(s) are registered or some brokers have all their log directories \
                 cordoned"
            ),
            false => format!(
                "{} of {registered} broker(s) are reachable, less than a majority of the replicas",
                image.live_nodes().count()
            ),
        };
        let message = format!(
            "Unable to replicate the partition {replicas} time(s): The target replication factor of \
             {replicas} cannot be reached because only {reason}."
        );
        ApiError::new(ErrorCode::InvalidReplicationFactor, message)
    })
}

/// Places one partition on exactly these nodes.
pub(super) fn place_on(
    placer: &mut Placer<'_>,
    replicas: &[BrokerId],
) -> Result<PartitionRecord, ApiError> {
    let nodes: Vec<NodeId> = replicas.iter().map(|id| NodeId(id.0)).collect();
    placer.place_on(&nodes).ok_or_else(|| {
        let message = format!("No raft group has the voters {replicas:?}.");
        ApiError::new(ErrorCode::InvalidReplicaAssignment, message)
    })
}

/// Validates one manual replica list. `replicas` is the replica count of the topic's other
/// partitions.
pub(super) fn check_replicas(
    image: &Image,
    list: &[BrokerId],
    replicas: Option<usize>,
) -> Result<(), ApiError> {
    let reject = |what: String| {
        let message = format!("The manual partition assignment includes {what}");
        Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
    };
    if list.is_empty() {
        return reject("an empty replica list.".into());
    }
    let mut seen = BTreeSet::new();
    for BrokerId(id) in list {
        if let Some((NodeId(node), shard)) = shard_with_id(image, NodeId(*id)) {
            return reject(format!(
                "broker {id}, which is shard {shard} of node {node}. Replicas are assigned to \
                 nodes, so name broker {node} instead."
            ));
        }
        if !image.nodes.get(&NodeId(*id)).is_some_and(|node| node.is_broker) {
            return reject(format!("broker {id}, but no such broker is registered."));
        }
        if !seen.insert(id) {
            return reject(format!("the broker {id} more than once."));
        }
    }
    match replicas {
        Some(others) if others != list.len() => reject(format!(
            "a partition with {} replica(s), but this is not consistent with previous partitions, \
             which have {others} replica(s).",
            list.len()
        )),
        _ => Ok(()),
    }
}
