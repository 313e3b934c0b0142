//! ListPartitionReassignments (key 46): ongoing reassignments (KIP-455).
//!
//! Served from this shard's metadata image. Unknown topics and partitions, and those that are not
//! being reassigned, are omitted. Source: Kafka's
//! `ReplicationControlManager.listPartitionReassignments`.

use metadata::{ClientListener, Image, NodeId, PartitionId, Topic};
use protocol::StrBytes;
use protocol::balancing::Query;
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};
use runtime::task::compute;

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a ListPartitionReassignments request.
pub async fn handle(
    ctx: RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    match ctx.cluster(Operation::Describe) {
        Ok(cluster) => {
            if let Some(query) = Query::of(&request) {
                return super::balancing::respond(cluster.shard(), query).await;
            }
            let image = cluster.image();
            let ClientListener { name, socket, shows_shards } = ctx.client_listener();
            let (name, socket) = (name.to_owned(), socket.map(str::to_owned));
            compute(move || {
                let mut response = list(&image, &request);
                let listener =
                    ClientListener { name: &name, socket: socket.as_deref(), shows_shards };
                name_brokers(&image, listener, &mut response);
                response
            })
            .await
        }
        Err(denied) => ListPartitionReassignmentsResponse::default()
            .with_error_code(denied.code().code())
            .with_error_message(denied.wire_message()),
    }
}

/// Replaces the nodes in `response` with the brokers that Metadata reports on `listener`.
fn name_brokers(
    image: &Image,
    listener: ClientListener<'_>,
    response: &mut ListPartitionReassignmentsResponse,
) {
    for listed in response.topics.iter_mut().filter(|_| listener.may_show_shards(image)) {
        let Some(topic) = image.topic(&listed.name) else { continue };
        for it in &mut listed.partitions {
            let partition = PartitionId { topic: topic.id, index: it.partition_index };
            let lists = [&mut it.replicas, &mut it.adding_replicas, &mut it.removing_replicas];
            for BrokerId(id) in lists.into_iter().flatten() {
                *id = listener.replica_id(image, partition, NodeId(*id)).0;
            }
        }
    }
}

pub(super) fn list(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics = match &request.topics {
        None => {
            let mut ids: Vec<_> = image.reassignments.keys().map(|id| id.topic).collect();
            ids.dedup();
            let topics = ids.into_iter().filter_map(|id| image.topic_by_id(id));
            topics
                .filter_map(|topic| ongoing(image, topic, 0..topic.partitions.len() as i32))
                .collect()
        }
        Some(requested) => {
            let found = requested.iter().filter_map(|requested| {
                let topic = image.topic(&requested.name)?;
                ongoing(image, topic, requested.partition_indexes.iter().copied())
            });
            found.collect()
        }
    };
    ListPartitionReassignmentsResponse::default().with_error_message(None).with_topics(topics)
}

/// The ongoing reassignments of a topic, if any.
fn ongoing(
    image: &Image,
    topic: &Topic,
    indexes: impl Iterator<Item = i32>,
) -> Option<OngoingTopicReassignment> {
    let ids = |nodes: Vec<NodeId>| -> Vec<BrokerId> {
        nodes.into_iter().map(|node| BrokerId(node.0)).collect()
    };
    let partitions: Vec<OngoingPartitionReassignment> = indexes
        .filter_map(|index| {
            let id = PartitionId { topic: topic.id, index };
            let shown = image.reassignment(id).filter(|r| r.is_reported())?;
            let ongoing = OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(ids(shown.replicas))
                .with_adding_replicas(ids(shown.adding))
                .with_removing_replicas(ids(shown.removing));
            Some(ongoing)
        })
        .collect();
    let name = TopicName(StrBytes::from_string(topic.name.to_string()));
    (!partitions.is_empty())
        .then(|| OngoingTopicReassignment::default().with_name(name).with_partitions(partitions))
}
