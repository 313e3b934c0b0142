//! `millrace cluster voter`: adds and removes voters of the metadata quorum.

use anyhow::{Result, bail};
use clap::Subcommand;
use client::{Client, Voter};
use serde_json::json;

use crate::command::Connect;
use crate::examples::examples;
use crate::health_report::{fetch_health, use_current_node};
use crate::majority::check_voters;
use crate::output::{done, list, note};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Make a running node with the controller role a metadata voter
    #[command(after_help = examples!("millrace cluster voter add 4"))]
    Add {
        /// The node.id of the node
        node: i32,
        #[command(flatten)]
        connect: Connect,
    },
    /// Take the vote from a live or dead node; it stays in the cluster with its replicas
    ///
    /// Fails if the remaining voters have no live majority.
    #[command(after_help = examples!("millrace cluster voter remove 3"))]
    Remove {
        /// The node.id of the node
        node: i32,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: &Command) -> Result<()> {
    let (Command::Add { node, connect } | Command::Remove { node, connect }) = command;
    let (node, mut client) = (*node, connect.client()?);
    use_current_node(&mut client)?;
    let voter = client.voters()?.into_iter().find(|voter| voter.id == node);
    match (command, voter) {
        (Command::Add { .. }, None) => {
            let candidate = candidate(&mut client, node)?;
            check_voters(&mut client, Some(node), None)?;
            client.add_voter(candidate)?;
        }
        (Command::Remove { .. }, Some(voter)) => {
            check_voters(&mut client, None, Some(node))?;
            connect.confirm(&format!("remove the vote of node {node}"))?;
            client.remove_voter(voter)?;
        }
        (Command::Add { .. }, Some(_)) => {}
        (Command::Remove { .. }, None) => note(&format!("node {node} is not a metadata voter")),
    }
    let voters: Vec<i32> = client.voters()?.iter().map(|voter| voter.id).collect();
    if voters.len().is_multiple_of(2) {
        note("an even number of voters tolerates no more failures than one voter fewer");
    }
    let sentence = format!("the metadata voters are nodes {}", list(&voters));
    done(connect.output, &sentence, &json!({ "voters": voters }))
}

/// A node that is not a voter, if it may become one.
pub fn candidate(client: &mut Client, node: i32) -> Result<Voter> {
    let Some(observer) = client.observers()?.into_iter().find(|it| it.id == node) else {
        bail!("there is no node {node}; start it first, or see `millrace cluster nodes`");
    };
    if !fetch_health(client)?.voter_candidates.contains(&node) {
        bail!(
            "node {node} cannot become a metadata voter: it must be running and not drained, and \
             its process.roles must include controller"
        );
    }
    Ok(observer)
}
