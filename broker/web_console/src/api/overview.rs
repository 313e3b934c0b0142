//! The overview: the cluster's health, nodes and recent load.

use std::collections::BTreeMap;

use cli::fetch_health;
use controller::health::Service;
use metadata::NodeId;
use metadata::staleness::{may_be_stale, working_leader};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::topics::placements;
use crate::call::Call;
use crate::error::Result;
use crate::records::unmatched_masks;

/// The page refreshes itself, and an outage can affect every partition.
const AFFECTED_MAX: usize = 1_000;

pub fn get(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let report = fetch_health(&mut call.client()?)?;
    let mut health = report.availability.unwrap_or_default();
    health.problems.iter_mut().for_each(|problem| problem.affected.truncate(AFFECTED_MAX));
    health.problems.extend(report.problems);
    let mut service = Service::of(&health);
    service.topics.truncate(AFFECTED_MAX);
    let (recent, image) = (call.console.load.recent(), call.image()?);
    let (mut replicas, mut led) = (BTreeMap::<NodeId, u64>::new(), BTreeMap::<NodeId, u64>::new());
    for placement in image.topics().flat_map(|topic| placements(&image, topic)) {
        placement.replicas.iter().for_each(|node| *replicas.entry(*node).or_default() += 1);
        working_leader(&image, &placement)
            .into_iter()
            .for_each(|it| *led.entry(it).or_default() += 1);
    }
    let is_alone = image.nodes.values().all(|node| node.peering.is_none());
    let controller = if is_alone { Some(image.node) } else { image.controller };
    let nodes = image.nodes.iter().map(|(id, node)| {
        let (address, load) = (node.endpoint(call.console.broker.listener()), recent.nodes.get(id));
        json!({
            "id": id.0,
            "address": address.map(|(host, port)| format!("{host}:{port}")),
            "rack": node.rack.as_deref(),
            "broker": node.is_broker,
            "online": !node.fenced && !health.nodes_down.contains(&id.0),
            "replicas": replicas.get(id).unwrap_or(&0),
            "offlineReplicas": image.offline.count_on(*id),
            "leaders": led.get(id).unwrap_or(&0),
            "connections": load.map(|load| load.connections),
            "diskAvailableBytes": load.map(|load| load.disk_available_bytes),
            "diskFull": load.is_some_and(|load| load.is_disk_full),
            "shards": recent.shards.get(id).map(Vec::as_slice).unwrap_or_default(),
        })
    });
    let may_see_configs = call.allows(Operation::DescribeConfigs, Resource::CLUSTER);
    Ok(json!({
        "controller": controller.map(|id| id.0),
        "stale": may_be_stale(&image),
        "staleNodes": report.stale_nodes,
        "service": service,
        "problems": health.problems,
        "warnings": report.warnings,
        "unmatchedMasks": may_see_configs.then(|| unmatched_masks(&call.console.broker)),
        "topics": image.visible_topics().filter(|topic| !topic.internal).count(),
        "partitions": health.partitions,
        "underReplicated": health.under_replicated_partitions,
        "leaderless": health.offline_partitions,
        "reassignments": image.reassignments.len(),
        "nodes": nodes.collect::<Value>(),
        "history": recent.points,
    }))
}
