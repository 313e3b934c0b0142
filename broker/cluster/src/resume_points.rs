//! Asks all other replicas of a partition where their logs are readable again after corruption.
//!
//! Lives on: the shard that owns the partition.

use std::rc::Rc;

use local_store::log::ResumePoint;
use metadata::PartitionId;
use replica::ReadError;
use runtime::time::timeout;

use crate::messages::{decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::replica_reads::REPLICA_WAIT_MAX;
use crate::shard::ClusterShard;

/// Fails unless every one responds, because any that does not may have the records at `offset`.
pub(crate) async fn of_other_replicas(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
    offset: i64,
) -> Result<Vec<ResumePoint>, ReadError> {
    let (image, peers) = (shard.image(), shard.replica_reader().other_replicas(id));
    let voters = image.group_of(id).map(|group| image.voters(group).len());
    if voters != Some(peers.len() + 1) {
        return Err(ReadError::Storage);
    }
    let mut points = Vec::new();
    for peer in peers {
        let body = encode(&(id.topic, id.index, offset));
        let call = shard.copier().call_peer(peer, BuiltInMethod::ResumePoint, body);
        let Ok(Ok(response)) = timeout(REPLICA_WAIT_MAX, call).await else {
            return Err(ReadError::Storage);
        };
        let (offset, read_offset) = decode_call(&response).or(Err(ReadError::Storage))?;
        points.push(ResumePoint { offset, read_offset });
    }
    Ok(points)
}
