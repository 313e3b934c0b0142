//! `millrace cluster remove`: removes a node from the cluster permanently.
//!
//! The order keeps data safe throughout: the node is drained, removed from the metadata voters,
//! replaced there by another controller, stopped (by the operator) and unregistered. Each step
//! checks the current state and does only what remains, so the command can be interrupted and
//! repeated. A removal that would leave a partition or the metadata quorum without a majority is
//! rejected before anything changes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use client::{Client, ErrorCode, Registered, Voter};
use serde_json::json;

use crate::cluster::{POLL_INTERVAL, PlanOptions, execute, sentence};
use crate::command::Connect;
use crate::health_report::{HealthReport, use_current_node};
use crate::output::{done, list, note};
use crate::{plan, progress};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id of the node to remove
    node: i32,
    #[command(flatten)]
    options: PlanOptions,
    /// Seconds to wait for the node to be stopped (default: no limit)
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(args: &Args) -> Result<()> {
    let (node, output) = (args.node, args.connect.output);
    let mut client = connect_excluding(&mut args.connect.client()?, node)?;
    use_current_node(&mut client)?;
    let nodes = [client.registered_nodes()?, client.dedicated_controllers()?].concat();
    let voters = client.voters()?;
    // A controller that is not a voter appears in no list; only unregistering it reveals it.
    if !is_known(&mut client, node, &nodes, &voters)?
        && (args.options.dry_run || unregister_if_stopped(&mut client, node)?)
    {
        if !args.options.dry_run {
            replace_voters(&mut client, node)?;
        }
        let known: Vec<i32> = nodes.iter().map(|node| node.id).collect();
        let sentence =
            format!("node {node} is not part of the cluster; its nodes are {}", list(&known));
        return done(output, &sentence, &json!({ "removed": node }));
    }
    check_votes(node, &nodes, &voters)?;
    if args.options.dry_run {
        let steps = plan::drain(&client.live_nodes()?, &client.assignments()?, node);
        execute(&mut client, &steps.map_err(sentence)?, args.options, output)?;
        return Ok(());
    }
    let mut is_notified = false;
    let since = Instant::now();
    loop {
        drain_node(&mut client, args)?;
        if let Some(voter) = client.voters()?.into_iter().find(|voter| voter.id == node) {
            client.remove_voter(voter)?;
            replace_voters(&mut client, node)?;
        }
        if unregister_if_stopped(&mut client, node)? {
            // A topic may have been created on the node since it was drained.
            if !has_replicas(&mut client, node)? {
                break;
            }
            continue;
        }
        if args.timeout.is_some_and(|most| since.elapsed() >= Duration::from_secs(most)) {
            bail!(
                "node {node} is drained and not a voter, but still running; stop it, then \
                 remove it again"
            );
        }
        if !is_notified {
            note(&format!("node {node} is drained and not a voter; stop it now"));
            is_notified = true;
        }
        sleep(POLL_INTERVAL);
    }
    let (voters, intended) = replace_voters(&mut client, node)?;
    if voters.len() < intended {
        note(&format!(
            "the metadata voters are now nodes {}, which tolerate fewer failures than {intended} \
             did; start a node with the controller role and repeat this command",
            list(&voters)
        ));
    } else if voters.len().is_multiple_of(2) {
        note(&format!(
            "the metadata voters are now nodes {}; one voter fewer tolerates as many failures, \
             and one more tolerates more (kafka-metadata-quorum add-controller)",
            list(&voters)
        ));
    }
    done(output, &format!("node {node} is removed"), &json!({ "removed": node }))
}

/// Makes other controllers voters until the quorum has its intended size. Returns the voters, and
/// that size.
fn replace_voters(client: &mut Client, removed: i32) -> Result<(Vec<i32>, usize)> {
    let report = HealthReport::fetch(client)?;
    let mut voters: Vec<i32> = client.voters()?.iter().map(|voter| voter.id).collect();
    let mut candidates = client.observers()?;
    candidates.retain(|it| it.id != removed && report.voter_candidates.contains(&it.id));
    let missing = report.voters_intended.saturating_sub(voters.len());
    // One more must not turn an odd number into an even one, which fails more easily.
    let mut added = missing.min(candidates.len());
    added -= usize::from(added > 0 && (voters.len() + added).is_multiple_of(2));
    for candidate in candidates.into_iter().take(added) {
        client.add_voter(candidate)?;
        voters.push(candidate.id);
        note(&format!(
            "node {} is now a metadata voter; if the nodes have controller.quorum.voters, list it \
             there instead of node {removed}",
            candidate.id
        ));
    }
    voters.sort_unstable();
    Ok((voters, report.voters_intended))
}

/// Returns false while the node is still alive.
fn unregister_if_stopped(client: &mut Client, node: i32) -> Result<bool> {
    let brokers = client.registered_nodes()?;
    if brokers.contains(&Registered { id: node, alive: true }) {
        return Ok(false);
    }
    let is_controller = brokers.iter().all(|broker| broker.id != node);
    match client.unregister(node) {
        // Only this error shows that a dedicated controller is not fenced yet.
        Err(error) if is_controller && error.code() == Some(ErrorCode::InvalidRequest) => Ok(false),
        unregistered => Ok(unregistered.map(|()| true)?),
    }
}

/// A client that does not depend on the node being removed.
fn connect_excluding(client: &mut Client, node: i32) -> Result<Client> {
    let mut others = client.live_nodes()?;
    others.retain(|other| other.id != node);
    if others.is_empty() {
        bail!("node {node} cannot be removed: no other node is alive");
    }
    let addresses: Vec<String> = others.into_iter().map(|other| other.address).collect();
    Ok(Client::connect_with(&addresses.join(","), client.security())?)
}

fn has_replicas(client: &mut Client, node: i32) -> Result<bool> {
    Ok(client.assignments()?.iter().any(|partition| partition.replicas.contains(&node)))
}

/// Whether there is anything left to remove.
fn is_known(
    client: &mut Client,
    node: i32,
    nodes: &[Registered],
    voters: &[Voter],
) -> Result<bool> {
    let is_member = nodes.iter().any(|other| other.id == node);
    let votes = voters.iter().any(|voter| voter.id == node);
    Ok(is_member || votes || has_replicas(client, node)?)
}

/// Checks, before anything is moved, that the remaining voters have a live majority.
fn check_votes(node: i32, nodes: &[Registered], voters: &[Voter]) -> Result<()> {
    let votes = |id: i32| voters.iter().any(|voter| voter.id == id);
    if !votes(node) {
        return Ok(());
    }
    let left: Vec<i32> = voters.iter().map(|voter| voter.id).filter(|id| *id != node).collect();
    if left.is_empty() {
        bail!(
            "node {node} cannot be removed: it is the only metadata voter; add another one first \
             (kafka-metadata-quorum add-controller)"
        );
    }
    let is_alive = |id: &&i32| nodes.contains(&Registered { id: **id, alive: true });
    let alive = left.iter().filter(is_alive).count();
    if 2 * alive <= left.len() {
        bail!(
            "node {node} cannot be removed: nodes {} would remain as metadata voters, but {alive} \
             are alive and a majority is required; restart the dead ones, or remove them first",
            list(&left)
        );
    }
    Ok(())
}

/// Moves all replicas off the node, after waiting for reassignments that are already running.
fn drain_node(client: &mut Client, args: &Args) -> Result<()> {
    let node = args.node;
    let incoming: Vec<(String, i32)> = client
        .reassignments()?
        .into_iter()
        .filter(|moving| moving.adding.contains(&node))
        .map(|moving| (moving.topic, moving.partition))
        .collect();
    if !incoming.is_empty() {
        client.cancel_reassignment(&incoming)?;
    }
    let spinner = progress::spinner("{msg}");
    loop {
        let moving = client.reassignments()?;
        let Some(first) = moving.first() else { break };
        let (topic, partition) = (&first.topic, first.partition);
        spinner.set_message(format!(
            "{} partitions are already being reassigned, {topic}-{partition} first",
            moving.len()
        ));
        sleep(POLL_INTERVAL);
    }
    spinner.finish_and_clear();
    let steps = plan::drain(&client.live_nodes()?, &client.assignments()?, node);
    execute(client, &steps.map_err(sentence)?, args.options, args.connect.output)?;
    Ok(())
}
