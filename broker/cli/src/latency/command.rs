//! `millrace debug latency`: the flight recorders of all nodes.

use super::causes::{describe, latency};
use super::report::{LATENCY_ENTRIES_MIN, items, latency_report, longest};
use crate::command::{Connect, Output};
use crate::output::{json, size_or_dash, table, text};
use crate::{each_node, time_grammar};
use anyhow::{Context, Result, ensure};
use client::{Client, Health, LatencyQuery};
use jiff::Timestamp;
use serde_json::Value;

const PERIOD_MS: i64 = 600_000;
/// The entries of each list and node in a debug bundle.
const BUNDLED_ENTRIES: u16 = 200;

/// The field of a node's report, the heading of its table, and the columns.
const LISTS: [(&str, &str, &str); 7] = [
    ("records", "Slowest records", "time node shard topic partition offset took causes"),
    ("elections", "Leader elections", "time node previous-leader partitions took"),
    ("throttles", "Throttled producers", "time node topic partition took"),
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
    /// Only the records, elections and throttles of this topic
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
    print_summary(&report["summary"])?;
    let nodes = report["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    for (list, heading, columns) in LISTS {
        let rows = longest(nodes, list, args.limit.into());
        if rows.is_empty() {
            text(&format!("\n{heading}: none recorded"))?;
            continue;
        }
        text(&format!("\n{heading}"))?;
        let columns = Vec::from_iter(columns.split(' '));
        table(
            &columns,
            rows.iter().map(|(node, row)| columns.iter().map(|it| cell(it, node, row)).collect()),
        )?;
    }
    Ok(())
}

fn print_summary(summary: &Value) -> Result<()> {
    let causes = Vec::from_iter(items(&summary["causes"]));
    if causes.is_empty() {
        text("No record took a millisecond or more in this period.")?;
    } else {
        text("Main causes of the slowest records")?;
        let row = |cause: &Value| {
            let time = latency(cause["us"].as_u64().unwrap_or(0));
            vec![format!("{}%", cause["percent"]), time, plain(&cause["label"])]
        };
        table(&["share", "time", "cause"], causes.into_iter().map(row))?;
    }

    if let Some(advice) = summary["advice"].as_str() {
        text(&format!("\n{advice}"))?;
    }
    text(&plain(&summary["blind_spots"]))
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
    let asked = LatencyQuery { limit: query.limit.max(LATENCY_ENTRIES_MIN), ..*query };
    let mut nodes = Vec::<Value>::new();
    let failures = each_node::read(&each_node::live(client, only)?, "slow records", |node| {
        let report = Health::of(client).latency(node, &asked)?;
        let report = report.context("the flight recorder needs Millrace 0.5 or later")?;
        nodes.push(serde_json::from_slice(&report)?);
        Ok(())
    })?;
    Ok(latency_report(&nodes, failures.into(), query.limit.into()))
}

fn cell(column: &str, node: &Value, row: &Value) -> String {
    match column {
        "time" => time_grammar::show(row["time_ms"].as_i64().unwrap_or(0)),
        "recorded-since" => time_grammar::show(row["oldest_ms"].as_i64().unwrap_or(0)),
        "node" => node["node"].to_string(),
        "took" => {
            let bound = if row["unread_us"].as_u64() > Some(0) { "up to " } else { "" };
            format!("{bound}{}", latency(row["duration_us"].as_u64().unwrap_or(0)))
        }
        "causes" => describe(row),
        "activity" => plain(&row["work"]),
        "previous-leader" => plain(&row["previous_leader"]),
        "partitions" => {
            let first = format!("{}-{}", plain(&row["topic"]), row["partition"]);
            match row["partitions"].as_u64() {
                Some(count @ 2..) => format!("{first} and {} more", count - 1),
                _ => first,
            }
        }
        "bytes" => size_or_dash(row["bytes"].as_u64()),
        "offset" if row["offset"].is_null() => "failed".to_owned(),
        field => plain(&row[field]),
    }
}

/// A string without its quotes, or a number.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
