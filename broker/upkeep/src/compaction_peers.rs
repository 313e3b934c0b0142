//! The peer call that keeps independently compacted replicas consistent: how far the others have
//! compacted. `broker/partition/src/purge.rs` has the rules.
//!
//! Lives on: the shards that own the partition.

use std::collections::BTreeMap;
use std::rc::Rc;

use cluster::{Extended, Method, PeerCall, Peers};
use metadata::{Image, PartitionId};
use partition::PeerCompaction;
use replica::Partitions;
use rpc::PeerId;
use serde::{Deserialize, Serialize};

use crate::log_start_peers::REPLICA_WAIT_MAX;

/// Asks how far a replica has compacted a partition, and whether the replica is absent.
#[derive(Debug, Serialize, Deserialize)]
pub struct CleanedOffset(pub PartitionId);

impl PeerCall for CleanedOffset {
    const METHOD: Method = Method::CleanedOffset;
    type Response = Extended<i64, bool>;
}

/// Exchanges cleaned offsets with the other replicas.
pub(crate) struct CompactionPeers {
    partitions: Partitions,
    peers: Rc<Peers>,
}

impl CompactionPeers {
    pub fn new(partitions: &Partitions, peers: &Rc<Peers>) -> Rc<CompactionPeers> {
        let part =
            Rc::new(CompactionPeers { partitions: partitions.clone(), peers: peers.clone() });
        peers.register(&part, async |call: CleanedOffset, part: Rc<Self>| part.serve(call.0));
        part
    }

    fn serve(&self, id: PartitionId) -> Extended<i64, bool> {
        let (cleaned_offset, is_absent) = match self.partitions.get(id) {
            None => (0, true),
            // A rebuild that is under way must be awaited, or it would become stale again and again.
            Some(partition) if partition.is_offline() => (0, partition.log_summary().is_closed),
            // Compaction skips a corrupt segment, and reads of it rely on the others' tombstones.
            Some(it) => (
                it.log_summary()
                    .cleaned_offset
                    .min(it.known_holes().first_uncleanable().unwrap_or(i64::MAX)),
                false,
            ),
        };
        Extended(cleaned_offset, Some(is_absent))
    }

    /// Asks the other replicas, including those that a reassignment adds.
    pub async fn ask(&self, image: &Image, id: PartitionId) -> PeerCompaction {
        // A node that is in both groups has the partition on the shard of the current one.
        let groups =
            image.reassignment_of(id).map(|it| it.to).into_iter().chain(image.group_of(id));
        let mut replicas = BTreeMap::new();
        for group in groups {
            replicas.extend(image.voters(group).iter().map(|node| (*node, group)));
        }
        replicas.remove(&image.node);
        let mut found = PeerCompaction::NONE;
        for (node, group) in replicas {
            if !image.nodes.contains_key(&node) {
                found.has_unregistered = true;
                continue;
            }
            let cleaned = match self.peers.host_on(node, group).filter(|_| image.is_live(node)) {
                Some(host) => {
                    self.cleaned_offset_of(PeerId { node: node.0, shard: host }, id).await
                }
                None => None,
            };
            match cleaned {
                Some(cleaned) => found.cleaned_offset = found.cleaned_offset.min(cleaned),
                None => found.has_absent = true,
            }
        }
        found
    }

    /// `None` if the replica is absent.
    async fn cleaned_offset_of(&self, peer: PeerId, id: PartitionId) -> Option<i64> {
        let call = self.peers.call_remote(peer, CleanedOffset(id), REPLICA_WAIT_MAX);
        let Extended(cleaned_offset, is_absent) = call.await.ok()?;
        (is_absent != Some(true)).then_some(cleaned_offset)
    }
}

#[cfg(test)]
mod tests {
    use cluster::ClusterShard;
    use cluster::messages::encode;
    use replica::fixture::{TOPIC, on_a_shard};

    use super::*;
    use crate::Upkeep;

    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn the_bytes_of_the_response_are_unchanged() {
        on_a_shard(|bench| async move {
            let cluster = ClusterShard::new(&bench.shard);
            let _upkeep = Upkeep::new(&cluster);
            let from = PeerId { node: 2, shard: metadata::METADATA_SHARD };
            let respond = async |id: PartitionId| {
                cluster.peers.serve_encoded(151, from, encode(&id)).unwrap().await.unwrap().concat()
            };
            let responses = [respond(ID).await, respond(PartitionId { index: 99, ..ID }).await];
            assert_eq!(responses, [[0, 0], [0, 1]]);
        });
    }
}
