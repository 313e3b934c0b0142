//! The read-only routes below `/topics`, with the ACLs of Metadata and DescribeConfigs.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{ConfigResource, Configs};
use http_server::Response;
use metadata::{Image, NodeId, Topic};
use security::{Operation, Resource};
use serde::Serialize;
use serde_json::json;

use super::routes::V2_JSON;
use crate::call::{Call, NAME};
use crate::error::{GatewayError, Result};
use crate::read::offsets::{EARLIEST, LATEST, find_all};
use crate::response;
use crate::topic_partition::TopicPartition;

/// A partition with three replicas, as a view and as text.
const PARTITION_BYTES: usize = 256;
const NO_LEADER: i32 = -1;

#[derive(Serialize)]
struct TopicView<'a> {
    name: &'a str,
    configs: BTreeMap<String, Option<String>>,
    partitions: Vec<PartitionView>,
}

#[derive(Serialize)]
struct PartitionView {
    partition: i32,
    leader: i32,
    replicas: Vec<ReplicaView>,
}

#[derive(Serialize)]
struct ReplicaView {
    broker: i32,
    leader: bool,
    in_sync: bool,
}

/// The names of the topics that the user may describe, without the internal ones.
pub(super) async fn list(call: &Arc<Call>) -> Result<Response> {
    call.blocking(|call| {
        let (broker, image) = (&call.user.gateway.broker, call.user.image()?);
        let names: Vec<&str> = image
            .visible_topics()
            .filter(|topic| !topic.internal)
            .map(|topic| &*topic.name)
            .filter(|name| {
                broker.allows(&call.user.caller, Operation::Describe, Resource::topic(name))
            })
            .collect();
        call.memory.grow(names.iter().map(|name| size_of::<&str>() + name.len()).sum())?;
        Ok(response::of_json(V2_JSON, &names))
    })
    .await
}

pub(super) async fn describe(call: &Arc<Call>, name: &str) -> Result<Response> {
    let (image, topic) = find(call, name)?;
    call.blocking(move |call| {
        let mut client = call.user.gateway.broker.client(&call.user.caller, NAME)?;
        let resource = ConfigResource::Topic(topic.name.to_string());
        let entries = Configs::of(&mut client).describe(&resource)?;
        let view = TopicView {
            name: &topic.name,
            configs: entries.into_iter().map(|entry| (entry.name, entry.value)).collect(),
            partitions: views(call, &image, &topic)?,
        };
        Ok(response::of_json(V2_JSON, &view))
    })
    .await
}

pub(super) async fn partitions(call: &Arc<Call>, name: &str) -> Result<Response> {
    let (image, topic) = find(call, name)?;
    call.blocking(move |call| Ok(response::of_json(V2_JSON, &views(call, &image, &topic)?))).await
}

pub(super) fn partition(call: &Call, name: &str, partition: i32) -> Result<Response> {
    let (image, topic) = find(call, name)?;
    let count = topic.partitions.len() as i32;
    match view(&image, &topic, partition) {
        Some(view) => Ok(response::of_json(V2_JSON, &view)),
        None => Err(GatewayError::NoPartition { topic: name.to_owned(), partition, count }),
    }
}

/// The end is where a consumer of the gateway stops: before the first open transaction.
pub(super) async fn offsets(call: &Call, name: &str, index: i32) -> Result<Response> {
    let partition = TopicPartition::existing(&find(call, name)?.1, index)?;
    let at = |timestamp| find_all(&call.user, [(partition.clone(), timestamp)].into());
    let (beginning, end) = (at(EARLIEST).await?, at(LATEST).await?);
    let view =
        json!({ "beginning_offset": beginning.get(&partition), "end_offset": end.get(&partition) });
    Ok(response::of_json(V2_JSON, &view))
}

/// The ACLs come first, so that the error does not reveal whether the topic exists.
fn find(call: &Call, name: &str) -> Result<(Arc<Image>, Arc<Topic>)> {
    call.user.authorize(Operation::Describe, Resource::topic(name))?;
    let image = call.user.image()?;
    let topic =
        image.visible_topic(name).cloned().ok_or_else(|| GatewayError::NoTopic(name.to_owned()))?;
    Ok((image, topic))
}

fn views(call: &Call, image: &Image, topic: &Topic) -> Result<Vec<PartitionView>> {
    call.memory.grow(topic.partitions.len() * PARTITION_BYTES)?;
    Ok((0..topic.partitions.len() as i32).filter_map(|index| view(image, topic, index)).collect())
}

fn view(image: &Image, topic: &Topic, partition: i32) -> Option<PartitionView> {
    let placement = image.placement(topic, partition)?;
    let replica = |node: &NodeId| ReplicaView {
        broker: node.0,
        leader: placement.leader == Some(*node),
        in_sync: placement.in_sync.contains(node),
    };
    Some(PartitionView {
        partition,
        leader: placement.leader.map_or(NO_LEADER, |node| node.0),
        replicas: placement.replicas.iter().map(replica).collect(),
    })
}
