//! Builds the `millrace` binary for the tasks that run it.

use crate::step;
use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// Names a prebuilt binary to a task, and the binary under test to the task's tool.
pub const BINARY_VARIABLE: &str = "MILLRACE_BIN";

/// Optimized, and quick to rebuild after an edit.
pub const INCREMENTAL: &str = "incremental";

#[derive(clap::Args)]
pub struct Args {
    /// A cargo profile, such as `incremental`
    #[arg(long, default_value = "dev")]
    pub profile: String,
}

/// Replaces this process, so that the broker gets its signals and its working directory.
pub fn run(args: &[String]) -> Result<bool> {
    Err(Command::new(build("dev", &[])?).args(args).exec()).context("cannot start millrace")
}

/// The binary that the caller supplies, or else a build of the working tree in a Cargo profile.
pub fn given_or_built(profile: &str) -> Result<PathBuf> {
    match std::env::var_os(BINARY_VARIABLE) {
        Some(binary) => Ok(std::path::absolute(binary)?),
        None => build(profile, &[]),
    }
}

/// A debug build is that of the tests. An optimized one has only the features of an install.
pub fn build(profile: &str, options: &[&str]) -> Result<PathBuf> {
    let mut build = step::cargo();
    build.args(["build", "--locked", "--package", "millrace", "--profile", profile]);
    build.arg("--bin=millrace").args((profile == "dev").then_some(step::UNIFY));
    step::must(build.args(options))?;
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(step::target_dir().join(folder).join("millrace"))
}
