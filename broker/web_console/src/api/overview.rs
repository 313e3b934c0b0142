//! The overview: the cluster's health, nodes and recent load.

use std::collections::BTreeMap;

use client::Health as HealthRequests;
use metadata::NodeId;
use metadata::staleness::{lacks_metadata_leader, may_be_stale, working_leader};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::topics::{Health, placements};
use crate::call::Call;
use crate::error::Result;
use crate::records::unmatched_masks;

pub fn get(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let report = HealthRequests::of(&mut call.client()?).report()?.unwrap_or_default();
    let report: Value = serde_json::from_slice(&report).unwrap_or_default();
    let (recent, image) = (call.console.load.recent(), call.image()?);
    let (mut health, mut partitions) = (Health::default(), 0);
    let (mut replicas, mut led) = (BTreeMap::<NodeId, u64>::new(), BTreeMap::<NodeId, u64>::new());
    for placement in image.topics().flat_map(|topic| placements(&image, topic)) {
        partitions += 1;
        health.count(&image, &placement);
        placement.replicas.iter().for_each(|node| *replicas.entry(*node).or_default() += 1);
        working_leader(&image, &placement)
            .into_iter()
            .for_each(|it| *led.entry(it).or_default() += 1);
    }
    let is_alone = image.nodes.values().all(|node| node.peering.is_none());
    let controller = if is_alone { Some(image.node) } else { image.controller };
    let nodes = image.nodes.iter().map(|(id, node)| {
        let (address, load) = (node.endpoint(call.console.broker.listener()), recent.nodes.get(id));
        // Without a metadata leader no node is fenced, so only a response shows that it is online.
        let is_heard = *id == image.node || load.is_some() || !lacks_metadata_leader(&image);
        json!({
            "id": id.0,
            "address": address.map(|(host, port)| format!("{host}:{port}")),
            "rack": node.rack.as_deref(),
            "broker": node.is_broker,
            "online": !node.fenced && is_heard,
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
        "staleNodes": report["stale_nodes"].as_array().unwrap_or(&Vec::new()),
        "problems": report["problems"].as_array().unwrap_or(&Vec::new()),
        "warnings": report["warnings"].as_array().unwrap_or(&Vec::new()),
        "unmatchedMasks": may_see_configs.then(|| unmatched_masks(&call.console.broker)),
        "topics": image.topics().filter(|topic| !topic.internal).count(),
        "partitions": partitions,
        "underReplicated": health.under_replicated,
        "leaderless": health.leaderless,
        "reassignments": image.reassignments.len(),
        "nodes": nodes.collect::<Value>(),
        "history": recent.points,
    }))
}
