//! Operations on the cluster as a whole, and changes of metadata.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Change, ChangeError, MaintenanceError, QuorumReport};
use context::Sharded;
use metadata::{Image, METADATA_SHARD, NodeId};
use runtime::time::timeout;
use security::{Operation, Resource, ResourceType, SecurityImage, SecurityRecord};

use super::{Authorized, CommitError, Denied, RequestContext};
use crate::shard::ApiShard;

/// The cluster, as the resource of one request.
#[derive(Clone, Copy)]
pub struct Cluster<'a>(&'a RequestContext);

/// The right to get a producer id without a transactional id.
pub struct IdempotentProducer<'a>(&'a RequestContext);

impl RequestContext {
    /// Checks an operation on the cluster.
    pub fn cluster(&self, operation: Operation) -> Result<Authorized<Cluster<'_>>, Denied> {
        self.authorize(operation, Resource::CLUSTER, Cluster(self))
    }

    /// The cluster's `authorized_operations` field, which is empty without DESCRIBE.
    pub fn cluster_operations(&self) -> i32 {
        match self.cluster(Operation::Describe) {
            Ok(_) => self.authorized_operations(Resource::CLUSTER),
            Err(_) => 0,
        }
    }

    /// Checks that the client may be an idempotent producer, which writing to any topic implies
    /// (KIP-679).
    pub fn idempotent_producer(&self) -> Result<Authorized<IdempotentProducer<'_>>, Denied> {
        let (image, operation) = (self.shard.image(), Operation::IdempotentWrite);
        let is_permitted = self.permitted(&image, Resource::CLUSTER).contains(operation)
            || self.config().access.authorizer.as_ref().is_some_and(|authorizer| {
                let (security, client) = (image.security(), self.client());
                authorizer.allows_any(security, client, Operation::Write, ResourceType::Topic)
            });
        self.conclude(is_permitted, operation, Resource::CLUSTER)?;
        Ok(Authorized(IdempotentProducer(self)))
    }

    /// Runs `decide` for the authorized parts of a request against the latest image, and commits
    /// its records. Without any part, it does not contact the controller.
    pub async fn change_metadata<P, R>(
        &self,
        parts: Vec<Authorized<P>>,
        decide: impl FnOnce(&Image, Vec<P>) -> Change<Vec<R>> + Send + 'static,
    ) -> Result<Vec<R>, CommitError>
    where
        P: Send + 'static,
        R: Send + 'static,
    {
        if parts.is_empty() {
            return Ok(Vec::new());
        }
        let parts = parts.into_iter().map(|part| part.0).collect();
        self.commit(move |image| decide(image, parts)).await
    }
}

impl Cluster<'_> {
    /// The image currently installed on this shard.
    pub fn image(&self) -> Arc<Image> {
        self.0.shard.image()
    }

    /// Waits until this shard's image has every change that was committed before the call.
    pub async fn refresh_image(&self) -> Result<(), CommitError> {
        self.apply_committed().await?;
        self.publish_image().await;
        Ok(())
    }

    /// Like [`Cluster::refresh_image`], but gives up on the metadata leader after `limit`.
    pub async fn try_refresh_image(&self, limit: Duration) {
        let _ = timeout(limit, self.apply_committed()).await;
        self.publish_image().await;
    }

    async fn apply_committed(&self) -> Result<(), CommitError> {
        self.change_metadata(|_| Change { records: Vec::new(), response: () }).await
    }

    async fn publish_image(&self) {
        let publish = |there: Rc<ApiShard>| async move {
            there.cluster.metadata_writer.publish_metadata().await
        };
        self.0.shard.on(METADATA_SHARD, publish).await;
    }

    /// The services of this shard.
    pub fn shard(&self) -> &Rc<ApiShard> {
        &self.0.shard
    }

    /// The metadata quorum as its leader sees it; `None` if no leader responds.
    pub async fn quorum_report(&self) -> Option<QuorumReport> {
        let describe =
            |there: Rc<ApiShard>| async move { there.cluster.quorum.describe_quorum().await };
        self.0.shard.on(METADATA_SHARD, describe).await
    }

    /// Why a node must not stop, by its own account.
    pub async fn restart_obstacle(&self, node: NodeId) -> Option<MaintenanceError> {
        let ask = move |there: Rc<ApiShard>| async move {
            there.cluster.restart_check.obstacle(node).await
        };
        let reason = self.0.shard.on(METADATA_SHARD, ask).await?;
        Some(MaintenanceError::Restart { node: node.0, reason })
    }

    /// Runs `decide` against the latest image and commits its records.
    pub async fn change_metadata<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&Image) -> Change<T> + Send + 'static,
    ) -> Result<T, CommitError> {
        self.0.commit(decide).await
    }

    /// Like [`Cluster::change_metadata`], for security records.
    pub async fn change_security<T: Send + 'static>(
        &self,
        decide: impl FnOnce(&SecurityImage) -> (Vec<SecurityRecord>, T) + Send + 'static,
    ) -> Result<T, CommitError> {
        self.0.commit_security(decide).await
    }
}

impl IdempotentProducer<'_> {
    /// Allocates a producer id.
    pub async fn next_id(&self) -> Result<i64, ChangeError> {
        self.0.shard.cluster.producer_ids.next_producer_id().await
    }
}
