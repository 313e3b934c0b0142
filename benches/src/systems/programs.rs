//! Runs other programs.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Where downloads are kept between runs.
pub fn cache_dir() -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || Path::new(&std::env::var_os("HOME").unwrap_or_default()).join(".cache");
    cache.unwrap_or_else(home).join("millrace-benches")
}

/// A command prefix that pins the child to `cpus` and kills it if this process exits first. The
/// tools exec their argument, so the process id is the broker's.
pub fn pinned(cpus: &str, is_unprivileged: bool) -> Command {
    const DROPPED: &str = "-sys_nice,-sys_resource,-sys_admin,-ipc_lock";
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]);
    if is_unprivileged {
        command.arg(format!("--inh-caps={DROPPED}"));
        if rustix::process::geteuid().is_root() {
            command.arg(format!("--bounding-set={DROPPED}"));
        }
        command.args(["prlimit", "--rtprio=0", "--nice=0"]);
    }
    command.args(["taskset", "-c", cpus]);
    command
}

/// The standard output of a tool that must succeed.
pub fn output_of(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {name}"))?;
    let printed = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {printed} {}", errors.trim());
    Ok(printed)
}
