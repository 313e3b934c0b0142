//! One metadata image as a client may see it: nodes freely, topics after an access check.
//!
//! The check of a name comes before its lookup, so an error never reveals whether a topic exists.

use std::sync::Arc;

use metadata::staleness::{has_leaders_in_doubt, is_cut_off, is_leader_in_doubt};
use metadata::{Broker, FormatVersion, Image, NodeId, RaftGroupId, Topic, TopicId};
use protocol::Uuid;
use protocol::health::Freshness;
use replica::TopicTraffic;
use security::{Operation, Resource};
use server::Reply;

use super::topic::TopicRef;
use super::{Authorized, AuthorizedTopic, Denied, RequestContext};
use crate::handlers::topics::partition_limit::auto_creation_error;
use crate::stale_clients;

/// Why a client does not get a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicError {
    /// The operation is not authorized.
    #[error("Topic authorization failed.")]
    Denied,
    /// No topic has this name.
    #[error("This server does not host this topic-partition.")]
    UnknownName,
    /// No topic has this id.
    #[error("This server does not host this topic ID.")]
    UnknownId,
}

/// The image that was current when the view was made.
pub struct MetadataView<'a> {
    ctx: &'a RequestContext,
    pub(super) image: Arc<Image>,
    /// An operation on the cluster stands in for the checks of single topics.
    all_topics: bool,
}

impl RequestContext {
    /// A view of the image currently installed on this shard.
    pub fn metadata(&self) -> MetadataView<'_> {
        MetadataView::of(self, self.shard.image())
    }
}

impl MetadataView<'_> {
    pub(super) fn of(ctx: &RequestContext, image: Arc<Image>) -> MetadataView<'_> {
        MetadataView { ctx, image, all_topics: false }
    }

    /// Passes every check of a topic if the client may perform `operation` on the cluster.
    pub fn or_on_cluster(mut self, operation: Operation) -> Self {
        self.all_topics = self.ctx.permitted(&self.image, Resource::CLUSTER).contains(operation);
        self
    }

    /// Why the partition limit of a node rejects the next auto-created topic, if it does.
    pub fn auto_creation_error(&self) -> Option<metadata::PartitionLimitError> {
        auto_creation_error(&self.image, &self.ctx.shard.node.config)
    }

    /// Checks an operation on a topic that need not exist, and wraps the part of the request that
    /// concerns it.
    pub fn authorize_topic<T>(
        &self,
        operation: Operation,
        name: &str,
        value: T,
    ) -> Result<Authorized<T>, Denied> {
        match self.all_topics {
            true => self.ctx.conclude(true, operation, Resource::topic(name))?,
            false => self.ctx.check(&self.image, operation, Resource::topic(name))?,
        }
        Ok(Authorized(value))
    }

    /// Like [`MetadataView::authorize_topic`] for a topic id. An id that this node does not know
    /// yet passes only for a client that may perform the operation on all topics.
    pub fn authorize_topic_id<T>(
        &self,
        operation: Operation,
        id: Uuid,
        value: T,
    ) -> Result<Authorized<T>, TopicError> {
        if !self.all_topics {
            self.topic_by_id(operation, id)?;
        }
        Ok(Authorized(value))
    }

    /// The topic of this name.
    pub fn topic(
        &self,
        operation: Operation,
        name: &str,
    ) -> Result<AuthorizedTopic<'_>, TopicError> {
        self.authorize_topic(operation, name, ()).map_err(|_| TopicError::Denied)?;
        Ok(self.wrap(self.image.visible_topic(name).ok_or(TopicError::UnknownName)?))
    }

    /// The topic with this id. Ids are not secret, so an unknown one is reported to anyone.
    pub fn topic_by_id(
        &self,
        operation: Operation,
        id: Uuid,
    ) -> Result<AuthorizedTopic<'_>, TopicError> {
        let topic = self.image.topic_by_id(TopicId(id.into_bytes()));
        let topic = topic.filter(|it| it.is_visible()).ok_or(TopicError::UnknownId)?;
        self.authorize_topic(operation, &topic.name, ()).map_err(|_| TopicError::Denied)?;
        Ok(self.wrap(topic))
    }

    /// The topic with `id` if the request's version names topics by id, else the one with `name`.
    pub fn find_topic(
        &self,
        operation: Operation,
        by_id: bool,
        name: &str,
        id: Uuid,
    ) -> Result<AuthorizedTopic<'_>, TopicError> {
        if by_id { self.topic_by_id(operation, id) } else { self.topic(operation, name) }
    }

    /// The first `count` topics that the client may describe, by name, from `first` on.
    pub async fn visible_topics(&self, first: &str, count: usize) -> Vec<AuthorizedTopic<'_>> {
        let mut visible = Vec::new();
        for topic in self.image.topics_from(first).filter(|it| it.is_visible()) {
            if visible.len() == count {
                break;
            }
            let permitted = self.ctx.permitted(&self.image, Resource::topic(&topic.name));
            visible.extend(permitted.contains(Operation::Describe).then(|| self.wrap(topic)));
            runtime::task::yield_if_slice_used().await;
        }
        visible
    }

    /// The whole image, for a pure function that reads only what `_checked` covers.
    pub fn image_for<T>(&self, _checked: &Authorized<T>) -> &Image {
        &self.image
    }

    /// Counts the batches that a response carries for a topic, which has a name or an id.
    pub fn count_fetched(&self, name: &str, id: TopicId, count: impl FnOnce(&TopicTraffic)) {
        let topic =
            if name.is_empty() { self.image.topic_by_id(id) } else { self.image.topic(name) };
        if let Some(topic) = topic {
            count(&self.ctx.shard.replicas.traffic.of(topic.id));
        }
    }

    pub fn protected_topics(&self) -> metadata::ProtectedTopics {
        metadata::ProtectedTopics::of(&self.image)
    }

    /// The reply that sends the client to another node, if it has asked this one in vain for too
    /// long (`stale_clients.rs`). `topics` are names or ids; none stands for the whole cluster.
    pub fn dismissal<'t>(
        &self,
        topics: impl ExactSizeIterator<Item = (Option<&'t str>, Uuid)>,
    ) -> Option<Reply> {
        let image = &*self.image;
        let is_known = |(name, id): (Option<&str>, Uuid)| {
            let by_id = || image.topic_by_id(TopicId(id.into_bytes()));
            name.and_then(|name| image.topic(name)).or_else(by_id).is_some_and(|topic| {
                // A topic that the client may not see counts as missing here too.
                self.ctx.allows(Operation::Describe, Resource::topic(&topic.name))
                    && !topic.partitions.iter().any(|it| is_leader_in_doubt(image, it.group))
            })
        };
        let is_affected = || topics.len() == 0 || !{ topics }.all(is_known);
        stale_clients::dismissal(&self.ctx.connection, image, is_affected)
    }

    /// How far this view can be trusted.
    pub fn freshness(&self) -> Freshness {
        if is_cut_off(&self.image) {
            Freshness::NoMetadataLeader
        } else if has_leaders_in_doubt(&self.image) {
            Freshness::LeadersInDoubt
        } else {
            Freshness::Current
        }
    }

    /// The index of the last metadata entry in the image. Access can change only when this does.
    pub fn index(&self) -> u64 {
        self.image.index
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.image.cluster_id
    }

    /// The finalized format version.
    pub fn format_version(&self) -> FormatVersion {
        self.image.format_version()
    }

    /// The node that the client should treat as the controller.
    pub fn controller(&self) -> NodeId {
        self.image.controller_node(self.ctx.client_listener().name)
    }

    /// The brokers that have an endpoint on the client's listener, including fenced ones.
    pub fn brokers(&self) -> impl Iterator<Item = Broker<'_>> {
        self.ctx.client_listener().brokers(&self.image)
    }

    /// The broker that serves `group` on `node`, if the client can be sent there.
    pub fn live_broker(&self, node: NodeId, group: RaftGroupId) -> Option<Broker<'_>> {
        let broker = self.ctx.client_listener().broker(&self.image, node, group);
        broker.filter(|broker| !broker.node.fenced)
    }

    /// The id of the broker that the client is connected to.
    pub fn own_broker_id(&self) -> NodeId {
        self.ctx.own_broker_id()
    }

    /// Whether `id` is the broker id of this node or of one of its shards.
    pub fn is_this_node(&self, id: NodeId) -> bool {
        metadata::shard_with_id(&self.image, id).map_or(id, |(node, _)| node) == self.image.node
    }

    fn wrap<'a>(&'a self, topic: &'a Topic) -> AuthorizedTopic<'a> {
        Authorized(TopicRef { image: &self.image, topic })
    }
}
