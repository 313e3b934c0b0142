//! The flight recorders of the nodes, in the form of `millrace debug latency -o json`.

use cli::{LATENCY_ENTRIES_MIN, latency_report};
use client::{Health, LatencyQuery};
use encoding::percent;
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::{Failure, Nodes};
use crate::call::Call;
use crate::error::{ApiError, Result};

const ENTRIES_MAX: usize = 10;
/// A point of the latency chart sums up as many as ten seconds before it.
const BEFORE_MS: i64 = 10_000;
const AFTER_MS: i64 = 5_000;

/// The worst entries of each node, or those around the time in the path.
pub fn report(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let mut query = LatencyQuery::worst(LATENCY_ENTRIES_MIN);
    query.topic = wanted_topic(call)?;
    if let Some(time) = call.parameters.first() {
        let ms: i64 =
            time.parse().map_err(|_| ApiError::NotFound("this page does not exist".to_owned()))?;
        query.since_ms = ms.saturating_sub(BEFORE_MS);
        query.until_ms = ms.saturating_add(AFTER_MS);
    }
    let (mut client, mut nodes) = (call.client()?, Vec::<Value>::new());
    let (reports, mut failures) = Nodes::find(call, &mut client)?
        .each(|node| Health::of(&mut client).latency(node, &query))?;
    for (node, report) in reports {
        match report.and_then(|json| serde_json::from_slice(&json).ok()) {
            Some(report) => nodes.push(report),
            None => failures.push(Failure { node, error: "it runs an earlier release".to_owned() }),
        }
    }
    Ok(latency_report(&nodes, json!(failures), ENTRIES_MAX))
}

/// The id of the topic that `?topic=` names.
fn wanted_topic(call: &Call<'_>) -> Result<Option<[u8; 16]>> {
    let mut pairs = call.request.uri().query().unwrap_or_default().split('&');
    let Some(encoded) = pairs.find_map(|pair| pair.strip_prefix("topic=")) else {
        return Ok(None);
    };

    let name = percent::decode_lossy(encoded);
    call.authorize(Operation::Describe, Resource::topic(&name))?;
    match call.image()?.topic(&name) {
        Some(topic) => Ok(Some(topic.id.0)),
        None => Err(ApiError::NotFound(format!("topic {name} does not exist"))),
    }
}
