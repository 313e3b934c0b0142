//! `millrace store confirm|clean`.

use crate::cluster::POLL_INTERVAL;
use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::health_report::fetch_health;
use crate::output::{done, lines};
use anyhow::{Result, bail};
use clap::Subcommand;
use client::{Client, RemoteStore};
use controller::health::{Finding, Report};
use protocol::Uuid;
use serde_json::json;
use std::time::{Duration, Instant};

/// Each node checks its store every two seconds, and a starting node needs three checks.
const EFFECT_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Continue with a store that was emptied or put back, and upload the local records again
    #[command(after_help = examples!("millrace store confirm", "millrace store confirm --force"))]
    Confirm {
        /// Take the store over from a newer or forked state of this cluster, whose objects are kept
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Delete the segments and topics in the store that the cluster does not know
    #[command(after_help = examples!("millrace store clean --dry-run", "millrace store clean"))]
    Clean {
        /// Only those of this topic; for an unknown topic, give the id in its directory's name
        #[arg(long)]
        topic: Option<String>,
        /// List them, but delete nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Confirm { force, connect } => {
            if force {
                connect.confirm("take over the object store")?;
            }
            let mut client = connect.client()?;
            match unaffected_node(&mut client)? {
                Some(node) => RemoteStore::of(&mut client).confirm_on(node, force)?,
                None => RemoteStore::of(&mut client).confirm(force)?,
            }
            await_effect(&mut client)?;
            done(connect.output, "confirmed the object store", &json!({"action": "confirmed"}))
        }
        Command::Clean { topic, dry_run, connect } => clean(&connect, topic.as_deref(), dry_run),
    }
}

/// A node without a problem of the store, if another node has one. Where the store is only unmounted
/// on one host, that host would begin a new store in the empty mount point.
fn unaffected_node(client: &mut Client) -> Result<Option<i32>> {
    let Report { problems, stale_nodes, .. } = fetch_health(client).unwrap_or_default();
    let of_store = problems.iter().filter(|it| it.kind.starts_with("store-"));
    let affected = Vec::from_iter(of_store.filter_map(|it| it.node));
    let mut nodes = client.live_nodes()?.into_iter().map(|node| node.id);
    let found = nodes.find(|id| !affected.contains(id) && !stale_nodes.contains(id));
    Ok(found.filter(|_| !affected.is_empty()))
}

/// One node confirms the store that it sees. That does not help a node that sees another store.
fn await_effect(client: &mut Client) -> Result<()> {
    let began = Instant::now();
    // A user who may not see the cluster's health has only the node's word.
    while let Some(problem) = fetch_health(client).ok().and_then(asking_for_confirmation) {
        if began.elapsed() >= EFFECT_WAIT_MAX {
            bail!(
                "the store was confirmed, but a problem stays, so the nodes may not all see the \
                 same store; check the mount and millrace.remote.url of {}",
                problem.message
            );
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Other failures, such as a full store, may outlast a confirmation.
fn asking_for_confirmation(report: Report) -> Option<Finding> {
    report.problems.into_iter().find(|it| it.message.contains("`millrace store confirm"))
}

/// The id of the topic with this name, or the id that the text spells.
fn topic_id(client: &mut Client, text: &str) -> Result<Uuid> {
    let named = client.topics()?.into_iter().find(|it| it.name == text).map(|it| it.id);
    match named.or_else(|| Uuid::parse_str(text).ok()) {
        Some(id) => Ok(id),
        None => bail!(
            "no topic has the name {text}; for an unknown topic, give the id after `segments/` in the \
             output of `millrace store clean --dry-run`"
        ),
    }
}

fn clean(connect: &Connect, topic: Option<&str>, dry_run: bool) -> Result<()> {
    let (mut client, mut all) = (connect.client()?, Vec::new());
    let id = topic.map(|it| topic_id(&mut client, it)).transpose()?;
    if !dry_run {
        let scope = topic.map(|it| format!("topic {it} in ")).unwrap_or_default();
        connect.confirm(&format!("delete the unknown objects of {scope}the object store"))?;
    }

    let list = |store: &mut RemoteStore<'_>, node: i32| match id {
        Some(id) => store.unknown_objects_of(node, id),
        None => store.unknown_objects(node),
    };
    for node in client.live_nodes()? {
        let mut store = RemoteStore::of(&mut client);
        // A response is bounded, so a node may have more.
        while let dirs = list(&mut store, node.id)?
            && dirs.last().is_some_and(|last| !all.contains(last))
        {
            if !dry_run {
                store.remove_unknown(node.id, &dirs)?;
            }
            all.extend(dirs);
        }
    }
    if connect.output != Output::Json {
        lines(&all)?;
    }
    let verb = if dry_run { "would delete" } else { "deleted" };
    let sentence = format!("{verb} {} unknown segments and topics", all.len());
    done(
        connect.output,
        &sentence,
        &json!({"action": "cleaned", "dryRun": dry_run, "objects": all}),
    )
}
