//! `millrace cluster maintenance`: keeps all leadership off a node, so that it can be stopped.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Subcommand;
use client::{Client, Leadership, MaintenanceStatus};
use serde_json::{Value, json};

use crate::cluster::Polls;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::health_report::use_current_node;
use crate::output::{done, json, lines, note};
use crate::progress;

/// Partitions that a line of text names; JSON lists all of them.
const EXAMPLES_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Move all leadership off a node, and keep it off until maintenance is disabled
    ///
    /// Fails and changes nothing if stopping the node would cost the metadata quorum or a partition
    /// its majority, or a partition its min.insync.replicas. Partitions with one or two replicas are
    /// listed, and do not prevent it.
    #[command(after_help = examples!("millrace cluster maintenance enable 3"))]
    Enable {
        /// The node.id of the node
        node: i32,
        /// Seconds to wait for the leadership to move
        #[arg(long, value_name = "SECONDS", default_value_t = 60)]
        timeout: u64,
        #[command(flatten)]
        connect: Connect,
    },
    /// Let a node lead again
    #[command(after_help = examples!("millrace cluster maintenance disable 3"))]
    Disable {
        /// The node.id of the node
        node: i32,
        #[command(flatten)]
        connect: Connect,
    },
    /// Show whether a node is in maintenance, and what stopping it would cost; changes nothing
    #[command(after_help = examples!("millrace cluster maintenance status 3"))]
    Status {
        /// The node.id of the node
        node: i32,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Enable { node, timeout, connect } => {
            let mut client = current_client(&connect)?;
            Leadership::of(&mut client).set_maintenance(node, true)?;
            let status = wait_for_leaders(&mut client, node, Duration::from_secs(timeout))?;
            // It was safe when the node entered maintenance, which may be long ago.
            if let Some(obstacle) = &status.obstacle {
                note(&format!("millrace: do not stop node {node} now: {obstacle}"));
            }
            print(node, &status, connect.output)
        }
        Command::Disable { node, connect } => {
            Leadership::of(&mut current_client(&connect)?).set_maintenance(node, false)?;
            let value = json!({ "node": node, "maintenance": false });
            done(connect.output, &format!("node {node} is not in maintenance"), &value)
        }
        Command::Status { node, connect } => {
            let status = Leadership::of(&mut current_client(&connect)?).maintenance_status(node)?;
            print(node, &status, connect.output)
        }
    }
}

fn current_client(connect: &Connect) -> Result<Client> {
    let mut client = connect.client()?;
    use_current_node(&mut client)?;
    Ok(client)
}

fn wait_for_leaders(client: &mut Client, node: i32, limit: Duration) -> Result<MaintenanceStatus> {
    let _spinner = progress::spinner("moving leadership");
    let (began, mut polls) = (Instant::now(), Polls::default());
    loop {
        let status = Leadership::of(client).maintenance_status(node)?;
        match (status.is_enabled, leadership_left(&status)) {
            (true, None) => return Ok(status),
            _ if began.elapsed() < limit => polls.pause(),
            (true, Some(left)) => bail!(
                "node {node} is in maintenance, but still leads {left}; see `millrace cluster \
                 health`, and repeat this command"
            ),
            (false, _) => bail!("another client has disabled the maintenance of node {node}"),
        }
    }
}

fn leadership_left(status: &MaintenanceStatus) -> Option<String> {
    match (status.partitions_led, status.leads_metadata) {
        (0, false) => None,
        (0, true) => Some("the metadata quorum".to_owned()),
        (count, false) => Some(format!("{count} partition(s)")),
        (count, true) => Some(format!("{count} partition(s) and the metadata quorum")),
    }
}

fn print(node: i32, status: &MaintenanceStatus, output: Output) -> Result<()> {
    if output == Output::Json {
        return json(&as_json(node, status));
    }
    let state = if status.is_enabled { "in maintenance" } else { "not in maintenance" };
    let led = leadership_left(status).unwrap_or("nothing that another node can lead".to_owned());
    let mut text = vec![format!("node {node} is {state}, and leads {led}")];
    text.extend(status.obstacle.clone());
    if status.is_needed_by_quorum {
        text.push("the metadata quorum has fewer than three voters, and stops with it".to_owned());
    }
    if let all @ [_, ..] = &status.intolerant_partitions[..] {
        let more = if all.len() > EXAMPLES_MAX { ", ..." } else { "" };
        let (count, examples) = (all.len(), all[..all.len().min(EXAMPLES_MAX)].join(", "));
        text.push(format!(
            "partitions that reject writes while it is down ({count}): {examples}{more}"
        ));
    }
    lines(text)
}

fn as_json(node: i32, status: &MaintenanceStatus) -> Value {
    json!({
        "node": node,
        "maintenance": status.is_enabled,
        "partitions_led": status.partitions_led,
        "leads_metadata": status.leads_metadata,
        "needed_by_quorum": status.is_needed_by_quorum,
        "intolerant_partitions": status.intolerant_partitions,
        "obstacle": status.obstacle,
    })
}
