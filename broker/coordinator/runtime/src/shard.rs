//! The coordinator layer of one shard.

use std::rc::Rc;
use std::sync::Arc;

use cluster::ClusterShard;
use context::{NodeContext, Router, ShardMetrics, Sharded};
use metadata::Image;
use replica::ReplicaShard;
use runtime::shards::ShardId;

use crate::registry::Groups;

/// The group coordinators of a shard.
pub struct GroupShard {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// The partitions of this shard.
    pub replicas: Rc<ReplicaShard>,
    /// The metadata log and the other nodes.
    pub cluster: Rc<ClusterShard>,
    pub(crate) groups: Groups,
}

impl GroupShard {
    /// The layer above `cluster`, without coordinators until it is subscribed to images.
    pub fn new(cluster: &Rc<ClusterShard>) -> Rc<GroupShard> {
        let replicas = &cluster.replicas;
        replicas.router().register(GroupShard {
            id: replicas.id,
            count: replicas.count,
            node: replicas.node.clone(),
            metrics: replicas.metrics.clone(),
            replicas: replicas.clone(),
            cluster: cluster.clone(),
            groups: Groups::default(),
        })
    }

    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.replicas.image()
    }
}

impl Sharded for GroupShard {
    fn router(&self) -> &Router {
        self.replicas.router()
    }
}
