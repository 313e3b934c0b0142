//! The peer calls that keep independently compacted replicas consistent: how far the others have
//! compacted, and reads that say what their source has purged. `broker/partition/src/purge.rs` has
//! the rules.
//!
//! Lives on: the shards that own the partition.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use metadata::PartitionId;
use replica::PeerCompaction;
use rpc::{CallFailure, PeerId};

use crate::messages::{decode_call, encode};
use crate::replica_reads::{CleanedOffset, REPLICA_WAIT_MAX};
use crate::shard::ClusterShard;

/// Handles [`BuiltInMethod::CleanedOffset`].
pub(crate) fn handle_cleaned_offset(
    shard: &ClusterShard,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let (cleaned_offset, is_absent) = match shard.replicas.partition(decode_call(body)?) {
        None => (0, true),
        // A rebuild that is under way must be awaited, or it would become stale again and again.
        Some(partition) if partition.is_offline() => (0, partition.log.is_offline()),
        // Compaction skips a corrupt segment, and reads of it rely on the others' tombstones.
        Some(it) => {
            (it.log.cleaned_offset().min(it.log.corrupt_segment().unwrap_or(i64::MAX)), false)
        }
    };
    Ok(vec![encode(&(cleaned_offset, is_absent))])
}

/// Asks the other replicas, including those that a reassignment adds.
pub(crate) async fn compaction_of_peers(
    shard: &Rc<ClusterShard>,
    id: PartitionId,
) -> PeerCompaction {
    let image = shard.image();
    // A node that is in both groups has the partition on the shard of the current one.
    let groups = image.reassignment_of(id).map(|it| it.to).into_iter().chain(image.group_of(id));
    let mut replicas = BTreeMap::new();
    for group in groups {
        replicas.extend(image.voters(group).iter().map(|node| (*node, group)));
    }
    replicas.remove(&image.node);
    let mut peers = PeerCompaction::NONE;
    for (node, group) in replicas {
        if !image.nodes.contains_key(&node) {
            peers.has_unregistered = true;
            continue;
        }
        let cleaned = match shard.peers.host_on(node, group).filter(|_| image.is_live(node)) {
            Some(host) => cleaned_offset_of(shard, PeerId { node: node.0, shard: host }, id).await,
            None => None,
        };
        match cleaned {
            Some(cleaned) => peers.cleaned_offset = peers.cleaned_offset.min(cleaned),
            None => peers.has_absent = true,
        }
    }
    peers
}

/// `None` if the replica is absent.
async fn cleaned_offset_of(shard: &Rc<ClusterShard>, peer: PeerId, id: PartitionId) -> Option<i64> {
    let call = shard.peers.call_remote(peer, CleanedOffset(id), REPLICA_WAIT_MAX);
    let crate::Extended(cleaned_offset, is_absent) = call.await.ok()?;
    (is_absent != Some(true)).then_some(cleaned_offset)
}

#[cfg(test)]
mod tests {
    use replica::fixture::{TOPIC, on_a_shard};

    use super::*;

    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn the_bytes_of_the_response_are_unchanged() {
        on_a_shard(|bench| async move {
            let shard = ClusterShard::new(&bench.shard);
            let respond = |id| handle_cleaned_offset(&shard, &encode(&id)).unwrap().concat();
            assert_eq!([ID, PartitionId { index: 99, ..ID }].map(respond), [[0, 0], [0, 1]]);
        });
    }
}
