//! One request: who sent it, and the access checks for it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use context::{NodeContext, ShardMetrics};
use metadata::{Image, TopicId};
use protocol::RequestHeader;
use runtime::time::Instant;
use security::{Client, Identity, Operation, OperationSet, Resource, ResourceType, audit};
use server::ConnectionInfo;

use super::{Authorized, Denied};
use crate::handlers::AutoCreations;
use crate::response_memory::ResponsePermits;
use crate::shard::ApiShard;
use crate::table::APIS;
use crate::topic_rights::Key;

/// Everything that a handler needs besides the request body.
#[derive(Clone)]
pub struct RequestContext {
    /// The shard that serves the connection.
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
    /// The memory of the response; set once the request is decoded.
    pub(super) response_permits: Option<Rc<ResponsePermits>>,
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
        RequestContext {
            shard,
            row,
            connection,
            identity,
            header,
            received,
            response_permits: None,
        }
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
        let is_permitted = self.permitted(image, resource).contains(operation);
        self.conclude(is_permitted, operation, resource)
    }

    /// Records the outcome of a check: every denial, and the grants of administrative operations.
    pub(super) fn conclude(
        &self,
        is_permitted: bool,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), Denied> {
        use Operation::{Alter, AlterConfigs, Create, CreateTokens, Delete};
        if !is_permitted {
            self.shard.api_metrics[self.row].denials.add(1);
            self.audit().denied(operation, resource);
            return Err(Denied(resource.kind));
        }
        if matches!(operation, Alter | AlterConfigs | Create | CreateTokens | Delete) {
            self.audit().granted(operation, resource);
        }
        Ok(())
    }

    pub(super) fn permitted(&self, image: &Image, resource: Resource<'_>) -> OperationSet {
        let Some(authorizer) = &self.config().access.authorizer else { return OperationSet::ALL };
        let decide = || authorizer.permitted(image.security(), self.client(), resource);
        if resource.kind != ResourceType::Topic {
            return decide();
        }
        let (identity, address) = (&self.identity, self.connection.peer.ip());
        let key = Key { metadata_index: image.index, identity, address, topic: resource.name };
        self.shard.topic_rights.get(key, decide)
    }

    pub(super) fn client(&self) -> Client<'_> {
        Client { identity: &self.identity, address: self.connection.peer.ip() }
    }

    pub(super) fn audit(&self) -> audit::Request<'_> {
        let ConnectionInfo { listener, peer, .. } = &*self.connection;
        audit::Request {
            origin: audit::Origin { listener, peer: *peer },
            principal: &self.identity.principal,
            client_id: self.header.client_id(),
            api: APIS[self.row].name,
        }
    }

    /// Waits briefly while the leader of any Raft group is in doubt.
    pub async fn wait_leaders_confirmed(&self) {
        self.shard.replicas.images.wait_leaders_confirmed().await;
    }

    /// Waits until every partition of these topics has a leader, or for `timeout`.
    pub async fn wait_for_leaders(&self, topics: &[TopicId], timeout: Duration) {
        self.shard.replicas.images.leaders_known(topics, timeout).await;
    }

    /// The topics that this shard is auto-creating.
    pub(crate) fn auto_creations(&self) -> &AutoCreations {
        &self.shard.auto_creations
    }
}
