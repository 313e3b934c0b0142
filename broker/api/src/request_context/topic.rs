//! What a client may learn about a topic, and the way to its partitions.

use std::ops::Deref;
use std::sync::Arc;

use metadata::{ClientListener, Image, NodeId, PartitionId, Topic};

use super::{Authorized, Partition};
use crate::fetch::{Reader, preferred_replica, returns_consumers};

/// A topic on which an operation was authorized. It dereferences to the [`Topic`].
pub type AuthorizedTopic<'a> = Authorized<TopicRef<'a>>;

/// A topic of one image.
#[derive(Clone, Copy)]
pub struct TopicRef<'a> {
    pub(super) image: &'a Image,
    pub(super) topic: &'a Topic,
}

/// A partition's leader and replicas, as clients are told.
pub struct PartitionState {
    /// The partition's index.
    pub index: i32,
    /// The leader, if one serves the partition.
    pub leader: Option<NodeId>,
    /// Kafka's leader epoch.
    pub leader_epoch: i32,
    /// All replicas, including those that a reassignment is adding.
    pub replicas: Arc<[NodeId]>,
    /// The replicas that are in sync.
    pub in_sync: Arc<[NodeId]>,
    /// The replicas that are offline.
    pub offline: Vec<NodeId>,
}

impl Deref for TopicRef<'_> {
    type Target = Topic;

    fn deref(&self) -> &Topic {
        self.topic
    }
}

impl TopicRef<'_> {
    /// The partition with this index, if it exists.
    pub fn partition(&self, index: i32) -> Option<Authorized<Partition>> {
        let (id, shard) = self.image.locate(self.topic, index)?;
        Some(Authorized(Partition { id, shard }))
    }

    /// The leader and replicas of a partition, if it exists.
    pub fn partition_state(&self, index: i32) -> Option<PartitionState> {
        let placement = self.image.placement(self.topic, index)?;
        Some(PartitionState {
            index,
            leader: self.image.serving_leader(&placement),
            leader_epoch: placement.leader_epoch,
            replicas: self.image.reported_replicas(placement.id, &placement.replicas),
            offline: self.image.offline_replicas(&placement),
            in_sync: placement.in_sync,
        })
    }

    /// Replaces the nodes in `state` with the brokers that stand for them on `listener`.
    pub fn name_brokers(&self, state: &mut PartitionState, listener: ClientListener<'_>) {
        if !listener.may_show_shards(self.image) {
            return;
        }
        let index = state.index;
        let broker = |node: &NodeId| self.broker_id(index, *node, listener);
        state.leader = state.leader.as_ref().map(broker);
        state.replicas = state.replicas.iter().map(broker).collect();
        state.in_sync = state.in_sync.iter().map(broker).collect();
        state.offline = state.offline.iter().map(broker).collect();
    }

    /// The broker that stands for a partition's replica on `node`.
    pub fn broker_id(&self, index: i32, node: NodeId, listener: ClientListener<'_>) -> NodeId {
        listener.replica_id(self.image, PartitionId { topic: self.id, index }, node)
    }

    /// Whether a node has an endpoint for this listener.
    pub fn is_reachable(&self, node: NodeId, listener: ClientListener<'_>) -> bool {
        listener.reaches(self.image, node)
    }

    /// Whether consumers with a rack must leave this node for the leader of a partition.
    pub fn returns_consumers(&self, index: i32) -> bool {
        returns_consumers(self.image, self.topic, index)
    }

    /// The replica that `reader` should fetch a partition from instead of this node.
    pub fn preferred_replica(&self, index: i32, reader: &Reader<'_>) -> Option<NodeId> {
        preferred_replica(self.image, self.topic, index, reader)
    }
}
