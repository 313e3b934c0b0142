//! `millrace cluster nodes|health|config|drain|balance|remove`, and the execution of reassignment
//! plans with a progress bar.

use crate::balance::balance;
use crate::cluster_config;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::health;
use crate::nodes;
use crate::output::{done, json, list, note, table};
use crate::plan::{self, NoPlan, Step};
use crate::progress;
use crate::remove;
use crate::wait::wait_for_nodes;
use anyhow::{Result, anyhow, bail};
use clap::{Args, Subcommand};
use client::{Assigned, Client, Node};
use serde_json::{Value, json};
use std::thread::sleep;
use std::time::Duration;

/// Partitions submitted at a time. Later batches are not started if the command is interrupted.
const STEPS_AT_ONCE: usize = 64;
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the nodes with their state, metadata quorum role and replica counts
    #[command(after_help = examples!("millrace cluster nodes"))]
    Nodes {
        #[command(flatten)]
        connect: Connect,
    },
    /// Check the cluster; exit with 1 and list the problems if it is not healthy
    ///
    /// Problems are: no metadata majority, fenced or unreachable nodes, offline or under-replicated
    /// partitions, and offline replicas.
    #[command(after_help = examples!("millrace cluster health --wait 60"))]
    Health(health::Args),
    /// Read and change the dynamic configuration of the nodes
    #[command(subcommand)]
    #[command(after_help = examples!(
        "millrace cluster config list",
        "millrace cluster config set log.retention.ms=86400000",
    ))]
    Config(cluster_config::Command),
    /// Move all replicas off a node, which may be alive or dead
    ///
    /// New topics may be placed on the node until it is stopped; `cluster remove` removes a node
    /// permanently.
    #[command(after_help = examples!("millrace cluster drain 3 --dry-run"))]
    Drain {
        /// The node.id of the node to drain
        node: i32,
        #[command(flatten)]
        options: PlanOptions,
        #[command(flatten)]
        connect: Connect,
    },
    /// Remove a live or dead node: move its replicas, remove it as a voter and unregister it
    ///
    /// Stop the node when the command asks you to. The command can be interrupted and repeated at
    /// any time. To replace a dead node, start a new one with a different node.id, then remove the
    /// dead one.
    #[command(after_help = examples!("millrace cluster remove 3"))]
    Remove(remove::Args),
    /// Wait until all nodes in --bootstrap see each other as alive, so that topics can be
    /// replicated
    #[command(after_help = examples!(
        "millrace cluster wait --bootstrap node1:9092,node2:9092,node3:9092",
    ))]
    Wait {
        /// Seconds after which to give up
        #[arg(long, default_value_t = 60)]
        timeout: u64,
        #[command(flatten)]
        connect: Connect,
    },
    /// Balance replicas and leaders across all nodes, for example after adding a node
    #[command(after_help = examples!("millrace cluster balance --dry-run"))]
    Balance {
        #[command(flatten)]
        options: PlanOptions,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Clone, Copy, Debug, Args)]
pub struct PlanOptions {
    /// Show the planned reassignments without executing them
    #[arg(long)]
    pub dry_run: bool,
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Nodes { connect } => nodes::run(&connect),
        Command::Health(args) => health::run(&args),
        Command::Config(command) => cluster_config::run(command),
        Command::Drain { node, options, connect } => {
            let mut client = connect.client()?;
            if drain(&mut client, node, options, connect.output)? {
                let sentence = format!("node {node} has no replicas left");
                done(connect.output, &sentence, &json!({ "drained": node }))?;
            }
            Ok(())
        }
        Command::Remove(args) => remove::run(&args),
        Command::Wait { timeout, connect } => {
            let target = connect.target()?;
            let addresses: Vec<String> = target.bootstrap.split(',').map(str::to_owned).collect();
            let (nodes, wait_max) = (addresses.len(), Duration::from_secs(timeout));
            let spinner = progress::spinner("waiting for the nodes");
            wait_for_nodes(&addresses, &target.security, nodes, Some(wait_max))
                .map_err(|sentence| anyhow!(sentence))?;
            spinner.finish_and_clear();
            done(connect.output, &format!("{nodes} nodes are alive"), &json!({ "alive": nodes }))
        }
        Command::Balance { options, connect } => {
            let mut client = connect.client()?;
            ensure_no_reassignments(&mut client)?;
            let steps = balance(&client.live_nodes()?, &client.assignments()?);
            if execute(&mut client, &steps, options, connect.output)? {
                let sentence = format!("{} partitions were moved", steps.len());
                done(connect.output, &sentence, &json!({ "moved": steps.len() }))?;
            }
            Ok(())
        }
    }
}

/// Returns whether the node is now empty; a dry run changes nothing.
fn drain(client: &mut Client, node: i32, options: PlanOptions, output: Output) -> Result<bool> {
    ensure_no_reassignments(client)?;
    let (nodes, assigned) = (client.live_nodes()?, client.assignments()?);
    let has_any = assigned.iter().any(|partition| partition.replicas.contains(&node));
    if !has_any && !nodes.iter().any(|other| other.id == node) {
        let known: Vec<i32> = nodes.iter().map(|node| node.id).collect();
        bail!(
            "there is no node {node} with replicas; the nodes that are alive are {}",
            list(&known)
        );
    }
    let steps = plan::drain(&nodes, &assigned, node).map_err(sentence)?;
    execute(client, &steps, options, output)
}

/// A plan counts the current replicas, so ongoing reassignments would be counted wrongly.
pub fn ensure_no_reassignments(client: &mut Client) -> Result<()> {
    match client.reassignments()?.len() {
        0 => Ok(()),
        moving => {
            bail!("{moving} partitions are already being reassigned; wait or cancel that first")
        }
    }
}

pub fn sentence(NoPlan(sentence): NoPlan) -> anyhow::Error {
    anyhow!(sentence)
}

/// Submits the planned reassignments and waits for them. Returns false for a dry run.
pub fn execute(
    client: &mut Client,
    steps: &[Step],
    options: PlanOptions,
    output: Output,
) -> Result<bool> {
    if options.dry_run {
        show(steps, output)?;
        return Ok(false);
    }
    let bar = progress::bar(steps.len() as u64, "{pos}/{len} partitions, {msg}");
    for (round, steps) in steps.chunks(STEPS_AT_ONCE).enumerate() {
        let wanted: Vec<Assigned> = steps.iter().map(Step::wanted).collect();
        client.reassign(&wanted)?;
        let before = (round * STEPS_AT_ONCE) as u64;
        let mut noted = false;
        while let Some((left, next)) = pending_reassignments(client, &wanted)? {
            if !noted && let Some(step) = without_majority(steps, &client.live_nodes()?) {
                noted = true;
                note(&format!(
                    "{}-{} cannot be reassigned until a majority of its replicas ({}) is online; start \
                     the nodes that are down",
                    step.topic,
                    step.partition,
                    list(&step.from)
                ));
            }
            bar.set_position(before + (wanted.len() - left) as u64);
            bar.set_message(next);
            sleep(POLL_INTERVAL);
        }
        bar.set_position(before + wanted.len() as u64);
    }
    bar.finish_and_clear();
    Ok(true)
}

/// A step whose partition has lost its majority since the plan was made.
fn without_majority<'a>(steps: &'a [Step], live: &[Node]) -> Option<&'a Step> {
    let is_live = |id: &&i32| live.iter().any(|node| node.id == **id);
    steps.iter().find(|step| 2 * step.from.iter().filter(is_live).count() <= step.from.len())
}

/// The number of partitions that have not reached their target, with the name of the first.
fn pending_reassignments(
    client: &mut Client,
    wanted: &[Assigned],
) -> Result<Option<(usize, String)>> {
    let moving = client.reassignments()?;
    let there = client.assignments()?;
    let arrived = |wanted: &Assigned| {
        let is = |topic: &str, partition| topic == wanted.topic && partition == wanted.partition;
        let moves = moving.iter().any(|other| is(&other.topic, other.partition));
        let now = there.iter().find(|now| is(&now.topic, now.partition));
        // A topic that has been deleted in the meantime counts as done.
        now.is_none_or(|now| now.replicas == wanted.replicas && !moves)
    };
    let mut left = wanted.iter().filter(|wanted| !arrived(wanted));
    let Some(first) = left.next() else { return Ok(None) };
    if let Some(now) =
        there.iter().find(|now| (&now.topic, now.partition) == (&first.topic, first.partition))
        && !moving
            .iter()
            .any(|other| (&other.topic, other.partition) == (&now.topic, now.partition))
        && !same_nodes(&now.replicas, &first.replicas)
    {
        bail!("the reassignment of {}-{} was cancelled", first.topic, first.partition);
    }
    Ok(Some((1 + left.count(), format!("{}-{}", first.topic, first.partition))))
}

fn same_nodes(one: &[i32], other: &[i32]) -> bool {
    let sorted = |list: &[i32]| {
        let mut list = list.to_vec();
        list.sort_unstable();
        list
    };
    sorted(one) == sorted(other)
}

fn show(steps: &[Step], output: Output) -> Result<()> {
    if output == Output::Json {
        let step = |step: &Step| {
            json!({
                "topic": step.topic,
                "partition": step.partition,
                "replicas": step.from,
                "target": step.to,
            })
        };
        return json(&Value::Array(steps.iter().map(step).collect()));
    }
    let row = |step: &Step| {
        let copied = step.to.iter().filter(|node| !step.from.contains(node));
        let copied: Vec<i32> = copied.copied().collect();
        let to = if copied.is_empty() { "-".to_owned() } else { list(&copied) };
        vec![step.topic.clone(), step.partition.to_string(), list(&step.from), list(&step.to), to]
    };
    table(&["topic", "partition", "replicas", "target", "copied to"], steps.iter().map(row))
}
