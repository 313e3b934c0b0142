//! Reads what only each node itself knows, and tolerates nodes that do not respond.

use crate::output::note;
use anyhow::{Result, bail};
use client::{Client, ClientError};
use serde_json::{Value, json};

/// The live brokers in order, or `only` that one.
pub fn live(client: &mut Client, only: Option<i32>) -> Result<Vec<i32>> {
    let mut nodes: Vec<i32> = client.live_nodes()?.iter().map(|node| node.id).collect();
    nodes.sort_unstable();
    match only {
        Some(node) if nodes.contains(&node) => Ok(vec![node]),
        Some(node) => bail!("node {node} is not a live broker; see `millrace cluster nodes`"),
        None => Ok(nodes),
    }
}

/// Reads the `items` of each node, and returns the failures. Fails if a node rejects the request,
/// or if none responds.
pub fn read(
    nodes: &[i32],
    items: &str,
    mut read: impl FnMut(i32) -> Result<()>,
) -> Result<Vec<Value>> {
    let mut failures = Vec::new();
    for &node in nodes {
        let Err(error) = read(node) else { continue };
        let is_rejected = error.downcast_ref::<ClientError>().and_then(ClientError::code).is_some();
        if is_rejected || failures.len() + 1 == nodes.len() {
            return Err(error);
        }
        note(&format!("millrace: the {items} of node {node} are missing: {error:#}"));
        failures.push(json!({ "node": node, "error": format!("{error:#}") }));
    }
    Ok(failures)
}
