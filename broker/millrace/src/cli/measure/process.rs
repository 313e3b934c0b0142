//! Runs the measurement in a worker process, which is this program with the same arguments.
//!
//! A process cannot exit while one of its threads waits for a hung drive. So the command itself
//! touches no data directory, and the worker does not inherit the command's output. The worker
//! writes lines to a pipe: progress as text, and finally the findings as a JSON array.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, thread};

use config::NodeConfig;
use encoding::printable::printable;
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::Value;

use super::session::{self, Session};
use crate::cli::args::StartOptions;
use crate::cli::check::{self, Finding, advice, fatal};
use crate::cli::startup;

/// Set in the environment of the worker.
const WORKER: &str = "MILLRACE_MEASURE_WORKER";
/// Expires only if the worker hangs outside a probe, as in loading the configuration.
const TIMEOUT: Duration = session::DURATION_MAX.saturating_add(Duration::from_secs(5));
/// The wait for the worker's exit, which frees its files.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
const SUBJECT: &str = "measurement";

/// Measures the directories of the configuration, or `data` if there is no configuration. A probe
/// of a drive runs for at most `window`.
pub(in crate::cli) fn inspect(
    options: &StartOptions,
    data: &Path,
    window: Duration,
) -> Vec<Finding> {
    if env::var_os(WORKER).is_some() {
        run_worker(options, data, window);
    }
    supervise().unwrap_or_else(|error| vec![fatal(SUBJECT, format!("failed: {error}"))])
}

fn supervise() -> io::Result<Vec<Finding>> {
    let ((reader, writer), (sender, lines)) = (io::pipe()?, mpsc::channel());
    thread::Builder::new().spawn(move || {
        BufReader::new(reader).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    })?;
    let worker = Command::new(env::current_exe()?)
        .args(env::args_os().skip(1))
        .env(WORKER, "1")
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let findings = relay_progress(&lines);
    stop(worker);
    findings.map_err(|error| match error {
        RecvTimeoutError::Disconnected => io::Error::other("the worker process ended early"),
        RecvTimeoutError::Timeout => io::Error::other(format!(
            "no result within {TIMEOUT:?}; look for a hung drive or mount in the kernel's log"
        )),
    })
}

/// Copies lines to standard error until the findings arrive.
fn relay_progress(lines: &Receiver<String>) -> Result<Vec<Finding>, RecvTimeoutError> {
    let start = Instant::now();
    loop {
        let line = lines.recv_timeout(TIMEOUT.saturating_sub(start.elapsed()))?;
        let rows = serde_json::from_str::<Vec<Value>>(&line).ok();
        match rows.and_then(|rows| rows.iter().map(Finding::from_json).collect()) {
            Some(findings) => return Ok(findings),
            None => drop(writeln!(io::stderr(), "{line}")),
        }
    }
}

fn stop(mut worker: Child) {
    let _ = worker.kill();
    let start = Instant::now();
    while matches!(worker.try_wait(), Ok(None)) && start.elapsed() < EXIT_TIMEOUT {
        thread::sleep(EXIT_POLL_INTERVAL);
    }
}

fn run_worker(options: &StartOptions, data: &Path, window: Duration) -> ! {
    // If the command has ended before this call, the first line of progress ends the worker.
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    let (config, warnings) =
        configure(options, data).unwrap_or_else(|text| exit_with(&[fatal("configuration", text)]));
    let mut findings = Vec::from_iter(warnings.iter().map(|text| advice("configuration", text)));
    // The session is never dropped, because closing a file can hang too.
    let mut session = Session::new(config, window, print_progress);
    findings.extend(session.run().unwrap_or_else(|finding| vec![finding]));
    exit_with(&findings)
}

fn configure(options: &StartOptions, data: &Path) -> Result<(NodeConfig, Vec<String>), String> {
    if options.sources.config.is_some() || options.sources.env {
        return startup::configure(options);
    }
    let (mut config, _) = NodeConfig::from_properties("node.id=1").map_err(|e| e.to_string())?;
    config.drives.dirs = vec![data.to_owned()];
    Ok((config, Vec::new()))
}

fn print_progress(line: &str) {
    if writeln!(io::stderr(), "{}", printable(line)).is_err() {
        std::process::exit(1);
    }
}

fn exit_with(findings: &[Finding]) -> ! {
    let _ = writeln!(io::stdout(), "{}", check::to_json(findings));
    std::process::exit(0)
}
