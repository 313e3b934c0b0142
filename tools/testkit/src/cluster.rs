//! Nodes that start and stop together.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::{Node, Signal};

#[derive(Default)]
pub struct Cluster {
    pub nodes: Vec<Node>,
}

impl Cluster {
    /// Starts the nodes that are down, and waits until each has printed `ready`. All start before
    /// the first wait, because one node alone may have no majority.
    pub fn start(&mut self, timeout: Duration, ready: &str) -> Result<()> {
        let down = self.nodes.iter_mut().filter(|node| node.pid().is_none());
        let mut down: Vec<&mut Node> = down.collect();
        down.iter_mut().try_for_each(|node| node.start())?;
        down.iter_mut().try_for_each(|node| node.wait_for_output(timeout, ready))
    }

    /// Fails with the reason if a node has exited without being stopped or killed.
    pub fn check_alive(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::check_alive)
    }

    /// `kill -9` of all nodes at once.
    pub fn kill(&mut self) -> Result<()> {
        self.nodes.iter().try_for_each(|node| node.signal(Signal::KILL))?;
        self.nodes.iter_mut().try_for_each(Node::kill)
    }

    /// Sends SIGTERM to all nodes at once and waits for their clean exits.
    pub fn stop(&mut self, timeout: Duration) -> Result<()> {
        let began = Instant::now();
        self.nodes.iter().try_for_each(|node| node.signal(Signal::TERM))?;
        let left = || timeout.saturating_sub(began.elapsed());
        let stopped: Vec<_> = self.nodes.iter_mut().map(|node| node.wait_stopped(left())).collect();
        stopped.into_iter().collect()
    }

    /// The last log lines of every node.
    pub fn log_tail(&self) -> String {
        self.nodes.iter().map(Node::log_tail).collect::<Vec<_>>().join("\n")
    }
}

/// Waits until the nodes of `bootstrap` know each other. A node is ready once it is registered
/// itself, but a replicated topic needs all registrations.
pub fn wait_until_registered(millrace: &Path, bootstrap: &str, timeout: Duration) -> Result<()> {
    let mut wait = Command::new(millrace);
    wait.args(["cluster", "wait", "--timeout", &timeout.as_secs().to_string(), "-b", bootstrap]);
    let output = wait.output().with_context(|| format!("cannot start {}", millrace.display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}
