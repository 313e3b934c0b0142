//! What every part of a shard knows about where it runs.

use std::rc::Rc;
use std::sync::Arc;

use runtime::shards::ShardId;

use crate::space_plan::SpacePlan;
use crate::{Identity, NodeContext, Router, ShardMetrics};

/// What shard 0 has learned by opening the data directory, before any part exists.
#[derive(Debug)]
pub struct OpenedData {
    /// The identity as it was stored then. Its cluster id is empty in a new cluster.
    pub identity: Identity,
    /// The sizes of the WAL and the reserve.
    pub space: SpacePlan,
}

impl OpenedData {
    /// Sizes the WAL and the reserve for a data volume of `volume_bytes`.
    pub fn new(node: &NodeContext, identity: Identity, volume_bytes: u64) -> Arc<OpenedData> {
        let (shards, is_small) = (node.setup.shards, node.setup.wants_small_wal_files);
        let space = SpacePlan::new(&node.config, shards, volume_bytes, is_small);
        if !identity.cluster_id.is_empty() {
            node.cluster_id.get_or_init(|| identity.cluster_id.clone());
        }
        Arc::new(OpenedData { identity, space })
    }
}

/// A shard's identity, metrics and mailbox. Cheap to clone.
#[derive(Clone)]
pub struct ShardContext {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// The node's data directory.
    pub data: Arc<OpenedData>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// Reaches the other shards.
    pub router: Rc<Router>,
}

impl ShardContext {
    /// The context of the shard that owns `router`.
    pub fn new(router: &Rc<Router>, node: Arc<NodeContext>, data: Arc<OpenedData>) -> ShardContext {
        let (id, count) = (router.id, router.count);
        let metrics = node.metrics.shards[id.index()].clone();
        ShardContext { id, count, node, data, metrics, router: router.clone() }
    }
}
