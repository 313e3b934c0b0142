//! Reassignments with their progress, and the plans that drain a node or balance the cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, PoisonError};

use cli::{NoPlan, Step};
use client::{Assigned, Partitions};
use security::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};

use super::topics::{ids, placements};
use crate::call::Call;
use crate::error::{ApiError, Result};

type Partition = (String, i32);

/// The reassignments that this console has started or seen since there last were none. The cluster
/// forgets a finished one, so progress needs this memory.
#[derive(Default)]
pub struct Wave(Mutex<BTreeSet<Partition>>);

impl Wave {
    /// Notes the ongoing reassignments, and returns the size of their wave.
    fn observe(&self, ongoing: impl Iterator<Item = Partition>) -> usize {
        let mut wave = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let ongoing: Vec<Partition> = ongoing.collect();
        if ongoing.is_empty() {
            wave.clear();
        }
        wave.extend(ongoing);
        wave.len()
    }
}

pub fn list(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let image = call.image()?;
    let mut sizes = HashMap::new();
    if !image.reassignments.is_empty() {
        // Without the sizes of a node that has just failed, the list is still useful.
        let all = Partitions::of(&mut call.client()?).sizes(None).unwrap_or_default();
        sizes.extend(all.into_iter().map(|it| ((it.topic, it.partition, it.node), it.bytes)));
    }
    let (mut rows, mut ongoing) = (Vec::new(), Vec::new());
    let mut counts = BTreeMap::<i32, [u64; 3]>::new();
    for topic in image.topics() {
        for placement in placements(&image, topic) {
            let (index, replicas) = (placement.id.index, ids(&placement.replicas));
            let moving = image.reassignment(placement.id);
            let [adding, removing] = moving
                .as_ref()
                .map_or_else(Default::default, |it| [ids(&it.adding), ids(&it.removing)]);
            let replicas: Vec<i32> =
                replicas.into_iter().filter(|node| !adding.contains(node)).collect();
            for (at, nodes) in [&replicas, &adding, &removing].into_iter().enumerate() {
                nodes.iter().for_each(|node| counts.entry(*node).or_default()[at] += 1);
            }
            if moving.is_none() {
                continue;
            }
            let size = |node: &i32| {
                sizes.get(&(topic.name.to_string(), index, *node)).copied().unwrap_or(0)
            };
            let bytes = replicas.iter().map(size).max().unwrap_or(0);
            let copied = adding.iter().map(size).min().unwrap_or(bytes).min(bytes);
            ongoing.push((topic.name.to_string(), index));
            rows.push(json!({
                "topic": &*topic.name,
                "partition": index,
                "replicas": replicas,
                "adding": adding,
                "removing": removing,
                "bytes": bytes,
                "copiedBytes": copied,
            }));
        }
    }
    let nodes = image.brokers().map(|(id, node)| {
        let [replicas, adding, removing] = counts.get(&id.0).copied().unwrap_or_default();
        json!({ "id": id.0, "online": !node.fenced, "replicas": replicas, "adding": adding, "removing": removing })
    });
    let total = call.console.wave.observe(ongoing.into_iter());
    Ok(json!({ "total": total, "nodes": nodes.collect::<Value>(), "partitions": rows }))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Goal {
    Drain(i32),
    Balance,
}

pub fn plan(call: &Call<'_>) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Body {
        goal: Goal,
    }
    let Body { goal } = call.body()?;
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let image = call.image()?;
    if !image.reassignments.is_empty() {
        let message = "partitions are already being reassigned; wait or cancel that first";
        return Err(ApiError::Conflict(message.to_owned()));
    }
    // From the image, because a drain must include the topics that the user cannot describe.
    let assigned = image.topics().flat_map(|topic| {
        placements(&image, topic).map(|it| Assigned {
            topic: topic.name.to_string(),
            partition: it.id.index,
            replicas: ids(&it.replicas),
        })
    });
    let assigned = Vec::from_iter(assigned);
    let nodes =
        cli::Brokers { live: call.client()?.live_nodes()?, racks: metadata::Racks::of(&image) };
    let steps = match goal {
        Goal::Balance => cli::plan_balance(&nodes, &assigned),
        Goal::Drain(node) => cli::plan_drain(&nodes, &assigned, node)
            .map_err(|NoPlan(reason)| ApiError::Conflict(reason))?,
    };
    let row = |Step { topic, partition, from, to }| json!({ "topic": topic, "partition": partition, "current": from, "replicas": to });
    Ok(steps.into_iter().map(row).collect())
}

#[derive(Deserialize)]
struct Row {
    topic: String,
    partition: i32,
    #[serde(default)]
    replicas: Vec<i32>,
}

pub fn start(call: &Call<'_>) -> Result<Value> {
    let assigned = |Row { topic, partition, replicas }| Assigned { topic, partition, replicas };
    let wanted: Vec<Assigned> = call.body::<Vec<Row>>()?.into_iter().map(assigned).collect();
    if call.image()?.reassignments.is_empty() {
        call.console.wave.observe(std::iter::empty());
    }
    call.client()?.reassign(&wanted)?;
    call.console.wave.observe(wanted.into_iter().map(|it| (it.topic, it.partition)));
    Ok(json!({}))
}

pub fn cancel(call: &Call<'_>) -> Result<Value> {
    let rows = call.body::<Vec<Row>>()?.into_iter();
    call.client()?
        .cancel_reassignment(&rows.map(|it| (it.topic, it.partition)).collect::<Vec<_>>())?;
    Ok(json!({}))
}
