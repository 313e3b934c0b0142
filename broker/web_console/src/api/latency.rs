//! The flight recorders of the nodes, in the form of `millrace debug latency -o json`.

use client::{Health, LatencyQuery};
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::{Failure, Nodes};
use crate::call::Call;
use crate::error::{ApiError, Result};

const ENTRIES_MAX: u16 = 10;
/// A point of the latency chart sums up the seconds before it.
const RADIUS_MS: i64 = 5_000;

/// The worst entries of each node, or those around the time in the path.
pub fn report(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let mut query = LatencyQuery::worst(ENTRIES_MAX);
    if let Some(time) = call.parameters.first() {
        let ms: i64 =
            time.parse().map_err(|_| ApiError::NotFound("this page does not exist".to_owned()))?;
        (query.since_ms, query.until_ms) =
            (ms.saturating_sub(RADIUS_MS), ms.saturating_add(RADIUS_MS));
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
    Ok(json!({ "nodes": nodes, "failures": failures }))
}
