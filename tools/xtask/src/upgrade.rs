//! `cargo xtask upgrade` and `cargo xtask fixtures`: build the binaries that `tools/upgrade` runs.

use crate::step;
use anyhow::{Context, Result};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The first release.
const RELEASED: &str = "c2a64c2";
/// The gate's test opens every fixture below this folder.
const FIXTURES: &str = "broker/tests/fixtures";

#[derive(clap::Args)]
pub struct Args {
    /// The commit to upgrade from; MILLRACE_OLD_BIN names a prebuilt binary instead
    #[arg(long, value_name = "COMMIT", default_value = RELEASED)]
    from: String,
}

#[derive(clap::Args)]
pub struct FixtureArgs {
    /// Write them with the build of this commit instead of the working tree
    #[arg(long, conflicts_with = "binary")]
    commit: Option<String>,
    /// Write them with this prebuilt binary
    #[arg(long)]
    binary: Option<PathBuf>,
}

pub fn run(args: &Args) -> Result<bool> {
    let old = match std::env::var_os("MILLRACE_OLD_BIN") {
        Some(binary) => std::path::absolute(binary)?,
        None => build_commit(&args.from)?,
    };
    let new = match std::env::var_os("MILLRACE_BIN") {
        Some(binary) => std::path::absolute(binary)?,
        None => build_working_tree()?,
    };
    step::succeeds(tool("rolling").arg(old).arg(new))
}

pub fn write_fixtures(args: &FixtureArgs) -> Result<bool> {
    let binary = match (&args.binary, &args.commit) {
        (Some(binary), _) => std::path::absolute(binary)?,
        (None, Some(commit)) => build_commit(commit)?,
        (None, None) => build_working_tree()?,
    };
    step::succeeds(tool("fixtures").arg(binary).arg(FIXTURES))
}

fn tool(command: &str) -> Command {
    let mut tool = step::cargo();
    tool.args(["run", "--quiet", "--package", "upgrade", "--", command]);
    tool
}

fn build_working_tree() -> Result<PathBuf> {
    step::must(step::cargo().args(["build", "--bin", "millrace"]))?;
    Ok(step::target_dir().join("debug/millrace"))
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
    step::must(build.args(["build", "--locked", "--bin", "millrace"]))?;
    fs::rename(tree.join("target/debug/millrace"), &binary)?;
    fs::remove_dir_all(&tree)?;
    Ok(binary)
}
