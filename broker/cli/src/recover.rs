//! `millrace cluster recover`: gives up lost nodes, and continues their partitions from the
//! surviving replicas.
//!
//! The command shows the plan, removes the nodes from the metadata voters and has the cluster expel
//! them. The cluster does the rest by itself, so the command only waits, and can be interrupted
//! and repeated.

use std::io::{IsTerminal, stdin};

use anyhow::{Context, Result, bail};
use client::{Client, Recovery};
use serde_json::Value;

use crate::cluster::Polls;
use crate::command::{Connect, Output};
use crate::health_report::use_current_node;
use crate::output::{json, list, note, print_line, table};
use crate::progress;
use crate::question::is_accepted;
use crate::remove::replace_voters;

const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id of each node that is lost for good
    #[arg(long, value_name = "NODES", value_delimiter = ',', required = true)]
    lost_nodes: Vec<i32>,
    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Accept the plan without a question
    #[arg(long)]
    allow_data_loss: bool,
    /// Let partitions that have no surviving replica begin again, empty
    #[arg(long)]
    recreate_empty: bool,
    /// Return once the partitions serve, without waiting for their new replicas
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: &Args) -> Result<()> {
    let (mut client, output) = (args.connect.client()?, args.connect.output);
    use_current_node(&mut client)?;
    let planning = Recovery {
        lost_nodes: args.lost_nodes.clone(),
        executes: false,
        recreates_empty: args.recreate_empty,
    };
    let nodes = list(&args.lost_nodes);
    let plan = ask(&mut client, &planning)?;
    if output != Output::Json {
        show(&plan, &nodes)?;
    } else if args.dry_run || !args.allow_data_loss {
        json(&plan)?;
    }
    if args.dry_run {
        return Ok(());
    }
    if args.allow_data_loss {
        args.connect.confirm(&format!("give up nodes {nodes}"))?;
    } else if !is_confirmed(&args.connect)? {
        bail!("nothing was changed; to accept this plan, repeat with --allow-data-loss");
    }
    // A node may have returned while the question was open, and must then keep its vote.
    if !args.allow_data_loss && choices(&ask(&mut client, &planning)?) != choices(&plan) {
        bail!(
            "the cluster has changed since that plan, so nothing was changed; repeat the command"
        );
    }
    for voter in client.voters()?.into_iter().filter(|it| args.lost_nodes.contains(&it.id)) {
        client.remove_voter(voter)?;
    }
    let mut report = ask(&mut client, &Recovery { executes: true, ..planning.clone() })?;
    if output != Output::Json && choices(&report) != choices(&plan) {
        note("the cluster has changed since that plan; this one was executed:");
        show(&report, &nodes)?;
    }
    let (voters, intended) = replace_voters(&mut client, &args.lost_nodes)?;
    let last = wait(&mut client, &planning, args.no_wait)?;
    for key in ["electing", "regaining_replicas", "lacking_replicas"] {
        report[key] = last[key].clone();
    }
    if voters.len() < intended {
        note(&format!(
            "the metadata voters are now nodes {}; start a node with the controller role and \
             repeat this command",
            list(&voters)
        ));
    }
    match output {
        Output::Json => json(&report)?,
        _ => summarize(&report, &nodes),
    }
    match count(&report, "lost") + count(&report, "offline") {
        0 => Ok(()),
        left => bail!("{left} partitions stay offline; the plan says why"),
    }
}

fn ask(client: &mut Client, recovery: &Recovery) -> Result<Value> {
    let Some((code, report)) = client.recover(recovery)? else {
        bail!("this cluster cannot recover from lost nodes; that needs Millrace 0.3 on every node");
    };
    let report: Value = serde_json::from_slice(&report).context("the report is not JSON")?;
    if code != 0 {
        bail!("{}", report["error"].as_str().unwrap_or("the recovery was rejected"));
    }
    Ok(report)
}

fn rows<'a>(report: &'a Value, key: &str) -> &'a [Value] {
    report[key].as_array().map_or(&[], Vec::as_slice)
}

/// What an operator has agreed to: each partition's outcome and node.
fn choices(report: &Value) -> Vec<[&Value; 4]> {
    let keys = ["topic", "partition", "outcome", "node"];
    rows(report, "partitions").iter().map(|row| keys.map(|key| &row[key])).collect()
}

fn count(report: &Value, outcome: &str) -> usize {
    rows(report, "partitions").iter().filter(|row| row["outcome"] == outcome).count()
}

fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        Value::Bool(is_true) => if *is_true { "yes" } else { "no" }.to_owned(),
        Value::Array(values) => values.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

fn loss(row: &Value) -> String {
    let corruption = if row["has_corruption"] == true { "its corrupt segments, and " } else { "" };
    let rest = match row["outcome"].as_str() {
        Some("continues") if row["high_watermark"] != row["end_offset"] => format!(
            "any records from offset {} on; those from {} on are kept, but not known as committed",
            row["end_offset"], row["high_watermark"]
        ),
        Some("continues") => format!("any records from offset {} on", row["end_offset"]),
        Some("recreated") => "all records; begins again at offset 0".to_owned(),
        Some("offline") => "stays offline: bring this replica back, then repeat".to_owned(),
        _ => "stays offline: no replica survives".to_owned(),
    };
    format!("{corruption}{rest}")
}

/// A transaction coordinator that continues from a survivor retires all its transactional ids.
fn forgotten_ids(plan: &Value) -> Option<String> {
    let is_elected = |row: &&Value| {
        row["topic"] == TRANSACTION_STATE_TOPIC
            && (row["outcome"] == "continues" || row["outcome"] == "recreated")
    };
    let elected = rows(plan, "partitions").iter().filter(is_elected).count();
    (elected > 0).then(|| {
        format!(
            "{elected} partitions of {TRANSACTION_STATE_TOPIC} forget all their transactional ids; \
             restart the producers that then get INVALID_PRODUCER_ID_MAPPING"
        )
    })
}

fn show(plan: &Value, nodes: &str) -> Result<()> {
    let (partitions, transactions) = (rows(plan, "partitions"), rows(plan, "transactions"));
    let cells = |row: &Value, keys: &[&str]| Vec::from_iter(keys.iter().map(|key| cell(&row[key])));
    if partitions.is_empty() {
        print_line(format!("no partition is left without a majority by nodes {nodes}"));
    } else {
        let keys = ["topic", "partition", "replicas", "node", "was_in_sync"];
        let columns = ["topic", "partition", "replicas", "survivor", "was in sync", "may be lost"];
        table(
            &columns,
            partitions.iter().map(|row| [cells(row, &keys), vec![loss(row)]].concat()),
        )?;
    }
    if !transactions.is_empty() {
        print_line("");
        let keys = [
            "transactional_id",
            "producer_id",
            "topic",
            "partition",
            "first_offset",
            "outcome",
            "decided",
        ];
        let columns = [
            "open transaction",
            "producer",
            "topic",
            "partition",
            "first offset",
            "outcome",
            "decided",
        ];
        table(&columns, transactions.iter().map(|row| cells(row, &keys)))?;
    }
    if let Some(sentence) = forgotten_ids(plan) {
        print_line(sentence);
    }
    print_line(format!("nodes {nodes} can never rejoin with their data directories"));
    Ok(())
}

fn is_confirmed(connect: &Connect) -> Result<bool> {
    if connect.output == Output::Json || !stdin().is_terminal() {
        return Ok(false);
    }
    is_accepted(&format!("type yes to accept this plan for {}:", connect.cluster()?))
}

/// Waits until the partitions serve, and have the replicas that they can get. Returns the last report.
fn wait(client: &mut Client, planning: &Recovery, only_serving: bool) -> Result<Value> {
    let (spinner, mut polls) = (progress::spinner("{msg}"), Polls::default());
    loop {
        let report = ask(client, planning)
            .context("the nodes are expelled and the recovery continues, but cannot be watched")?;
        let number = |key: &str| report[key].as_u64().unwrap_or(0);
        spinner.set_message(match (number("electing"), number("regaining_replicas")) {
            (0, regaining) if regaining == 0 || only_serving => {
                spinner.finish_and_clear();
                return Ok(report);
            }
            (0, regaining) => format!("all partitions serve; {regaining} are getting new replicas"),
            (electing, _) => format!("{electing} partitions are about to continue"),
        });
        polls.pause();
    }
}

fn summarize(report: &Value, nodes: &str) {
    let continued = count(report, "continues") + count(report, "recreated");
    print_line(format!("nodes {nodes} are expelled, and {continued} partitions have continued"));
    let number = |key: &str| report[key].as_u64().unwrap_or(0);
    let (lacking, regaining) = (number("lacking_replicas"), number("regaining_replicas"));
    if regaining > 0 {
        note(&format!("{regaining} partitions are getting new replicas"));
    }
    if lacking > regaining {
        note(&format!(
            "{} partitions lack replicas until more nodes join, or have room under millrace.node.partitions.max",
            lacking - regaining
        ));
    }
    if count(report, "lost") > 0 {
        note("delete the topics without a surviving replica, or repeat with --recreate-empty");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_plan_warns_of_the_coordinators_that_forget_their_transactional_ids() {
        let row = |topic, outcome| json!({ "topic": topic, "outcome": outcome });
        let mut rows = vec![row("t", "continues"), row(TRANSACTION_STATE_TOPIC, "lost")];
        assert_eq!(forgotten_ids(&json!({ "partitions": rows })), None);
        rows.push(row(TRANSACTION_STATE_TOPIC, "continues"));
        let sentence = forgotten_ids(&json!({ "partitions": rows })).expect("a warning");
        assert!(sentence.starts_with("1 partitions of __transaction_state forget"), "{sentence}");
    }
}
