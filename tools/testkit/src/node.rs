//! A broker that can be stopped, killed and restarted. Its output is appended to a log file, from
//! which errors quote the reason.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::{Process, Signal, poll};

/// What a node prints when it has joined its cluster, which an open port does not show.
pub const MILLRACE_READY: &str = "is ready";
pub const KAFKA_READY: &str = "Kafka Server started";

const PANIC: &str = "panicked at";
const TAIL_LINES: usize = 12;
/// The JVM's exit code after SIGTERM.
const JVM_TERMINATED: i32 = 143;

pub struct Node {
    /// Used by the next [`Node::start`].
    pub command: Command,
    log: PathBuf,
    /// The log's length at the last start.
    log_start: u64,
    spawn: fn(&mut Command) -> Result<Process>,
    process: Option<Process>,
}

impl Node {
    /// A node that is not started yet.
    pub fn new(command: Command, log: PathBuf) -> Node {
        Node { command, log, log_start: 0, spawn: Process::spawn, process: None }
    }

    /// Makes the node start with [`Process::spawn_group`].
    pub fn in_own_group(self) -> Node {
        Node { spawn: Process::spawn_group, ..self }
    }

    /// Starts the node without waiting for it, after killing its previous process.
    pub fn start(&mut self) -> Result<()> {
        self.kill()?;
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot open {}", self.log.display()))?;
        self.log_start = log.metadata()?.len();
        self.command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.process = Some((self.spawn)(&mut self.command)?);
        Ok(())
    }

    /// The process id, from the start until the node is stopped or killed.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.id())
    }

    /// The exit status, if the node has exited without being stopped or killed.
    pub fn exited(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.process.as_mut().map(|process| process.try_wait()).transpose()?.flatten())
    }

    pub fn is_running(&mut self) -> bool {
        self.process.is_some() && matches!(self.exited(), Ok(None))
    }

    /// Fails with the reason if the node has exited without being stopped or killed.
    pub fn check_alive(&mut self) -> Result<()> {
        match self.exited()? {
            Some(status) => bail!("the node exited with {status}: {}", self.exit_reason()),
            None => Ok(()),
        }
    }

    /// Waits until `is_ready` holds. Fails at once if the node exits.
    pub fn wait_until(
        &mut self,
        timeout: Duration,
        mut is_ready: impl FnMut(&Node) -> bool,
    ) -> Result<()> {
        let outcome = poll(timeout, || match is_ready(self) {
            true => Some(Ok(())),
            false => self.check_alive().err().map(Err),
        });
        outcome.with_context(|| {
            format!("the node is not ready after {} s: {}", timeout.as_secs(), self.exit_reason())
        })?
    }

    /// Waits until the current process has printed `words`, such as [`MILLRACE_READY`].
    pub fn wait_for_output(&mut self, timeout: Duration, words: &str) -> Result<()> {
        self.wait_until(timeout, |node| node.output().contains(words))
    }

    /// Does nothing if the node is not running.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.process.as_ref().map_or(Ok(()), |process| process.signal(signal))
    }

    /// `kill -9`, and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.crash())
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self, timeout: Duration) -> Result<()> {
        self.signal(Signal::TERM)?;
        self.wait_stopped(timeout)
    }

    /// Waits for a clean exit. After a timeout the node is still running.
    pub fn wait_stopped(&mut self, timeout: Duration) -> Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let status = process.wait_within(timeout);
        let status = status.with_context(|| format!("no shutdown: {}", self.exit_reason()))?;
        self.process = None;
        if !status.success() && status.code() != Some(JVM_TERMINATED) {
            bail!("the node stopped with {status}: {}", self.exit_reason());
        }
        Ok(())
    }

    pub fn log_file(&self) -> &Path {
        &self.log
    }

    /// [`exit_reason`] of the last process.
    pub fn exit_reason(&self) -> String {
        exit_reason(&self.output())
    }

    /// The panic lines of all processes so far.
    pub fn panics(&self) -> Vec<String> {
        self.log_from(0).lines().filter(|line| line.contains(PANIC)).map(str::to_owned).collect()
    }

    /// The last lines of the log, or the first lines of a panic, whose backtrace is long.
    pub fn log_tail(&self) -> String {
        let log = self.log_from(0);
        let tail = log.lines().count().saturating_sub(TAIL_LINES);
        let first = log.lines().take(tail).position(|line| line.contains(PANIC)).unwrap_or(tail);
        let lines: Vec<&str> = log.lines().skip(first).take(TAIL_LINES).collect();
        format!("{}:\n{}", self.log.display(), lines.join("\n"))
    }

    /// What the last process has printed.
    fn output(&self) -> String {
        self.log_from(self.log_start)
    }

    /// An unreadable log counts as empty: it only serves to explain other errors.
    fn log_from(&self, position: u64) -> String {
        let mut bytes = Vec::new();
        let _ = File::open(&self.log).and_then(|mut log| {
            log.seek(SeekFrom::Start(position))?;
            log.read_to_end(&mut bytes)
        });
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Why a program exited, in one line: the panic message in its output, or else the last line.
pub fn exit_reason(output: &str) -> String {
    let mut lines = output.lines().map(str::trim).skip_while(|line| !line.contains(PANIC));
    match (lines.next(), lines.next()) {
        (Some(place), Some(message)) => format!("{place} {message}"),
        _ => output.lines().last().unwrap_or("no output").to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn a_restart_that_fails_is_not_mistaken_for_the_previous_ready_line() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(shell("echo is ready; exec sleep 600"), dir.path().join("log"));
        node.start().unwrap();
        node.wait_for_output(TIMEOUT, MILLRACE_READY).unwrap();
        node.command = shell("printf 'panicked at a.rs\\nno disk\\nbacktrace\\n' >&2; exit 3");
        node.start().unwrap();
        let error = node.wait_for_output(TIMEOUT, MILLRACE_READY).unwrap_err().to_string();
        assert_eq!(error, "the node exited with exit status: 3: panicked at a.rs no disk");
        assert_eq!(node.panics(), ["panicked at a.rs"]);
    }

    #[test]
    fn a_stop_that_is_not_clean_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(shell("exec sleep 600"), dir.path().join("log"));
        node.start().unwrap();
        assert!(node.stop(TIMEOUT).unwrap_err().to_string().contains("SIGTERM"));
        assert!(!node.is_running());
    }

    #[test]
    fn a_dropped_node_leaves_no_process() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::new(shell("exec sleep 600"), dir.path().join("log")).in_own_group();
        node.start().unwrap();
        let process = PathBuf::from(format!("/proc/{}", node.pid().unwrap()));
        assert!(process.exists());
        drop(node);
        assert!(!process.exists());
    }
}
