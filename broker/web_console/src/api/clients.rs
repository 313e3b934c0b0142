//! The client connections of the nodes, in pages.

use client::Health;
use security::{Operation, Resource};
use serde_json::{Value, json};

use super::nodes::{Failure, Nodes};
use crate::call::Call;
use crate::error::{ApiError, Result};

const ROWS_MAX: usize = 2_000;

/// The first page, or the one at the position `NODE:ID` in the path.
pub fn list(call: &Call<'_>) -> Result<Value> {
    call.authorize(Operation::Describe, Resource::CLUSTER)?;
    let cursor = call.parameters.first().map_or("0:0", String::as_str).split_once(':');
    let cursor = cursor.and_then(|(node, id)| node.parse().ok().zip(id.parse().ok()));
    let (first_node, first_id): (i32, u64) =
        cursor.ok_or_else(|| ApiError::NotFound("this page does not exist".to_owned()))?;
    let (mut client, mut rows) = (call.client()?, Vec::new());
    let (nodes, mut failures) = Nodes::find(call, &mut client)?.each(|node| {
        let mut from = if node == first_node { first_id } else { 0 };
        while node >= first_node && rows.len() <= ROWS_MAX {
            let page = Health::of(&mut client).connections(node, from)?;
            let page = page.and_then(|json| serde_json::from_slice::<Vec<Value>>(&json).ok());
            let Some(page) = page else { return Ok(false) };
            rows.extend(page.iter().map(row));
            let last = page.get(Health::PAGE_CONNECTIONS - 1).and_then(|it| it["id"].as_u64());
            let Some(last) = last else { break };
            from = last + 1;
        }
        Ok(true)
    })?;
    for (node, _) in nodes.into_iter().filter(|(_, is_listed)| !is_listed) {
        failures.push(Failure { node, error: "it runs an earlier release".to_owned() });
    }
    let next = rows.get(ROWS_MAX).map(|it| format!("{}:{}", it["node"], it["id"]));
    rows.truncate(ROWS_MAX);
    Ok(json!({ "clients": rows, "next": next, "failures": failures }))
}

fn row(it: &Value) -> Value {
    let errors = it["errors"].as_array().into_iter().flatten().map(|it| {
        json!({
            "api": it["api"], "error": it["error"], "count": it["count"], "ageMs": it["age_ms"],
        })
    });
    json!({
        "node": it["node"],
        "id": it["id"],
        "user": it["user"],
        "address": it["address"],
        "listener": it["listener"],
        "clientId": it["client_id"],
        "softwareName": it["software_name"],
        "softwareVersion": it["software_version"],
        "ageMs": it["age_ms"],
        "requestsPerSecond": it["requests_per_second"],
        "bytesInPerSecond": it["bytes_in_per_second"],
        "bytesOutPerSecond": it["bytes_out_per_second"],
        "throttledMs": it["throttled_ms"],
        "throttleRemainingMs": it["throttle_remaining_ms"],
        "errors": errors.collect::<Value>(),
    })
}
