//! The nodes, fault injection and healing, and detection of nodes that exit unexpectedly.

use crate::args::Args;
use crate::disk::Spared;
use crate::fault::Fault;
use crate::network;
use crate::node::Node;
use crate::seeded::Seeded;
use anyhow::Result;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;
use testkit::Signal;

/// Pause between two nodes of a rolling restart, for leaders to settle.
const ROLLING_PAUSE: Duration = Duration::from_secs(2);

pub struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) seeded: Seeded,
    /// Unexpected events, in the order in which they occurred.
    pub failures: Vec<String>,
}

fn sender(number: usize) -> Ipv4Addr {
    if number == 0 { network::CLIENTS } else { network::address(number) }
}

/// The bootstrap string for these nodes.
pub(crate) fn bootstrap(ids: impl Iterator<Item = usize>) -> String {
    ids.map(Node::bootstrap).collect::<Vec<_>>().join(",")
}

impl Cluster {
    pub fn create(args: &Args, seed: u64, binary: &Path, base: &Path, out: &Path) -> Result<Self> {
        let ids: Vec<usize> = (1..=args.nodes as usize).collect();
        network::build(&ids)?;
        let nodes = ids.iter().map(|id| Node::create(args, *id, binary, base, out));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        Ok(Self { nodes, seeded: Seeded::new(seed ^ 0xd15c), failures: Vec::new() })
    }

    pub fn bootstrap(&self) -> String {
        bootstrap(self.nodes.iter().map(|node| node.id))
    }

    pub fn start(&mut self) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start)?;
        self.nodes.iter_mut().try_for_each(Node::wait_ready)
    }

    fn node(&mut self, id: usize) -> &mut Node {
        &mut self.nodes[id - 1]
    }

    pub fn inject(&mut self, fault: &Fault) -> Result<()> {
        for id in fault.nodes(self.nodes.len()) {
            self.node(id).excused = true;
        }
        for (receiver, from) in fault.cuts(self.nodes.len()) {
            network::cut(receiver, sender(from))?;
        }
        match fault {
            Fault::Kill { node } => self.node(*node).process.kill()?,
            Fault::KillAll => {
                // Signal all nodes before waiting for any, so that they die at once.
                self.nodes.iter().try_for_each(|node| node.process.signal(Signal::KILL))?;
                self.nodes.iter_mut().try_for_each(|node| node.process.kill())?;
            }
            Fault::PowerCut { node, spared } => self.cut_power(&[*node], *spared)?,
            Fault::PowerCutAll { spared } => {
                let all: Vec<usize> = (1..=self.nodes.len()).collect();
                self.cut_power(&all, *spared)?;
            }
            Fault::Pause { node } | Fault::Lead { node } => {
                self.node(*node).process.signal(Signal::STOP)?;
            }
            Fault::PowerCutDrive { node, drive } => {
                self.inject(&Fault::PowerCutAll { spared: Spared::Some })?;
                self.node(*node).set_drive_missing(*drive, true)?;
                self.start()?;
                self.nodes.iter_mut().for_each(|node| node.excused = false);
            }
            Fault::FullDisk { node, left } => self.node(*node).disk.fill(*left)?,
            Fault::SlowDisk { node, delay_ms } => {
                self.node(*node).disk.disk.set_delay(Duration::from_millis(*delay_ms));
            }
            Fault::DiskError { node } => self.node(*node).disk.disk.set_flushes_fail(true),
            Fault::RollingRestart => self.restart_one_by_one()?,
            Fault::Move => self.reassign_randomly(),
            Fault::Vote { node } => self.remove_voter(*node),
            Fault::Replace { node } => {
                self.node(*node).process.kill()?;
                self.decommission(*node);
                self.node(*node).reset()?;
            }
            Fault::Both(one, other) => {
                self.inject(one)?;
                self.inject(other)?;
            }
            Fault::Calm
            | Fault::Isolate { .. }
            | Fault::Split { .. }
            | Fault::OneWay { .. }
            | Fault::Bridge { .. } => {}
        }
        Ok(())
    }

    /// Cuts all disks before killing any process, so power fails at one instant, as when a fuse
    /// blows.
    fn cut_power(&mut self, ids: &[usize], spared: Spared) -> Result<()> {
        let mut seeded = self.seeded.clone();
        self.seeded.next();
        for id in ids {
            let lost = self.node(*id).cut_disks(spared, &mut seeded)?;
            eprintln!("  node {id} loses {lost} unflushed sectors");
        }
        for id in ids {
            self.node(*id).process.signal(Signal::KILL)?;
        }
        ids.iter().try_for_each(|id| self.node(*id).power_on())
    }

    fn restart_one_by_one(&mut self) -> Result<()> {
        for id in 1..=self.nodes.len() {
            let stopped = self.node(id).stop();
            self.note(stopped);
            self.node(id).start()?;
            let ready = self.node(id).wait_ready();
            self.note(ready);
            std::thread::sleep(ROLLING_PAUSE);
        }
        Ok(())
    }

    /// Heals a fault and starts the affected nodes that are down, without waiting for readiness.
    pub fn heal(&mut self, fault: &Fault) -> Result<()> {
        for (receiver, from) in fault.cuts(self.nodes.len()) {
            network::remove_cut(receiver, sender(from))?;
        }
        match fault {
            Fault::Pause { node } | Fault::Lead { node } => {
                self.node(*node).process.signal(Signal::CONT)?;
            }
            Fault::PowerCutDrive { node, drive } => {
                self.node(*node).set_drive_missing(*drive, false)?;
            }
            Fault::FullDisk { node, .. } => self.node(*node).disk.empty()?,
            Fault::SlowDisk { node, .. } => self.node(*node).disk.disk.set_delay(Duration::ZERO),
            Fault::DiskError { node } => self.replace_disk_state(*node)?,
            Fault::Both(one, other) => {
                self.heal(one)?;
                self.heal(other)?;
            }
            _ => {}
        }
        for id in fault.nodes(self.nodes.len()) {
            if !self.node(id).process.is_running() {
                self.node(id).start()?;
            }
        }
        Ok(())
    }

    /// Resets a disk that failed to flush, dropping unflushed data. Its node must have exited.
    fn replace_disk_state(&mut self, id: usize) -> Result<()> {
        if self.node(id).process.is_running() {
            self.failures
                .push(format!("node {id} is still running although its disk cannot flush"));
        }
        let mut seeded = self.seeded.clone();
        self.seeded.next();
        self.node(id).cut_power(Spared::Some, &mut seeded)?;
        self.node(id).power_on()
    }

    /// After healing, waits until every node is running and ready.
    pub fn wait_ready(&mut self) {
        for index in 0..self.nodes.len() {
            let ready = self.nodes[index].wait_ready();
            self.nodes[index].excused = false;
            self.note(ready);
        }
    }

    /// Undoes the parts of a fault that can only be undone once all nodes are back.
    pub fn settle(&mut self, fault: &Fault) {
        match fault {
            Fault::Move => self.restore_replication(),
            Fault::Vote { node } => self.add_voter(*node),
            Fault::Lead { .. } => self.elect_preferred_leaders(),
            Fault::Replace { node } => {
                self.add_voter(*node);
                self.restore_replication();
            }
            Fault::Both(one, other) => {
                self.settle(one);
                self.settle(other);
            }
            _ => {}
        }
    }

    pub(crate) fn note(&mut self, result: Result<()>) {
        if let Err(error) = result {
            self.failures.push(format!("{error:#}"));
        }
    }

    /// Reports and restarts nodes that exited unexpectedly.
    pub fn watch(&mut self) -> Result<()> {
        for node in self.nodes.iter_mut().filter(|node| !node.excused) {
            if let Some(status) = node.process.exited()? {
                let words = node.process.exit_reason();
                self.failures.push(format!("node {} exited with {status}: {words}", node.id));
                node.start()?;
            }
        }
        Ok(())
    }

    /// Shuts all nodes down cleanly and reports any panics in their logs.
    pub fn stop(&mut self) -> Result<()> {
        for index in 0..self.nodes.len() {
            let stopped = self.nodes[index].stop();
            self.note(stopped);
        }
        for node in &self.nodes {
            let panics =
                node.process.panics().into_iter().map(|line| format!("node {}: {line}", node.id));
            self.failures.extend(panics);
        }
        Ok(())
    }

    /// The number of flushes of each disk, as a measure of disk load.
    pub fn flushes(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.disk.disk.flushes()).collect()
    }
}
