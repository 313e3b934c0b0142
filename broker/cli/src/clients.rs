//! `millrace cluster clients`: the client connections of all nodes.

use crate::command::{Connect, Output};
use crate::each_node;
use crate::output::{json, note, size_or_dash, table};
use anyhow::{Context, Result};
use client::{Client, Health};
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only the connections to this node
    #[arg(long)]
    node: Option<i32>,
    /// Only the connections whose user, address, client id or software contains this text
    #[arg(long = "match", value_name = "TEXT")]
    text: Option<String>,
    /// The most connections to list
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Continue a list at this position, which the previous page names
    #[arg(long, value_name = "NODE:ID", value_parser = cursor)]
    cursor: Option<(i32, u64)>,
    #[command(flatten)]
    connect: Connect,
}

fn cursor(text: &str) -> Result<(i32, u64), &'static str> {
    let parts = text.split_once(':');
    parts.and_then(|(node, id)| node.parse().ok().zip(id.parse().ok())).ok_or("expected NODE:ID")
}

pub fn run(args: &Args) -> Result<()> {
    let mut client = args.connect.client()?;
    let mut nodes = each_node::live(&mut client, args.node)?;
    let (first_node, first_id) = args.cursor.unwrap_or_default();
    nodes.retain(|node| *node >= first_node);
    let mut rows = Vec::new();
    let failures = each_node::read(&nodes, "clients", |node| {
        let from = if node == first_node { first_id } else { 0 };
        read_node(&mut client, args, node, from, &mut rows)
    })?;
    let next = rows.get(args.limit as usize).map(|it| format!("{}:{}", it["node"], it["id"]));
    rows.truncate(args.limit as usize);
    if args.connect.output == Output::Json {
        return json(&json!({ "clients": rows, "next": next, "failures": failures }));
    }
    let columns = "node user address client-id software requests/s in/s out/s throttled last-error";
    table(&Vec::from_iter(columns.split(' ')), rows.iter().map(cells))?;
    if let Some(next) = next {
        note(&format!("millrace: there are more connections; continue with --cursor {next}"));
    }
    Ok(())
}

/// Adds a node's matching connections until `rows` exceeds the limit.
fn read_node(
    client: &mut Client,
    args: &Args,
    node: i32,
    mut from: u64,
    rows: &mut Vec<Value>,
) -> Result<()> {
    let is_match = |row: &Value| {
        let fields = ["user", "address", "client_id", "software_name", "software_version"];
        let mut texts = fields.iter().filter_map(|field| row[field].as_str());
        args.text.as_ref().is_none_or(|wanted| texts.any(|text| text.contains(wanted)))
    };
    while rows.len() <= args.limit as usize {
        let page = Health::of(client).connections(node, from)?;
        let page = page.context("listing clients needs Millrace 0.4 or later")?;
        let page: Vec<Value> = serde_json::from_slice(&page)?;
        let last = page.get(Health::PAGE_CONNECTIONS - 1).and_then(|it| it["id"].as_u64());
        rows.extend(page.into_iter().filter(is_match));
        let Some(last) = last else { break };
        from = last.saturating_add(1);
    }
    Ok(())
}

fn cells(row: &Value) -> Vec<String> {
    let text = |it: &Value| it.as_str().filter(|it| !it.is_empty()).unwrap_or("-").to_owned();
    let seconds = |ms: &Value| ms.as_f64().unwrap_or(0.0) / 1000.0;
    let size = |bytes: &Value| size_or_dash(bytes.as_f64().map(|it| it as u64));
    let software = match row["software_name"].as_str() {
        Some(name) => format!("{name}/{}", text(&row["software_version"])),
        None => "-".to_owned(),
    };
    let throttled = match (seconds(&row["throttled_ms"]), seconds(&row["throttle_remaining_ms"])) {
        (0.0, 0.0) => "-".to_owned(),
        (past, 0.0) => format!("{past:.1}s"),
        (past, left) => format!("{past:.1}s, {left:.1}s left"),
    };
    let error = row["errors"].get(0).map_or("-".to_owned(), |it| {
        let (error, api) = (text(&it["error"]), text(&it["api"]));
        format!("{error} in {api}, {:.0}s ago", seconds(&it["age_ms"]))
    });
    vec![
        row["node"].to_string(),
        text(&row["user"]),
        text(&row["address"]),
        text(&row["client_id"]),
        software,
        row["requests_per_second"].to_string(),
        size(&row["bytes_in_per_second"]),
        size(&row["bytes_out_per_second"]),
        throttled,
        error,
    ]
}
