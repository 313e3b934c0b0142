//! One request: who sent it, and the access checks for it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use context::{NodeContext, ShardMetrics};
use metadata::{Image, TopicId};
use protocol::RequestHeader;
use runtime::time::Instant;
use security::{Identity, Operation, OperationSet, Resource};
use server::{ConnectionInfo, Reply};

use super::{Authorized, Denied};
use crate::handlers::AutoCreations;
use crate::shard::ApiShard;

/// Everything that a handler needs besides the request body.
#[derive(Clone)]
pub struct RequestContext {
    /// The shard that accepted the connection.
    pub(super) shard: Rc<ApiShard>,
    /// The request's row in the API table.
    pub(super) row: usize,
    /// The connection that the request arrived on.
    pub connection: Rc<ConnectionInfo>,
    /// Who the client authenticated as.
    pub identity: Rc<Identity>,
    /// The request header; its version is one that this node supports.
    pub header: RequestHeader,
    /// When the request's last byte was read.
    pub received: Instant,
}

impl RequestContext {
    /// The context of a request for the API in `row` of the table.
    pub fn new(
        shard: Rc<ApiShard>,
        row: usize,
        connection: Rc<ConnectionInfo>,
        identity: Rc<Identity>,
        header: RequestHeader,
        received: Instant,
    ) -> RequestContext {
        RequestContext { shard, row, connection, identity, header, received }
    }

    /// Version of the request.
    pub fn version(&self) -> i16 {
        self.header.api_version
    }

    /// The node's configuration at startup.
    pub fn config(&self) -> &NodeConfig {
        &self.shard.node.config
    }

    /// The node's shared state, for a closure that runs on another shard.
    pub fn node(&self) -> Arc<NodeContext> {
        self.shard.node.clone()
    }

    /// This shard's metrics.
    pub fn metrics(&self) -> &ShardMetrics {
        &self.shard.metrics
    }

    /// Checks an operation that the client asked for, and wraps the part of the request that
    /// concerns `resource`.
    pub fn authorize<T>(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        value: T,
    ) -> Result<Authorized<T>, Denied> {
        self.check(&self.shard.image(), operation, resource).map(|()| Authorized(value))
    }

    /// Whether an operation is allowed, where "no" only narrows a response and is not a denial.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permitted(&self.shard.image(), resource).contains(operation)
    }

    /// The value of an `authorized_operations` field.
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let permitted = self.permitted(&self.shard.image(), resource);
        permitted.intersection(resource.kind.operations()).bits()
    }

    /// Checks an operation on a transactional id.
    pub fn transactional_id<'a>(
        &self,
        operation: Operation,
        id: &'a str,
    ) -> Result<Authorized<&'a str>, Denied> {
        self.authorize(operation, Resource::transactional_id(id), id)
    }

    pub(super) fn check(
        &self,
        image: &Image,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        if self.permitted(image, resource).contains(operation) {
            return Ok(());
        }
        let principal = self.identity.principal.as_str();
        tracing::debug!(principal, %operation, resource = resource.name, "denied an operation");
        Err(Denied(resource.kind))
    }

    /// A node has no authorizer, so every operation is permitted.
    pub(super) fn permitted(&self, _image: &Image, _resource: Resource<'_>) -> OperationSet {
        OperationSet::ALL
    }

    /// Mutes the connection after `reply` for the throttle time that the reply carries (KIP-219).
    pub fn throttled(&self, reply: Reply, throttle_time_ms: i32) -> Reply {
        let time = Duration::from_millis(throttle_time_ms.max(0) as u64);
        self.shard.api_metrics[self.row].throttled(time);
        reply.then_mute(time)
    }

    /// Waits briefly while the leader of any Raft group is in doubt.
    pub async fn wait_leaders_confirmed(&self) {
        self.shard.replicas.wait_leaders_confirmed().await;
    }

    /// Waits until every partition of these topics has a leader, or for `timeout`.
    pub async fn wait_for_leaders(&self, topics: &[TopicId], timeout: Duration) {
        self.shard.replicas.leaders_known(topics, timeout).await;
    }

    /// The topics that this shard is auto-creating.
    pub(crate) fn auto_creations(&self) -> &AutoCreations {
        &self.shard.auto_creations
    }
}
