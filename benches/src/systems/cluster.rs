//! The nodes that are measured together: one, or several that replicate to each other.
//!
//! All nodes share the broker CPUs. The nodes of a cluster listen on every second port, starting at
//! the first; the port after each is its peer port (Kafka's controller listener, which is also
//! Millrace's peer listener).

use std::fs::{DirEntry, File};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{Advice, fadvise};
use testkit::{Member, Node, Signal};

use super::{KafkaThreads, MillraceOptions, Remote, System, kafka, millrace};
use crate::host::resident_bytes;
use crate::wire::Admin;

/// Where the nodes run, and how many there are.
#[derive(Clone, Debug)]
pub struct Place {
    pub dir: PathBuf,
    /// Client address of the first node.
    pub address: SocketAddr,
    pub broker_cpus: String,
    /// Nodes of a system, and replicas of every partition.
    pub nodes: u16,
    pub kafka_threads: KafkaThreads,
    pub millrace: MillraceOptions,
}

impl Place {
    pub fn first_broker_cpu(&self) -> Result<usize> {
        let cpu = self.broker_cpus.split([',', '-']).next().and_then(|it| it.parse().ok());
        cpu.context("--broker-cpus must be a list such as 0,1 or 0-3")
    }
}

/// How a node is taken down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// kill -9.
    Kill,
    /// SIGTERM: the node may transfer leadership first.
    Stop,
    /// SIGSTOP: the node's connections stay open but silent.
    Pause,
}

impl Departure {
    pub fn name(self) -> &'static str {
        match self {
            Departure::Kill => "kill -9",
            Departure::Stop => "orderly stop",
            Departure::Pause => "pause",
        }
    }
}

pub struct Cluster {
    system: System,
    members: Vec<Member>,
    running: testkit::Cluster,
    place: Place,
    /// A node of a cluster that runs elsewhere, which has no members here.
    remote: Option<SocketAddr>,
    /// When the first process was started.
    pub spawned: Instant,
}

const IDLE_RESIDENT_BYTES_MAX: u64 = 160 << 20;
const START_LIMIT: Duration = Duration::from_secs(180);
const JOIN_LIMIT: Duration = Duration::from_secs(180);
/// When a Kafka cluster shuts down, the last brokers wait minutes for a controller that has already
/// stopped. They are killed after this time.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// The command that starts a node, pinned to the broker CPUs.
fn command(system: System, member: &Member, place: &Place) -> Result<Command> {
    let cpus = &place.broker_cpus;
    match system {
        System::Kafka => kafka::command(member, cpus, place.nodes.into()),
        System::Millrace => millrace::command(member, cpus, &place.millrace),
    }
}

/// A directory that a node has removed meanwhile counts as empty.
fn entries(dir: &Path) -> Vec<DirEntry> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().collect()
}

impl Cluster {
    /// Writes the configurations and, for Kafka, formats the directories. Directories that were
    /// used before keep their data.
    pub fn format(system: System, dir: &Path, place: &Place) -> Result<Cluster> {
        let at = |port: u16| SocketAddr::new(place.address.ip(), port);
        let member = |id: u16| {
            let port = place.address.port() + 2 * (id - 1);
            let dir = dir.join(format!("node-{id}"));
            Member { id, dir, address: at(port), peer: at(port + 1) }
        };
        let members: Vec<Member> = (1..=place.nodes).map(member).collect();
        let mut running = testkit::Cluster::default();
        for member in &members {
            match system {
                System::Kafka => kafka::format(member, &members, place.kafka_threads)?,
                System::Millrace => millrace::format(member, &members, &place.millrace)?,
            }
            let command = command(system, member, place)?;
            running.nodes.push(Node::new(command, member.dir.join("node.log")));
        }
        Ok(Cluster {
            system,
            running,
            members,
            place: place.clone(),
            remote: None,
            spawned: Instant::now(),
        })
    }

    /// A cluster that runs elsewhere. Starting, stopping and signalling it does nothing.
    pub fn remote(remote: Remote, place: &Place) -> Cluster {
        Cluster {
            system: remote.system,
            members: vec![],
            running: testkit::Cluster::default(),
            place: place.clone(),
            remote: Some(remote.address),
            spawned: Instant::now(),
        }
    }

    pub fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// Appends lines to the configuration of every node.
    pub fn add_settings(&self, lines: &str) -> Result<()> {
        self.members.iter().try_for_each(|member| {
            member.configure(&(std::fs::read_to_string(member.config_file())? + lines))
        })
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.running.nodes.iter().try_for_each(|node| node.signal(signal))
    }

    /// Starts every node without waiting for it to be ready.
    pub fn start(&mut self) -> Result<()> {
        self.start_in(&[])
    }

    /// Like `start`, with additional environment variables.
    pub fn start_in(&mut self, environment: &[(&str, &Path)]) -> Result<()> {
        self.spawned = Instant::now();
        (0..self.members.len()).try_for_each(|at| self.start_member(at, environment))
    }

    /// Restarts a node that has exited.
    pub fn start_one(&mut self, id: u16) -> Result<()> {
        self.start_member(usize::from(id) - 1, &[])
    }

    /// Takes a node down without waiting for its shutdown.
    pub fn take_down(&mut self, id: u16, departure: Departure) -> Result<()> {
        let node = &mut self.running.nodes[usize::from(id) - 1];
        match departure {
            Departure::Kill => node.kill(),
            Departure::Stop => node.signal(Signal::TERM),
            Departure::Pause => node.signal(Signal::STOP),
        }
    }

    /// Undoes `take_down` and returns the time of the restart. First waits for a stopping node to
    /// exit.
    pub fn bring_back(&mut self, id: u16, departure: Departure) -> Result<Instant> {
        let at = usize::from(id) - 1;
        if departure == Departure::Stop {
            let node = &mut self.running.nodes[at];
            node.wait_stopped(STOP_LIMIT).or_else(|_| node.kill())?;
        }
        let back = Instant::now();
        match departure {
            Departure::Kill | Departure::Stop => self.start_one(id)?,
            Departure::Pause => self.running.nodes[at].signal(Signal::CONT)?,
        }
        Ok(back)
    }

    fn start_member(&mut self, at: usize, environment: &[(&str, &Path)]) -> Result<()> {
        let node = &mut self.running.nodes[at];
        node.command = command(self.system, &self.members[at], &self.place)?;
        node.command.envs(environment.iter().copied());
        node.start()
    }

    /// Waits until every node responds and all nodes are registered.
    pub fn ready(&mut self) -> Result<Admin> {
        if let Some(address) = self.remote {
            return Admin::connect(address);
        }
        let mut first = None;
        let nodes = self.running.nodes.iter_mut().zip(&self.members);
        for (node, member) in nodes.filter(|(node, _)| node.pid().is_some()) {
            // Polls every millisecond, because startup time is measured.
            let began = Instant::now();
            let admin = loop {
                let admin = Admin::connect_when_ready(member.address, Duration::from_secs(1));
                node.check_alive().with_context(|| node.log_tail())?;
                if admin.is_ok() || began.elapsed() > START_LIMIT {
                    break admin;
                }
            };
            first.get_or_insert(admin?);
        }
        let mut admin = first.context("no node was started")?;
        let start = Instant::now();
        while self.members.len() > 1 && admin.brokers()?.len() < self.members.len() {
            if start.elapsed() > JOIN_LIMIT {
                bail!("the nodes failed to form a cluster; {}", self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(admin)
    }

    pub fn pids(&self) -> Vec<u32> {
        self.running.nodes.iter().filter_map(Node::pid).collect()
    }

    /// Client address of the first running node.
    pub fn address(&self) -> SocketAddr {
        let running = self.running.nodes.iter().position(|node| node.pid().is_some());
        self.remote.unwrap_or_else(|| self.members[running.unwrap_or(0)].address)
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The partition directories of all nodes whose names begin with `prefix`, including those of
    /// deleted topics.
    pub fn partition_dirs(&self, prefix: &str) -> Vec<PathBuf> {
        let all = self.members.iter().flat_map(|member| entries(&member.data()));
        let named = all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
        named.map(|entry| entry.path()).collect()
    }

    /// The size of the files in [`Cluster::partition_dirs`], without holes.
    pub fn stored_bytes(&self, prefix: &str) -> u64 {
        let files = self.partition_dirs(prefix).into_iter().flat_map(|dir| entries(&dir));
        files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
    }

    /// Drops the segments in [`Cluster::partition_dirs`] from the page cache, and no other files.
    pub fn evict_from_caches(&self, prefix: &str) -> Result<()> {
        if self.system == System::Millrace {
            // It empties its own cache a few seconds after a burst.
            let is_idle = |pid| resident_bytes(&[pid]) < IDLE_RESIDENT_BYTES_MAX;
            testkit::poll(STOP_LIMIT, || self.pids().into_iter().all(is_idle).then_some(()))
                .context("the nodes keep their caches")?;
        }
        let files = self.partition_dirs(prefix).into_iter().flat_map(|dir| entries(&dir));
        let mut segments: Vec<_> = files.map(|file| file.path()).collect();
        segments.retain(|path| path.extension().is_some_and(|it| it == "log"));
        ensure!(!segments.is_empty(), "{prefix} has no segments");
        // Dirty pages would stay.
        rustix::fs::sync();
        for path in segments {
            fadvise(File::open(path)?, 0, None, Advice::DontNeed)?;
        }
        Ok(())
    }

    /// The last log lines of every node.
    pub fn log_tail(&self) -> String {
        self.running.log_tail()
    }

    /// Kills all nodes with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.running.kill()
    }

    /// Sends SIGTERM to all nodes and waits for them to exit.
    pub fn stop(&mut self) -> Result<()> {
        self.running.stop(STOP_LIMIT).or_else(|_| self.running.kill())
    }
}
