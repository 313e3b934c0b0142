//! Followers ask their leaders for log start offsets that the Raft log does not deliver.
//!
//! Lives on: the retention task of every shard. There are two such cases. A follower that is short
//! of space rejects entries with produced batches, so it never reaches the later entry that would
//! let it free space. And a leader of an earlier release applies retention without replicating it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::PartitionId;
use replica::Partition;
use rpc::{CallError, PeerId};

use crate::messages::{decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// Concurrent calls to one leader.
const CALLS_MAX: usize = 32;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Schedules the leader's log start offset for the next checkpoint of each partition.
pub(crate) async fn adopt_leaders_log_starts(
    shard: &Rc<ClusterShard>,
    partitions: Vec<Rc<Partition>>,
) {
    let mut by_leader: BTreeMap<PeerId, Vec<Rc<Partition>>> = BTreeMap::new();
    for partition in partitions {
        if let Some(leader) = remote_leader(shard, partition.id) {
            by_leader.entry(leader).or_default().push(partition);
        }
    }
    let ask_leader = async |(leader, partitions): (PeerId, Vec<Rc<Partition>>)| {
        for chunk in partitions.chunks(CALLS_MAX) {
            let calls = chunk.iter().map(|partition| adopt_log_start(shard, leader, partition));
            if join_all(calls).await.contains(&false) {
                return;
            }
        }
    };
    join_all(by_leader.into_iter().map(ask_leader)).await;
}

/// Returns whether the leader responded.
async fn adopt_log_start(shard: &Rc<ClusterShard>, leader: PeerId, partition: &Partition) -> bool {
    let Some(connections) = shard.peers.connections() else { return false };
    let request = vec![encode(&(partition.id.topic, partition.id.index))];
    match connections.call(leader, BuiltInMethod::LogStart.number(), request, CALL_TIMEOUT).await {
        Ok(response) => {
            if let Ok(start) = decode_call(&response) {
                partition.log.retention().request_log_start(start);
            }
            true
        }
        Err(error) => matches!(error, CallError::Failed(_)),
    }
}

fn remote_leader(shard: &Rc<ClusterShard>, id: PartitionId) -> Option<PeerId> {
    let image = shard.image();
    let placement = image.placement_by_id(id)?;
    let leader = placement.leader.filter(|leader| *leader != image.node)?;
    Some(PeerId { node: leader.0, shard: shard.peers.host_on(leader, placement.group)? })
}
