//! Builds the `millrace` binary for the tasks that run it.

use crate::{pgo, step};
use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Names a prebuilt binary to a task, and the binary under test to the task's tool.
pub const BINARY_VARIABLE: &str = "MILLRACE_BIN";

/// Optimized, and quick to rebuild after an edit.
pub const INCREMENTAL: &str = "incremental";
/// For packages and published figures.
pub const DIST: &str = "dist";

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
        None if profile == DIST => build_trained(),
        None => build(profile, &[]),
    }
}

/// A `dist` build with profile-guided optimization, or without it where the host cannot train.
fn build_trained() -> Result<PathBuf> {
    match pgo::Tools::find() {
        Ok(tools) => tools.build(&step::target_dir(), &|| cargo_build(DIST)),
        Err(lack) => {
            eprintln!("xtask: building without profile-guided optimization: {lack:#}");
            build(DIST, &[])
        }
    }
}

/// A debug build is that of the tests. An optimized one has only the features of an install.
pub fn build(profile: &str, options: &[&str]) -> Result<PathBuf> {
    step::must(cargo_build(profile).args(options))?;
    Ok(binary_in(&step::target_dir(), profile))
}

pub fn binary_in(target: &Path, profile: &str) -> PathBuf {
    target.join(if profile == "dev" { "debug" } else { profile }).join("millrace")
}

pub fn cargo_build(profile: &str) -> Command {
    let mut build = step::cargo();
    build.args(["build", "--locked", "--package", "millrace", "--profile", profile]);
    build.arg("--bin=millrace").args((profile == "dev").then_some(step::UNIFY));
    build
}
