//! Checks what the build and the tests need from the host. Nothing is installed or changed.

use crate::step;
use anyhow::{Result, ensure};
use std::process::Stdio;

const OPEN_FILES_MIN: u64 = 1024;

/// Returns an error with the remedy if the tests cannot run here at all.
pub fn check() -> Result<()> {
    ensure!(
        cfg!(target_os = "linux"),
        "Millrace runs on Linux only; use a Linux machine, container or VM"
    );
    // A child shell has the limits that the tests will inherit. "unlimited" is no number.
    let limit = step::output(step::command("sh").args(["-c", "ulimit -n"]).stdin(Stdio::null()))?;
    ensure!(
        limit.trim().parse().unwrap_or(u64::MAX) >= OPEN_FILES_MIN,
        "the limit of open files is below {OPEN_FILES_MIN}; run: ulimit -n {OPEN_FILES_MIN}"
    );
    Ok(())
}

pub fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|dir| dir.join(program).is_file())
}
