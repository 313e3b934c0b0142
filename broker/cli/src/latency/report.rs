//! Joins the flight recorders of the nodes into the report of `millrace debug latency -o json`.

use std::cmp::Reverse;

use serde_json::{Value, json};

use super::activities::work_of;
use super::causes::{causes_of, describe};
use super::follower_cause::follower_cause;
use super::summary::summarize;

/// Ask each node for at least this many entries of a list. The event that explains a slow follower
/// is often not among that node's few longest.
pub const LATENCY_ENTRIES_MIN: u16 = 100;

const LISTS: [&str; 6] =
    ["records", "elections", "throttles", "pauses", "drive_waits", "background"];

/// The reports of `nodes` with at most `limit` entries in each list, described and summed up.
pub fn latency_report(nodes: &[Value], failures: Value, limit: usize) -> Value {
    let described = Vec::from_iter(nodes.iter().map(|node| describe_node(node, nodes, limit)));
    json!({ "summary": summarize(&described, limit), "nodes": described, "failures": failures })
}

fn describe_node(node: &Value, nodes: &[Value], limit: usize) -> Value {
    let mut described = node.as_object().cloned().unwrap_or_default();
    for list in LISTS {
        let entries = items(&node[list]).take(limit).map(|entry| describe_entry(entry, nodes));
        described.insert(list.to_owned(), entries.collect());
    }
    described.into()
}

fn describe_entry(entry: &Value, nodes: &[Value]) -> Value {
    let mut described = Value::from(entry.as_object().cloned().unwrap_or_default());
    if entry.get("follower").is_some() {
        described["follower_cause"] = follower_cause(entry, nodes).into();
    }
    if let Some(activity) = entry["activity"].as_str() {
        described["work"] = work_of(activity).into();
    }
    if !causes_of(entry).is_empty() {
        described["explanation"] = describe(&described).into();
    }
    described
}

/// The longest `limit` entries of a list over all nodes, each after its node.
pub fn longest<'a>(nodes: &'a [Value], list: &str, limit: usize) -> Vec<(&'a Value, &'a Value)> {
    let of_node = |node: &'a Value| items(&node[list]).map(move |entry| (node, entry));
    let explained_us = |entry| causes_of(entry).iter().map(|(_, us)| us).sum::<u64>();
    let mut all = Vec::from_iter(nodes.iter().flat_map(of_node));
    all.sort_by_key(|(_, entry)| Reverse((entry["duration_us"].as_u64(), explained_us(*entry))));
    all.truncate(limit);
    all
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
