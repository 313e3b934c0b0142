//! A broker process: started, awaited, and stopped or killed by process id only.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::wire::Admin;

pub struct Node {
    child: Child,
    dir: PathBuf,
    pub address: SocketAddr,
}

const START_LIMIT: Duration = Duration::from_secs(180);
const LOG: &str = "node.log";
/// When a Kafka cluster shuts down, the last brokers wait minutes for a controller that has already
/// stopped.
const STOP_LIMIT: Duration = Duration::from_secs(60);

impl Node {
    pub fn spawn(mut command: Command, dir: &Path, address: SocketAddr) -> Result<Node> {
        let log = File::options().create(true).append(true).open(dir.join(LOG))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("starting {command:?}"))?;
        Ok(Node { child, dir: dir.to_owned(), address })
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the node responds.
    pub fn ready(&mut self) -> Result<Admin> {
        let admin = Admin::connect_when_ready(self.address, START_LIMIT);
        if let Ok(Some(status)) = self.child.try_wait() {
            bail!("exited during startup ({status}); {}", log_tail(&self.dir));
        }
        admin
    }

    /// Requests a clean shutdown.
    pub fn request_stop(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Suspends the process with SIGSTOP.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_raw(self.child.id() as i32).context("a process has an id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits for the exit after `request_stop` was called at `asked`; kills a node that takes too
    /// long.
    pub fn stopped(mut self, asked: Instant) -> Result<()> {
        while asked.elapsed() < STOP_LIMIT {
            if self.child.try_wait()?.is_some() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        self.kill()
    }

    /// kill -9.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // On an error path, leave no broker running.
        if let Ok(None) = self.child.try_wait() {
            self.child.kill().ok();
            self.child.wait().ok();
        }
    }
}

/// The last log lines of the node in `dir`, for the error message of a failed run.
pub fn log_tail(dir: &Path) -> String {
    const LINES: usize = 12;
    let text = std::fs::read_to_string(dir.join(LOG)).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let tail = lines.len().saturating_sub(LINES);
    // A panic's backtrace is long; its first lines are the most useful.
    let panic = lines.iter().position(|line| line.contains("panicked at"));
    let start = panic.map_or(tail, |at| at.min(tail));
    let shown = &lines[start..(start + LINES).min(lines.len())];
    format!("node log:\n{}", shown.join("\n"))
}
