//! `cargo xtask upgrade` and `cargo xtask fixtures`: build the binaries that `tools/upgrade` runs.

use crate::tally::Tally;
use crate::{broker, step};
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;

/// The commits of releases 0.1 to 0.4.
const RELEASES: [&str; 4] = ["c2a64c2", "b4192baa", "9ebdb257", "d312d99e"];
/// The gate's test opens every fixture below this folder.
const FIXTURES: &str = "broker/millrace/tests/fixtures";

#[derive(clap::Args)]
pub struct Args {
    /// A commit to upgrade from (may be repeated); MILLRACE_OLD_BIN names a prebuilt binary instead
    #[arg(long, value_name = "COMMIT", default_values = RELEASES)]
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
        None => args.from.iter().map(|commit| build_commit(commit)).collect::<Result<_>>()?,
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
        (None, Some(commit)) => build_commit(commit)?,
        (None, None) => broker::build("dev", &[])?,
    };
    step::succeeds(
        step::tool("upgrade")?.arg("fixtures").arg(binary).arg(FIXTURES).args(&args.release),
    )
}

/// Makes a debug build of a commit from git history, once, and keeps only the binary.
fn build_commit(commit: &str) -> Result<PathBuf> {
    let mut resolve = step::command("git");
    resolve.args(["rev-parse", "--quiet", "--verify", &format!("{commit}^{{commit}}")]);
    let hash = step::output(&mut resolve).with_context(|| {
        format!("commit {commit} is not in this clone; if it is shallow, run git fetch --unshallow")
    })?;
    let (hash, releases) = (hash.trim(), step::target_dir().join("releases"));
    let binary = releases.join(format!("millrace-{hash}"));
    if binary.exists() {
        return Ok(binary);
    }
    let tree = releases.join(hash);
    fs::create_dir_all(&tree)?;
    let archive = tree.join("source.tar");
    step::must(step::command("git").args(["archive", "--output"]).arg(&archive).arg(hash))?;
    step::must(step::command("tar").current_dir(&tree).arg("-xf").arg(&archive))?;
    let mut build = step::cargo();
    build.current_dir(&tree).env("CARGO_TARGET_DIR", tree.join("target"));
    step::must(
        build.env("MILLRACE_COMMIT", hash).args(["build", "--locked", "--bin", "millrace"]),
    )?;
    fs::rename(tree.join("target/debug/millrace"), &binary)?;
    fs::remove_dir_all(&tree)?;
    Ok(binary)
}
