//! `cargo xtask upgrade` and `cargo xtask fixtures`: build the binaries that `tools/upgrade` runs.

use crate::tally::Tally;
use crate::{broker, releases, step};
use anyhow::Result;
use std::path::PathBuf;

/// The gate's test opens every fixture below this folder.
const FIXTURES: &str = "broker/millrace/tests/fixtures";

#[derive(clap::Args)]
pub struct Args {
    /// A commit to upgrade from (may be repeated); MILLRACE_OLD_BIN names a prebuilt binary instead
    #[arg(long, value_name = "COMMIT", default_values = releases::COMMITS)]
    from: Vec<String>,
}

#[derive(clap::Args)]
pub struct FixtureArgs {
    /// Write them with the build of this commit instead of the working tree
    #[arg(long, conflicts_with = "binary")]
    commit: Option<String>,
    /// Write them with this prebuilt binary
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Write them to `vVERSION-RELEASE`, beside those of an earlier build of that format version
    #[arg(long)]
    release: Option<String>,
}

pub fn run(args: &Args) -> Result<bool> {
    let old_binaries = match std::env::var_os("MILLRACE_OLD_BIN") {
        Some(binary) => vec![std::path::absolute(binary)?],
        None => {
            let binaries = args.from.iter().map(|commit| releases::find_or_build(commit, "dev"));
            binaries.collect::<Result<_>>()?
        }
    };
    let new = broker::given_or_built("dev")?;
    let mut tally = Tally::default();
    for old in old_binaries {
        tally.run(step::tool("upgrade")?.arg("rolling").arg(old).arg(&new))?;
    }
    println!("{tally}");
    Ok(tally.green())
}

pub fn write_fixtures(args: &FixtureArgs) -> Result<bool> {
    let binary = match (&args.binary, &args.commit) {
        (Some(binary), _) => std::path::absolute(binary)?,
        (None, Some(commit)) => releases::build(commit, "dev")?,
        (None, None) => broker::build("dev", &[])?,
    };
    step::succeeds(
        step::tool("upgrade")?.arg("fixtures").arg(binary).arg(FIXTURES).args(&args.release),
    )
}
