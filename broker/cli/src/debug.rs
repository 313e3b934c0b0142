//! `millrace debug`: the commands that collect diagnostics.

use crate::examples::examples;
use crate::{bundle, latency};
use anyhow::Result;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write the cluster's state, configuration and metrics to an archive, without secrets or records
    #[command(after_help = examples!(
        "millrace debug bundle --config server.properties --log millrace.log",
    ))]
    Bundle(bundle::Args),
    /// Show why recent records were slow, and what to do about it
    #[command(after_help = examples!(
        "millrace debug latency",
        "millrace debug latency --since 2m --until 1m --limit 20",
    ))]
    Latency(latency::Args),
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Bundle(args) => bundle::run(&args),
        Command::Latency(args) => latency::run(&args),
    }
}
