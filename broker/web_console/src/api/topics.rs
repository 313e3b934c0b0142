//! Topics, their partitions and their configs.

use std::collections::{BTreeMap, HashMap};

use client::{ConfigResource, Configs, NewTopic, Partitions};
use context::node_stats::{LedPartition, Query};
use controller::health::PartitionHealth;
use metadata::staleness::{may_be_stale, working_leader};
use metadata::{Image, NodeId, PartitionPlacement, Topic};
use security::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::{ApiError, Result};

pub fn placements<'a>(
    image: &'a Image,
    topic: &'a Topic,
) -> impl Iterator<Item = PartitionPlacement> + 'a {
    (0..topic.partitions.len() as i32).filter_map(|index| image.placement(topic, index))
}

pub fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

type Logs = BTreeMap<i32, LedPartition>;

/// The logs of each topic as their leaders report them.
fn logs(call: &Call<'_>, topic: Option<&str>) -> HashMap<String, Logs> {
    let mut logs = HashMap::<String, Logs>::new();
    let stats = call.stats(&Query::Partitions(topic.map(str::to_owned)));
    for topic in stats.into_iter().flat_map(|(_, stats)| stats.topics) {
        logs.entry(topic.name)
            .or_default()
            .extend(topic.partitions.iter().map(|it| (it.index, *it)));
    }
    logs
}

fn summary(call: &Call<'_>, image: &Image, topic: &Topic, logs: Option<&Logs>) -> Value {
    let (mut under_replicated, mut leaderless, mut replication) = (0, 0, 0);
    for placement in placements(image, topic) {
        match PartitionHealth::of(image, &placement) {
            PartitionHealth::InSync => {}
            PartitionHealth::UnderReplicated => under_replicated += 1,
            PartitionHealth::Offline => leaderless += 1,
        }
        replication = replication.max(placement.replicas.len());
    }
    let records = |log: &LedPartition| log.end_offset - log.start_offset;
    let config = &topic.config;
    let cleanup =
        call.allows(Operation::DescribeConfigs, Resource::topic(&topic.name)).then(|| {
            json!({
                "deletes": config.cleanup_policy.delete,
                "retentionMs": Some(config.retention_ms).filter(|ms| *ms >= 0),
                "retentionBytes": Some(config.retention_bytes).filter(|bytes| *bytes >= 0),
            })
        });
    json!({
        "name": &*topic.name,
        "internal": topic.internal,
        "compacted": config.cleanup_policy.compact,
        "cleanup": cleanup,
        "readOnly": topic.origin.as_ref().is_some_and(|origin| origin.is_read_only),
        "partitions": topic.partitions.len(),
        "replication": replication,
        "underReplicated": under_replicated,
        "leaderless": leaderless,
        "intendedReplication": image.redundancy.factor(topic.id),
        "bytes": logs.map(|logs| logs.values().map(|log| log.bytes).sum::<u64>()),
        "records": logs.map(|logs| logs.values().map(records).sum::<i64>()),
    })
}

pub fn list(call: &Call<'_>) -> Result<Value> {
    let (logs, image) = (logs(call, None), call.image()?);
    let visible = image
        .visible_topics()
        .filter(|it| call.allows(Operation::Describe, Resource::topic(&it.name)));
    Ok(visible.map(|topic| summary(call, &image, topic, logs.get(&*topic.name))).collect())
}

/// The topic that the path names, if the user may describe it.
pub fn find<'a>(call: &Call<'_>, image: &'a Image) -> Result<&'a Topic> {
    let name = call.name();
    call.authorize(Operation::Describe, Resource::topic(name))?;
    let topic = image.visible_topic(name).map(|topic| &**topic);
    topic.ok_or_else(|| ApiError::NotFound(format!("topic {name} does not exist")))
}

pub fn describe(call: &Call<'_>) -> Result<Value> {
    let image = call.image()?;
    let topic = find(call, &image)?;
    let logs = logs(call, Some(&topic.name)).remove(&*topic.name);
    let partitions = placements(&image, topic).map(|placement| {
        let log = logs.as_ref().and_then(|logs| logs.get(&placement.id.index));
        json!({
            "partition": placement.id.index,
            "leader": working_leader(&image, &placement).map(|node| node.0),
            "replicas": ids(&placement.replicas),
            "inSync": ids(&placement.in_sync),
            "startOffset": log.map(|log| log.start_offset),
            "endOffset": log.map(|log| log.end_offset),
            "bytes": log.map(|log| log.bytes),
        })
    });
    let partitions: Value = partitions.collect();
    let summary = summary(call, &image, topic, logs.as_ref());
    let operations = [Operation::Read, Operation::DescribeConfigs].into_iter();
    let allowed = operations.filter(|it| call.allows(*it, Resource::topic(&topic.name)));
    Ok(json!({
        "topic": summary,
        "partitions": partitions,
        "stale": may_be_stale(&image),
        "afterDeletion": super::backups::after_deletion(&image, topic),
        "operations": allowed.collect::<Vec<_>>(),
    }))
}

pub fn create(call: &Call<'_>) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        name: String,
        partitions: Option<i32>,
        replication: Option<i16>,
        #[serde(default)]
        configs: BTreeMap<String, String>,
    }
    let Body { name, partitions, replication, configs } = call.body()?;
    let mut configs = Vec::from_iter(configs);
    cli::convert_configs(&mut configs).map_err(ApiError::invalid)?;
    call.client()?.create_topic(&NewTopic { name, partitions, replication, configs })?;
    Ok(json!({}))
}

pub fn delete(call: &Call<'_>) -> Result<Value> {
    let deleted = call.client()?.delete_topic_with_report(call.name())?;
    let loss = deleted.loss.map(|loss| format!("It cannot be restored in full: {loss}."));
    let pending = deleted.is_uploading.then(|| "Its last records are still being uploaded.".into());
    Ok(json!({"note": loss.or(pending)}))
}

pub fn add_partitions(call: &Call<'_>) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        count: i32,
    }
    let Body { count } = call.body()?;
    Partitions::of(&mut call.client()?).create(call.name(), count, false)?;
    Ok(json!({}))
}

pub fn configs(call: &Call<'_>) -> Result<Value> {
    let resource = ConfigResource::Topic(call.name().to_owned());
    let entries = Configs::of(&mut call.client()?).describe(&resource)?.into_iter().map(|entry| {
        let key = config::topic_key(&entry.name);
        json!({
            "name": entry.name,
            "value": entry.value,
            "source": entry.source,
            "noEffect": key.is_some_and(super::configs::has_no_effect),
            "doc": key.map(super::configs::doc),
        })
    });
    Ok(entries.collect())
}

pub fn alter_configs(call: &Call<'_>) -> Result<Value> {
    let changes = super::configs::changes(call)?;
    let resource = ConfigResource::Topic(call.name().to_owned());
    Configs::of(&mut call.client()?).alter(&resource, &changes, false)?;
    Ok(json!({}))
}
