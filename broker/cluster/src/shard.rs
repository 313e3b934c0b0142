//! The cluster layer of one shard.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use context::{LogRateLimiter, NodeContext, Router, ShardMetrics, Sharded};
use metadata::{Image, METADATA_SHARD};
use replica::{Raft, ReplicaShard};
use runtime::shards::ShardId;

use crate::balancing::{BalancingState, DescribeBalancer, MeasureLoad};
use crate::cluster_state::Cluster;
use crate::metadata_writer::MetadataWriter;
use crate::offline_announcer::OfflineReports;
use crate::peer_calls::PeerMethods;
use crate::producer_ids::ProducerIdBlock;

/// A shard's access to the metadata log and to other nodes.
pub struct ClusterShard {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// The layer below.
    pub replicas: Rc<ReplicaShard>,
    /// TLS and SCRAM for peer connections; set before the cluster starts, if they are configured.
    pub peer_security: OnceCell<Rc<dyn rpc::Security>>,
    pub(crate) raft: Rc<Raft>,
    pub(crate) producer_id_block: ProducerIdBlock,
    pub(crate) peer_methods: PeerMethods,
    pub(crate) balancing: BalancingState,
    pub(crate) offline_reports: OfflineReports,
    /// Rate-limits the log line about invalid Raft messages.
    pub(crate) rejected_message_log: LogRateLimiter,
    metadata_writer: Option<MetadataWriter>,
    cluster: OnceCell<Rc<Cluster>>,
}

impl ClusterShard {
    /// The layer above `replicas`; a standalone node until `PeerLink::start_cluster`.
    pub fn new(replicas: &Rc<ReplicaShard>) -> Rc<ClusterShard> {
        let writes_metadata = replicas.id == METADATA_SHARD;
        let shard = replicas.router().register(ClusterShard {
            id: replicas.id,
            count: replicas.count,
            node: replicas.node.clone(),
            metrics: replicas.metrics.clone(),
            replicas: replicas.clone(),
            peer_security: OnceCell::new(),
            raft: replicas.raft.clone(),
            producer_id_block: ProducerIdBlock::default(),
            peer_methods: PeerMethods::default(),
            balancing: BalancingState::default(),
            offline_reports: OfflineReports::default(),
            rejected_message_log: LogRateLimiter::default(),
            metadata_writer: writes_metadata.then(|| MetadataWriter::new(replicas.image(), 0)),
            cluster: OnceCell::new(),
        });
        shard.calls().register::<MeasureLoad>();
        shard.calls().register::<DescribeBalancer>();
        shard.calls().register::<crate::health::NodeHealth>();
        shard.calls().register::<crate::remote_copy::RemoteSegments>();
        shard.calls().register::<crate::remote_copy::BegunEnd>();
        shard
    }

    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.replicas.image()
    }

    /// The writer of the metadata log; only on [`METADATA_SHARD`].
    ///
    /// # Panics
    /// On any other shard: a defect in routing.
    pub fn metadata_writer(&self) -> &MetadataWriter {
        self.metadata_writer.as_ref().expect("only the metadata shard writes metadata")
    }

    /// This shard's connections and cluster state; `None` on a standalone node.
    pub(crate) fn cluster(&self) -> Option<&Rc<Cluster>> {
        self.cluster.get()
    }

    pub(crate) fn set_cluster(&self, cluster: Rc<Cluster>) {
        assert!(self.cluster.set(cluster).is_ok(), "shard {} starts its peers twice", self.id);
    }
}

impl Sharded for ClusterShard {
    fn router(&self) -> &Router {
        self.replicas.router()
    }
}
