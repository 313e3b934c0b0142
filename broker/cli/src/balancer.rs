//! `millrace cluster balancer`: the balancer's state, the load of nodes and shards, and its plan.

use crate::command::{Connect, Output};
use crate::output::{json, lines, list, size_or_dash, table};
use crate::shard_balance::numbers;
use anyhow::{Context, Result};
use client::Balancing;
use serde_json::Value;

pub fn run(connect: &Connect) -> Result<()> {
    let report = Balancing::new(&mut connect.client()?).report()?;
    let report =
        report.context("this broker has no balancer; it needs a newer release of Millrace")?;
    let report: Value = serde_json::from_slice(&report)?;
    if connect.output == Output::Json {
        return json(&report);
    }
    let imbalance = &report["imbalance_percent"];
    lines([
        format!("mode {}: {}", text(&report["mode"]), text(&report["status"])),
        format!(
            "above the fair share, at most: leaders {}%, traffic {}%, disk {}% (measured {} s ago)",
            imbalance["leaders"],
            imbalance["traffic"],
            imbalance["disk"],
            report["age_ms"].as_u64().unwrap_or(0) / 1000,
        ),
        String::new(),
    ])?;
    let columns = ["node", "rack", "shard", "leaders", "traffic per second", "stored"];
    table(&columns, items(&report["nodes"]).iter().flat_map(load_rows))?;
    for (title, moves) in [("moving:", &report["moving"]), ("plan:", &report["plan"])] {
        if !items(moves).is_empty() {
            lines(["", title])?;
            let columns = ["topic", "partition", "replicas", "shard", "goal", "copies"];
            table(&columns, items(moves).iter().map(move_row))?;
        }
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("-")
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A value, followed by the planned one if that differs.
fn change(now: String, planned: String) -> String {
    if now == planned { now } else { format!("{now} -> {planned}") }
}

/// The row of a node, and those of its shards if it has several.
fn load_rows(node: &Value) -> Vec<Vec<String>> {
    let drained = if node["is_drained"] == true { " (drained)" } else { "" };
    let row = |shard: String, load: &Value| {
        let (now, planned) = (&load["now"], &load["planned"]);
        let bytes = |name: &str| {
            change(size_or_dash(now[name].as_u64()), size_or_dash(planned[name].as_u64()))
        };
        vec![
            format!("{}{drained}", node["node"]),
            text(&node["rack"]).to_owned(),
            shard,
            change(now["leaders"].to_string(), planned["leaders"].to_string()),
            bytes("bytes_per_second"),
            bytes("size_bytes"),
        ]
    };
    let shards = items(&node["shards"]);
    let of_shards = shards.iter().enumerate().filter(|_| shards.len() > 1);
    let of_shards = of_shards.map(|(shard, load)| row(shard.to_string(), load));
    [row("all".to_owned(), &node["total"])].into_iter().chain(of_shards).collect()
}

fn move_row(step: &Value) -> Vec<String> {
    let nodes = |name: &str| list(&numbers(&step[name]).unwrap_or_default());
    vec![
        text(&step["topic"]).to_owned(),
        step["partition"].to_string(),
        change(nodes("replicas"), nodes("target")),
        change(step["shard"].to_string(), step["target_shard"].to_string()),
        text(&step["goal"]).to_owned(),
        size_or_dash(step["copied_bytes"].as_u64().filter(|bytes| *bytes > 0)),
    ]
}
