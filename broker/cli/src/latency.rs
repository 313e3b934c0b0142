//! `millrace debug latency`: the flight recorders of all nodes.

use crate::command::{Connect, Output};
use crate::output::{json, size_or_dash, table, text};
use crate::{each_node, time_grammar};
use anyhow::{Context, Result, ensure};
use client::{Client, Health, LatencyQuery};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::cmp::Reverse;

const PERIOD_MS: i64 = 600_000;
/// The entries of each list and node in a debug bundle.
const BUNDLED_ENTRIES: u16 = 200;
/// The table leaves out causes below this fraction of their sum.
const SHOWN_CAUSE_DIVISOR: u64 = 50;

/// The field of a node's report, the heading of its table, and the columns.
const LISTS: [(&str, &str, &str); 5] = [
    ("records", "Slowest records", "time node shard topic partition offset took causes"),
    ("pauses", "Longest pauses of a shard", "time node shard activity took causes"),
    ("drive_waits", "Longest waits for a drive", "time node shard activity took bytes"),
    ("background", "Longest background work", "time node shard activity took bytes"),
    ("paused", "Sum of all pauses", "node shard recorded-since causes"),
];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The start of the period, such as 30s or 2025-01-31T14:05:00Z (default: 10m before its end)
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    since: Option<i64>,
    /// The end of the period (default: now)
    #[arg(long, value_name = "TIME", value_parser = time, allow_hyphen_values = true)]
    until: Option<i64>,
    /// Only the records of this topic
    #[arg(short, long)]
    topic: Option<String>,
    /// Only this node
    #[arg(long)]
    node: Option<i32>,
    /// The most rows of each table
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    limit: u16,
    #[command(flatten)]
    connect: Connect,
}

fn time(text: &str) -> Result<i64, String> {
    let forms = "an age such as 30s, or a time such as 2025-01-31T14:05:00Z";
    time_grammar::parse(text, Timestamp::now()).map_err(|error| error.into_message(forms))
}

pub fn run(args: &Args) -> Result<()> {
    let end_ms = args.until.unwrap_or_else(|| Timestamp::now().as_millisecond());
    let since_ms = args.since.unwrap_or(end_ms.saturating_sub(PERIOD_MS));
    ensure!(
        since_ms <= end_ms,
        "--since is after the end of the period, {}",
        time_grammar::show(end_ms)
    );
    // A node's clock may be ahead of this one.
    let until_ms = args.until.unwrap_or(i64::MAX);
    let mut client = args.connect.client()?;
    let topic = args.topic.as_ref().map(|name| topic_id(&mut client, name)).transpose()?;
    let query = LatencyQuery { since_ms, until_ms, topic, limit: args.limit };
    let report = collect(&mut client, args.node, &query)?;
    if args.connect.output == Output::Json {
        return json(&report);
    }
    for (list, heading, columns) in LISTS {
        let nodes = items(&report["nodes"]);
        let mut rows =
            Vec::from_iter(nodes.flat_map(|node| items(&node[list]).map(move |it| (node, it))));
        rows.sort_by_key(|(_, row)| Reverse((row["duration_us"].as_u64(), explained_us(row))));
        rows.truncate(args.limit.into());
        let gap = if list == LISTS[0].0 { "" } else { "\n" };
        if rows.is_empty() {
            text(&format!("{gap}{heading}: none recorded"))?;
            continue;
        }
        text(&format!("{gap}{heading}"))?;
        let columns = Vec::from_iter(columns.split(' '));
        table(
            &columns,
            rows.iter().map(|(node, row)| columns.iter().map(|it| cell(it, node, row)).collect()),
        )?;
    }
    Ok(())
}

fn topic_id(client: &mut Client, name: &str) -> Result<[u8; 16]> {
    let topic = client.topics()?.into_iter().find(|topic| topic.name == name);
    let topic = topic
        .with_context(|| format!("topic {name} does not exist, or you may not describe it"))?;
    Ok(*topic.id.as_bytes())
}

/// The part of a debug bundle.
pub fn report(client: &mut Client) -> Result<Value> {
    collect(client, None, &LatencyQuery::worst(BUNDLED_ENTRIES))
}

fn collect(client: &mut Client, only: Option<i32>, query: &LatencyQuery) -> Result<Value> {
    let mut nodes = Vec::<Value>::new();
    let failures = each_node::read(&each_node::live(client, only)?, "slow records", |node| {
        let report = Health::of(client).latency(node, query)?;
        let report = report.context("the flight recorder needs Millrace 0.5 or later")?;
        nodes.push(serde_json::from_slice(&report)?);
        Ok(())
    })?;
    Ok(json!({ "nodes": nodes, "failures": failures }))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn cell(column: &str, node: &Value, row: &Value) -> String {
    match column {
        "time" => time_grammar::show(row["time_ms"].as_i64().unwrap_or(0)),
        "recorded-since" => time_grammar::show(row["oldest_ms"].as_i64().unwrap_or(0)),
        "node" => node["node"].to_string(),
        "took" => {
            let bound = if row["unread_us"].as_u64() > Some(0) { "up to " } else { "" };
            format!("{bound}{}", millis(row["duration_us"].as_u64().unwrap_or(0)))
        }
        "causes" => describe_causes(row),
        "bytes" => size_or_dash(row["bytes"].as_u64()),
        "offset" if row["offset"].is_null() => "failed".to_owned(),
        field => row[field].as_str().map_or_else(|| row[field].to_string(), str::to_owned),
    }
}

fn causes(row: &Value) -> impl Iterator<Item = (&str, u64)> {
    let all = row["causes_us"].as_object().into_iter().flatten();
    all.filter_map(|(name, us)| Some((name.as_str(), us.as_u64()?)))
}

fn explained_us(row: &Value) -> u64 {
    causes(row).map(|(_, us)| us).sum()
}

fn describe_causes(row: &Value) -> String {
    let mut shown = Vec::from_iter(
        causes(row).filter(|(_, us)| *us >= explained_us(row) / SHOWN_CAUSE_DIVISOR),
    );
    shown.sort_by_key(|(_, us)| Reverse(*us));
    let described = shown.into_iter().map(|(name, us)| match name {
        "follower" => format!("follower (node {}) {}", row["follower"], millis(us)),
        name => format!("{} {}", name.replace('_', " "), millis(us)),
    });
    described.reduce(|all, next| format!("{all}, {next}")).unwrap_or_else(|| "-".to_owned())
}

fn millis(us: u64) -> String {
    format!("{:.1} ms", us as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_listed_by_their_size_and_name_the_follower() {
        let causes = json!({"cpu": 20, "follower": 9_000, "page_faults": 30_500});
        let row = json!({"follower": 3, "causes_us": causes});
        assert_eq!(describe_causes(&row), "page faults 30.5 ms, follower (node 3) 9.0 ms");
    }
}
