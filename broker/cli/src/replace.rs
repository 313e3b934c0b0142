//! `millrace cluster replace`: a new node takes the vote and the replicas of an old one, which is
//! then removed.
//!
//! The vote comes first, because a dead voter leaves the quorum without a reserve. The new voter is
//! added before the old one is removed, so a repetition can still tell that a vote is due. Like
//! `remove.rs`, which does the rest, each step does only what remains.

use anyhow::{Result, bail};
use client::{Client, Voter};
use serde_json::json;

use crate::cluster::execute;
use crate::health_report::fetch_health;
use crate::majority::check_voters;
use crate::output::{done, note};
use crate::remove::{Removal, RemovalFlags, note_weak_quorum};
use crate::voter::candidate;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The node.id of the node to remove, alive or dead
    old: i32,
    /// The node.id of the running node that takes its place
    new: i32,
    #[command(flatten)]
    flags: RemovalFlags,
}

pub fn run(args: &Args) -> Result<()> {
    let Args { old, new, flags: RemovalFlags { options, timeout, ref connect } } = *args;
    let output = connect.output;
    if old == new {
        bail!("node {old} cannot replace itself; start the new node with another node.id");
    }
    let removal = Removal { node: old, successor: Some(new), options, timeout, output };
    let mut client = removal.connect(connect)?;
    // Everything is checked before the first change.
    let voters = client.voters()?;
    let old_voter = voters.iter().copied().find(|voter| voter.id == old);
    let is_vote_due = old_voter.is_some() && voters.iter().all(|voter| voter.id != new);
    let new_voter = is_vote_due.then(|| candidate(&mut client, new)).transpose()?;
    if new_voter.is_none() {
        check_running(&mut client, new)?;
    }
    check_voters(&mut client, is_vote_due.then_some(new), Some(old))?;
    let steps = removal.plan(&mut client)?;
    let is_known = removal.is_known(&mut client)?;
    // No error, because an interrupted replacement looks the same.
    if old_voter.is_some() && !is_vote_due {
        note(&format!(
            "node {new} is already a metadata voter, so it gains no vote from node {old}"
        ));
    }
    if options.dry_run {
        if is_vote_due {
            note(&format!("node {new} would take the metadata vote of node {old}"));
        }
        return execute(&mut client, &steps, options, output).map(drop);
    }
    connect.confirm(&format!("replace node {old} with node {new}"))?;
    move_vote(&mut client, old_voter, new_voter)?;
    removal.execute(&mut client)?;
    let left: Vec<i32> = client.voters()?.iter().map(|voter| voter.id).collect();
    let intended = fetch_health(&mut client)?.voters_intended;
    note_weak_quorum(&left, intended);
    let has_other_successor = left.iter().any(|id| voters.iter().all(|voter| voter.id != *id));
    let is_vote_settled = is_vote_due || (left.len() >= intended && !has_other_successor);
    let (sentence, replaced_by) = outcome(old, new, is_known, is_vote_settled);
    done(output, &sentence, &json!({ "removed": old, "replaced_by": replaced_by }))
}

/// What to tell the user, and the node that has replaced the old one, if any has.
fn outcome(old: i32, new: i32, is_known: bool, is_vote_settled: bool) -> (String, Option<i32>) {
    match (is_known, is_vote_settled) {
        (true, true) => (format!("node {new} has replaced node {old}"), Some(new)),
        (true, false) => {
            (format!("node {old} is removed, but node {new} took no vote from it"), None)
        }
        (false, _) => {
            (format!("node {old} is not part of the cluster; nothing was replaced"), None)
        }
    }
}

fn check_running(client: &mut Client, node: i32) -> Result<()> {
    let nodes = [client.registered_nodes()?, client.dedicated_controllers()?].concat();
    if !nodes.iter().any(|it| it.id == node && it.alive) {
        bail!("node {node} is not running; start it first, or see `millrace cluster nodes`");
    }
    Ok(())
}

fn move_vote(client: &mut Client, old: Option<Voter>, new: Option<Voter>) -> Result<()> {
    let Some(old) = old else { return Ok(()) };
    if let Some(new) = new {
        client.add_voter(new)?;
        note(&format!("node {} is now a metadata voter", new.id));
    }
    Ok(client.remove_voter(old)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_that_took_the_place_of_another_is_reported_as_its_replacement() {
        assert_eq!(outcome(1, 4, true, true).1, Some(4));
        assert_eq!(outcome(1, 2, true, false).1, None);
        assert_eq!(outcome(99, 4, false, true).1, None);
    }
}
