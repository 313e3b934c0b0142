//! `millrace store confirm|clean`.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, lines};
use anyhow::Result;
use clap::Subcommand;
use client::RemoteStore;
use serde_json::json;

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
            RemoteStore::of(&mut connect.client()?).confirm(force)?;
            done(connect.output, "confirmed the object store", &json!({"action": "confirmed"}))
        }
        Command::Clean { dry_run, connect } => clean(&connect, dry_run),
    }
}

fn clean(connect: &Connect, dry_run: bool) -> Result<()> {
    let (mut client, mut all) = (connect.client()?, Vec::new());
    if !dry_run {
        connect.confirm("delete the unknown objects of the object store")?;
    }
    for node in client.live_nodes()? {
        let mut store = RemoteStore::of(&mut client);
        // A response is bounded, so a node may have more.
        while let dirs = store.unknown_objects(node.id)?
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
