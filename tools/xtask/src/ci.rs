//! `cargo xtask ci`: runs `.ci/run`, which is bash because it must work before anything is
//! installed or built.

use crate::step;
use anyhow::Result;

#[derive(clap::Args)]
pub struct Args {
    /// Also run the slow suites: all clients, clusters, comparisons with Kafka, seeds, chaos
    #[arg(long)]
    full: bool,
    /// Only this stage, or this part of it (may be repeated)
    #[arg(long, value_name = "STAGE[:PART]")]
    only: Vec<String>,
    /// List the stages
    #[arg(long)]
    list: bool,
}

pub fn run(args: &Args) -> Result<bool> {
    let mut script = step::command("bash");
    script.arg(".ci/run").args(args.full.then_some("--full")).args(args.list.then_some("--list"));
    step::succeeds(script.args(args.only.iter().flat_map(|stage| ["--only", stage])))
}
