//! Asks the other replicas of a partition what their nodes' strays have of the records that all
//! replicas have lost.
//!
//! Lives on: every shard. A replica that gives up records raises its log start offset, which the
//! others adopt. So it must not do that while another node can still supply those records.

use std::cmp::Reverse;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use cluster::messages::UNAVAILABLE;
use cluster::{ClusterShard, Method, PeerCall, Peers};
use context::{Images, ShardContext};
use metadata::{FormatVersion, NodeId, PartitionId};
use replica::{Partition, Partitions, ReadError, first_supplied_by_strays, longest_restored};
use rpc::CallFailure;
use serde::{Deserialize, Serialize};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What a node's strays have of some offsets.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Supply {
    /// The base offset of the first batch.
    pub first: i64,
    /// The end offset of the longest restored directory; 0 without one.
    restored_end: i64,
}

/// Asks what the strays supply of these offsets.
#[derive(Debug, Serialize, Deserialize)]
struct FirstInStrays(PartitionId, Range<i64>);

impl PeerCall for FirstInStrays {
    const METHOD: Method = Method::FirstInStrays;
    type Response = Option<Supply>;
}

/// Makes and serves the call `FirstInStrays`.
pub(super) struct StrayPeers {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    peers: Rc<Peers>,
}

impl StrayPeers {
    pub fn new(cluster: &ClusterShard) -> Rc<StrayPeers> {
        let part = Rc::new(StrayPeers {
            shard: cluster.replicas.shard.clone(),
            images: cluster.replicas.images.clone(),
            partitions: cluster.replicas.partitions.clone(),
            peers: cluster.peers.clone(),
        });
        cluster.peers.register_fallible(&part, async |call: FirstInStrays, part: Rc<Self>, _| {
            part.serve(call).await
        });
        part
    }

    async fn serve(&self, call: FirstInStrays) -> Result<Option<Supply>, CallFailure> {
        let unknown = || CallFailure::new(UNAVAILABLE, "the strays cannot be searched");
        let partition = self.partitions.get(call.0).ok_or_else(unknown)?;
        self.supply(&partition, call.1).await.map_err(|_| unknown())
    }

    /// What this node's strays supply of `offsets`.
    pub async fn supply(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<Option<Supply>, ReadError> {
        if offsets.is_empty() {
            return Ok(None);
        }
        let found = first_supplied_by_strays(&self.shard.node, partition, offsets).await?;
        let Some((first, _)) = found.first() else { return Ok(None) };
        let restored = longest_restored(&self.shard.node, partition.id).await?;
        let restored_end = restored.map_or(0, |(end, _)| end);
        Ok(Some(Supply { first: first.base_offset, restored_end }))
    }

    /// Whether the strays of another replica's node are better than `own`: they begin earlier, or
    /// else end later. The lower id wins a tie.
    ///
    /// # Errors
    /// The first node that cannot be asked. A node that is offline may have the records too.
    pub async fn any_is_better(
        &self,
        id: PartitionId,
        offsets: &Range<i64>,
        own: Option<Supply>,
    ) -> Result<bool, NodeId> {
        let image = self.images.current();
        if offsets.is_empty() || image.format_version() < FormatVersion::V14 {
            return Ok(false);
        }
        let rank = |supply: Supply, node| (supply.first, Reverse(supply.restored_end), node);
        for peer in self.peers.other_replicas(id) {
            let (node, call) = (NodeId(peer.node), FirstInStrays(id, offsets.clone()));
            let supply = self.peers.call_remote(peer, call, CALL_TIMEOUT).await.or(Err(node))?;
            if let Some(supply) = supply
                && own.is_none_or(|own| rank(supply, node) < rank(own, image.node))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
