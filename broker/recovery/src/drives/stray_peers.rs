//! Asks the other replicas of a partition what their nodes' strays have of the records that all
//! replicas have lost.
//!
//! Lives on: every shard. A replica that gives up records raises its log start offset, which the
//! others adopt. So it must not do that while another node can still supply those records.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use cluster::messages::UNAVAILABLE;
use cluster::{ClusterShard, Method, PeerCall, Peers};
use context::{Images, ShardContext};
use metadata::{FormatVersion, NodeId, PartitionId};
use replica::{Partitions, first_supplied_by_strays};
use rpc::{CallError, CallFailure};
use serde::{Deserialize, Serialize};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks for the base offset of the first batch within these offsets that a stray supplies.
#[derive(Debug, Serialize, Deserialize)]
struct FirstInStrays(PartitionId, Range<i64>);

impl PeerCall for FirstInStrays {
    const METHOD: Method = Method::FirstInStrays;
    type Response = Option<i64>;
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

    async fn serve(&self, call: FirstInStrays) -> Result<Option<i64>, CallFailure> {
        let unknown = || CallFailure::new(UNAVAILABLE, "the strays cannot be searched");
        let partition = self.partitions.get(call.0).ok_or_else(unknown)?;
        let found = first_supplied_by_strays(&self.shard.node, &partition, call.1).await;
        Ok(found.map_err(|_| unknown())?.first().map(|(first, _)| first.base_offset))
    }

    /// Whether the strays of another live node supply `offsets` from before `own`, where this
    /// node's begin. The lower id wins a tie.
    pub async fn any_precedes(
        &self,
        id: PartitionId,
        offsets: &Range<i64>,
        own: Option<i64>,
    ) -> Result<bool, CallError> {
        let image = self.images.current();
        if offsets.is_empty() || image.format_version() < FormatVersion::V14 {
            return Ok(false);
        }
        let own = (own.unwrap_or(i64::MAX), image.node);
        for peer in self.peers.other_replicas(id) {
            let (node, call) = (NodeId(peer.node), FirstInStrays(id, offsets.clone()));
            if image.is_live(node)
                && let Some(first) = self.peers.call_remote(peer, call, CALL_TIMEOUT).await?
                && (first, node) < own
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
