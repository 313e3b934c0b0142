//! Builds the `millrace` binary for the tasks that run it.

use crate::step;
use anyhow::Result;
use std::path::PathBuf;

/// Names a prebuilt binary to a task, and the binary under test to the task's tool.
pub const BINARY_VARIABLE: &str = "MILLRACE_BIN";

/// The binary that the caller supplies, or else a build of the working tree in a Cargo profile.
pub fn given_or_built(profile: &str) -> Result<PathBuf> {
    match std::env::var_os(BINARY_VARIABLE) {
        Some(binary) => Ok(std::path::absolute(binary)?),
        None => build(profile, &[]),
    }
}

/// Built alone: together with a tool, the broker would get the tool's features and be rebuilt.
pub fn build(profile: &str, options: &[&str]) -> Result<PathBuf> {
    let mut build = step::cargo();
    build.args(["build", "--locked", "--package", "millrace", "--profile", profile]);
    step::must(build.args(options))?;
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(step::target_dir().join(folder).join("millrace"))
}
