//! What every part of a shard knows about where it runs.

use std::rc::Rc;
use std::sync::Arc;

use runtime::shards::ShardId;

use crate::{NodeContext, Router, ShardMetrics};

/// A shard's identity, metrics and mailbox. Cheap to clone.
#[derive(Clone)]
pub struct ShardContext {
    /// This shard's number.
    pub id: ShardId,
    /// The number of shards of the node.
    pub count: usize,
    /// Read-only state shared by all shards of the node.
    pub node: Arc<NodeContext>,
    /// This shard's metrics.
    pub metrics: Arc<ShardMetrics>,
    /// Reaches the other shards.
    pub router: Rc<Router>,
}

impl ShardContext {
    /// The context of the shard that owns `router`.
    pub fn new(router: &Rc<Router>, node: Arc<NodeContext>) -> ShardContext {
        let (id, count) = (router.id, router.count);
        let metrics = node.metrics.shards[id.index()].clone();
        ShardContext { id, count, node, metrics, router: router.clone() }
    }
}
