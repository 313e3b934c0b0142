//! The cluster layer of one shard.

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use context::{LogRateLimiter, NodeContext, Router, ShardMetrics, Sharded};
use metadata::Image;
use replica::{Raft, ReplicaShard};
use runtime::shards::ShardId;

use crate::applied_metadata::AppliedMetadata;
use crate::balancing::{BalancingState, DescribeBalancer, MeasureLoad};
use crate::cluster_state::Cluster;
use crate::leases::Leases;
use crate::metadata_writer::MetadataWriter;
use crate::offline_announcer::OfflineReports;
use crate::peers::Peers;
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
    /// Calls the shards of all nodes.
    pub peers: Rc<Peers>,
    /// Changes the metadata and publishes its images.
    pub metadata_writer: Rc<MetadataWriter>,
    /// Lets other nodes change the metadata while this one leads it.
    pub leases: Rc<Leases>,
    pub(crate) raft: Rc<Raft>,
    pub(crate) producer_id_block: ProducerIdBlock,
    pub(crate) balancing: BalancingState,
    pub(crate) offline_reports: OfflineReports,
    /// Rate-limits the log line about invalid Raft messages.
    pub(crate) rejected_message_log: LogRateLimiter,
    cluster: OnceCell<Rc<Cluster>>,
}

impl ClusterShard {
    /// The layer above `replicas`; a standalone node until `PeerLink::start_cluster`.
    pub fn new(replicas: &Rc<ReplicaShard>) -> Rc<ClusterShard> {
        let ReplicaShard { shard: context, images, raft, .. } = &**replicas;
        let peers = Peers::new(context, images);
        let metadata_writer = MetadataWriter::new(context, images, raft, replicas, &peers);
        let shard = replicas.router().register(ClusterShard {
            id: replicas.id,
            count: replicas.count,
            node: replicas.node.clone(),
            metrics: replicas.metrics.clone(),
            replicas: replicas.clone(),
            leases: Leases::new(context, &peers, &metadata_writer),
            peers,
            metadata_writer,
            raft: replicas.raft.clone(),
            producer_id_block: ProducerIdBlock::default(),
            balancing: BalancingState::default(),
            offline_reports: OfflineReports::default(),
            rejected_message_log: LogRateLimiter::default(),
            cluster: OnceCell::new(),
        });
        shard.peers.register(&shard, MeasureLoad::serve);
        shard.peers.register(&shard, DescribeBalancer::serve);
        shard.peers.register(&shard, crate::health::NodeHealth::serve);
        shard.peers.register(&shard, crate::remote_copy::RemoteSegments::serve);
        shard.peers.register(&shard, crate::remote_copy::BegunEnd::serve);
        shard
    }

    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.replicas.image()
    }

    /// Use the field `metadata_writer`.
    pub fn metadata_writer(&self) -> &AppliedMetadata {
        self.metadata_writer.applied()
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
