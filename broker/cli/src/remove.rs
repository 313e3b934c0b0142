//! `millrace cluster remove`: removes a node from the cluster permanently.
//!
//! The order keeps data safe throughout: the node is drained, removed from the metadata voters,
//! replaced there by another controller, stopped (by the operator) and unregistered for good. Each step
//! checks the current state and does only what remains, so the command can be interrupted and
//! repeated. A removal that would leave a partition or the metadata quorum without a majority is
//! rejected before anything changes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use client::{Client, ErrorCode, Registered, Voter};
use serde_json::json;

use crate::brokers::Brokers;
use crate::cluster::{POLL_INTERVAL, PlanOptions, execute, sentence};
use crate::command::{Connect, Output};
use crate::health_report::{fetch_health, use_current_node};
use crate::majority::{InMaintenance, check_voters};
use crate::output::{done, list, note};
use crate::pins::Pins;
use crate::plan::{self, Step};
use crate::progress;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id of the node to remove
    node: i32,
    #[command(flatten)]
    flags: RemovalFlags,
}

/// The flags that `cluster remove` and `cluster replace` share.
#[derive(Debug, clap::Args)]
pub struct RemovalFlags {
    #[command(flatten)]
    pub options: PlanOptions,
    /// Seconds to wait for the node to be stopped (default: no limit)
    #[arg(long, value_name = "SECONDS")]
    pub timeout: Option<u64>,
    #[command(flatten)]
    pub connect: Connect,
}

/// The removal of one node.
#[derive(Clone, Copy)]
pub struct Removal {
    pub node: i32,
    /// The node that takes its replicas; otherwise they are spread.
    pub successor: Option<i32>,
    pub options: PlanOptions,
    /// Seconds to wait for the node to be stopped.
    pub timeout: Option<u64>,
    pub output: Output,
}

pub fn run(args: &Args) -> Result<()> {
    let Args { node, flags: RemovalFlags { options, timeout, ref connect } } = *args;
    let output = connect.output;
    let removal = Removal { node, successor: None, options, timeout, output };
    let mut client = removal.connect(connect)?;
    let nodes = [client.registered_nodes()?, client.dedicated_controllers()?].concat();
    if !options.dry_run {
        connect.confirm(&format!("remove node {node}"))?;
    }
    // A controller that is not a voter appears in no list; only unregistering it reveals it.
    if !removal.is_known(&mut client)?
        && (options.dry_run || unregister_if_stopped(&mut client, node)?)
    {
        if !options.dry_run {
            replace_voters(&mut client, &[node])?;
        }
        let known: Vec<i32> = nodes.iter().map(|node| node.id).collect();
        let sentence =
            format!("node {node} is not part of the cluster; its nodes are {}", list(&known));
        return done(output, &sentence, &json!({ "removed": node }));
    }
    check_votes(node, &nodes, &client.voters()?)?;
    check_voters(&mut client, None, Some(node))?;
    if options.dry_run {
        let steps = removal.plan(&mut client)?;
        return execute(&mut client, &steps, options, output).map(drop);
    }
    removal.execute(&mut client)?;
    let (voters, intended) = replace_voters(&mut client, &[node])?;
    note_weak_quorum(&voters, intended);
    done(output, &format!("node {node} is removed"), &json!({ "removed": node }))
}

/// Warns if a removal has left too few voters, or an even number.
pub fn note_weak_quorum(voters: &[i32], intended: usize) {
    if voters.len() < intended {
        note(&format!(
            "the metadata voters are now nodes {}, which tolerate fewer failures than {intended} \
             did; the next new node with the controller role becomes a voter",
            list(voters)
        ));
    } else if voters.len().is_multiple_of(2) {
        note(&format!(
            "the metadata voters are now nodes {}; one voter fewer tolerates as many failures, \
             and one more tolerates more (millrace cluster voter add)",
            list(voters)
        ));
    }
}

impl Removal {
    /// A client that does not depend on the node being removed.
    pub fn connect(&self, connect: &Connect) -> Result<Client> {
        let (node, mut client) = (self.node, connect.client()?);
        let mut others = client.live_nodes()?;
        others.retain(|other| other.id != node);
        if others.is_empty() {
            bail!("node {node} cannot be removed: no other node is alive");
        }
        let addresses: Vec<String> = others.into_iter().map(|other| other.address).collect();
        let mut client = Client::connect_with(&addresses.join(","), client.security())?;
        use_current_node(&mut client)?;
        Ok(client)
    }

    /// Whether there is anything left to remove.
    pub fn is_known(&self, client: &mut Client) -> Result<bool> {
        let is_member = client.registered_nodes()?.iter().any(|other| other.id == self.node);
        let votes = client.voters()?.iter().any(|voter| voter.id == self.node);
        Ok(is_member || votes || has_replicas(client, self.node)?)
    }

    /// The moves that would drain the node now.
    pub fn plan(&self, client: &mut Client) -> Result<Vec<Step>> {
        let (nodes, mut assigned) = (Brokers::fetch(client)?, client.assignments()?);
        // A reassignment in progress lists its old and its new replicas.
        for moving in client.reassignments()? {
            let key = (&moving.topic, moving.partition);
            if let Ok(at) = assigned.binary_search_by(|it| (&it.topic, it.partition).cmp(&key)) {
                assigned[at].replicas.retain(|node| !moving.removing.contains(node));
            }
        }
        let (pins, maintenance) = (Pins::fetch(client)?, InMaintenance::fetch(client)?);
        plan::drain_to(&nodes, &assigned, self.node, self.successor, &pins, &maintenance)
            .map_err(sentence)
    }

    /// Drains the node, takes its vote, and unregisters it once it is stopped.
    pub fn execute(&self, client: &mut Client) -> Result<()> {
        let (node, since) = (self.node, Instant::now());
        let mut is_notified = false;
        loop {
            wait_for_reassignments(client, node)?;
            let steps = self.plan(client)?;
            if !is_notified || !steps.is_empty() {
                execute(client, &steps, self.options, self.output)?;
            }
            if let Some(voter) = client.voters()?.into_iter().find(|voter| voter.id == node) {
                // A node may have entered maintenance during the drain.
                check_voters(client, None, Some(node))?;
                client.remove_voter(voter)?;
                replace_voters(client, &[node])?;
            }
            if unregister_if_stopped(client, node)? {
                // A topic may have been created on the node since it was drained.
                if !has_replicas(client, node)? {
                    return Ok(());
                }
                continue;
            }
            if self.timeout.is_some_and(|most| since.elapsed() >= Duration::from_secs(most)) {
                bail!(
                    "node {node} is drained and not a voter, but still running; stop it, then \
                     repeat this command"
                );
            }
            if !is_notified {
                note(&format!("node {node} is drained and not a voter; stop it now"));
                is_notified = true;
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Makes other controllers voters until the quorum has its intended size. Returns the voters, and
/// that size.
pub fn replace_voters(client: &mut Client, removed: &[i32]) -> Result<(Vec<i32>, usize)> {
    let report = fetch_health(client)?;
    let mut voters: Vec<i32> = client.voters()?.iter().map(|voter| voter.id).collect();
    let mut candidates = client.observers()?;
    candidates.retain(|it| !removed.contains(&it.id) && report.voter_candidates.contains(&it.id));
    // The quorum can take a node in maintenance only once it has a majority without that node.
    let InMaintenance(in_maintenance) = InMaintenance::fetch(client)?;
    candidates.sort_by_key(|it| in_maintenance.contains(&it.id));
    let added = controller::voters_to_add(voters.len(), report.voters_intended, candidates.len());
    for candidate in candidates.into_iter().take(added) {
        match client.add_voter(candidate) {
            Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => {
                note(&error.to_string());
                break;
            }
            added => added?,
        }
        voters.push(candidate.id);
        note(&format!("node {} is now a metadata voter", candidate.id));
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
    match client.remove_for_good(node) {
        // Only this error shows that a dedicated controller is not fenced yet.
        Err(error) if is_controller && error.code() == Some(ErrorCode::InvalidRequest) => Ok(false),
        unregistered => Ok(unregistered.map(|()| true)?),
    }
}

fn has_replicas(client: &mut Client, node: i32) -> Result<bool> {
    Ok(client.assignments()?.iter().any(|partition| partition.replicas.contains(&node)))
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
             (millrace cluster voter add)"
        );
    }
    let is_alive = |id| nodes.contains(&Registered { id, alive: true });
    if !controller::has_majority(&left, is_alive) {
        let alive = left.iter().filter(|id| is_alive(**id)).count();
        bail!(
            "node {node} cannot be removed: nodes {} would remain as metadata voters, but {alive} \
             are alive and a majority is required; restart the dead ones, or remove them first",
            list(&left)
        );
    }
    Ok(())
}

/// Cancels the reassignments to the node, and waits for the others.
fn wait_for_reassignments(client: &mut Client, node: i32) -> Result<()> {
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
    Ok(())
}
