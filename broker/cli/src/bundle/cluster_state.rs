//! The parts of a bundle that come from the Kafka API. Users' credentials and delegation tokens are
//! never requested.

use super::redact;
use crate::topic::kafka_id;
use crate::{group, health, latency};
use anyhow::Result;
use client::{Client, ConfigResource, Configs, Partitions};
use serde_json::{Map, Value, json};

type Collect = fn(&mut Client) -> Result<Value>;

/// File names, and how to get their contents.
pub const PARTS: [(&str, Collect); 10] = [
    ("nodes.json", nodes),
    ("node-configs.json", node_configs),
    ("topics.json", topics),
    ("partitions.json", partitions),
    ("replica-sizes.json", replica_sizes),
    ("reassignments.json", reassignments),
    ("groups.json", groups),
    ("transactions.json", transactions),
    ("health.json", health::report),
    ("latency.json", latency::report),
];

fn nodes(client: &mut Client) -> Result<Value> {
    let live = client.live_nodes()?;
    let nodes = client.registered_nodes()?.into_iter().map(|node| {
        let live = live.iter().find(|it| it.id == node.id);
        let (address, rack) = (live.map(|it| &it.address), live.map(|it| &it.rack));
        json!({"node": node.id, "alive": node.alive, "address": address, "rack": rack})
    });
    let nodes: Value = nodes.collect();
    let voters = client.voters().map(|voters| voters.iter().map(|it| it.id).collect());
    Ok(json!({"nodes": nodes, "voters": or_error(voters)}))
}

fn node_configs(client: &mut Client) -> Result<Value> {
    let nodes = client.live_nodes()?.into_iter();
    let of_node = |id| json!({"node": id, "configs": configs(client, &ConfigResource::Broker(id))});
    Ok(nodes.map(|node| node.id).map(of_node).collect())
}

fn topics(client: &mut Client) -> Result<Value> {
    let topics = client.topics()?.into_iter().map(|topic| {
        json!({
            "topic": topic.name,
            "topic_id": kafka_id(topic.id.as_bytes()),
            "configs": configs(client, &ConfigResource::Topic(topic.name.clone())),
        })
    });
    Ok(topics.collect())
}

/// The configs that do not have their default value.
fn configs(client: &mut Client, resource: &ConfigResource) -> Value {
    or_error(Configs::of(client).describe(resource).map(|entries| {
        let set = entries.into_iter().filter(|it| it.source != "default").map(|it| {
            let value = it.value.as_deref().map(|value| redact::value(&it.name, value));
            (it.name.clone(), json!({"value": value, "source": it.source}))
        });
        Value::Object(set.collect::<Map<_, _>>())
    }))
}

fn partitions(client: &mut Client) -> Result<Value> {
    let ends = Partitions::of(client).end_offsets()?;
    let partitions = client.partition_statuses()?.into_iter().map(|it| {
        json!({
            "topic": it.topic,
            "partition": it.partition,
            "leader": it.leader,
            "replicas": it.replicas,
            "in_sync": it.in_sync,
            "offline": it.offline,
            "end_offset": ends.get(&(it.topic.clone(), it.partition)),
        })
    });
    Ok(partitions.collect())
}

fn replica_sizes(client: &mut Client) -> Result<Value> {
    let sizes = Partitions::of(client).sizes(None)?.into_iter().map(
        |it| json!({"topic": it.topic, "partition": it.partition, "node": it.node, "bytes": it.bytes}),
    );
    Ok(sizes.collect())
}

fn reassignments(client: &mut Client) -> Result<Value> {
    let all = client.reassignments()?.into_iter().map(|it| {
        let (adding, removing) = (it.adding, it.removing);
        json!({"topic": it.topic, "partition": it.partition, "adding": adding, "removing": removing})
    });
    Ok(all.collect())
}

fn groups(client: &mut Client) -> Result<Value> {
    let mut all = Vec::new();
    for listed in client.groups()? {
        match group::describe(client, &listed.id) {
            // Each further group would wait for the same timeout.
            Err(error) if error.is_transient() => {
                all.push(json!({"error": format!("{error}; the other groups are omitted")}));
                break;
            }
            described => all.push(or_error(described.map(|it| group::as_json(&it)))),
        }
    }
    Ok(all.into())
}

fn transactions(client: &mut Client) -> Result<Value> {
    let all = client.transactions()?.into_iter().map(
        |it| json!({"transactional_id": it.id, "state": it.state, "producer_id": it.producer_id}),
    );
    Ok(all.collect())
}

fn or_error(value: Result<Value, client::ClientError>) -> Value {
    value.unwrap_or_else(|error| json!({"error": error.to_string()}))
}
