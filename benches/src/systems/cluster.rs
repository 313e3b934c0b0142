//! The nodes that are measured together. Every scenario starts its nodes here.
//!
//! All nodes share the broker CPUs. They listen on every second port, starting at the first; the
//! port after each is its peer port. Dropping a cluster kills it and removes its data.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;
use testkit::{Member, Node, Signal};
use tls::rustls::ClientConfig;

use super::place::Place;
use super::programs::output_of;
use super::system::System;
use super::{kafka, millrace};
use crate::host::Snapshot;
use crate::wire::Admin;

const START_LIMIT: Duration = Duration::from_secs(180);
/// When a Kafka cluster shuts down, the last brokers wait minutes for a controller that has already
/// stopped. They are killed after this time.
const STOP_LIMIT: Duration = Duration::from_secs(60);

/// How a node is taken down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Departure {
    /// kill -9
    Kill,
    /// SIGTERM: the node may transfer leadership first
    Stop,
    /// SIGSTOP: an unresponsive host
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
    pub place: Place,
    /// When the nodes were first started.
    pub spawned: Instant,
    /// For clients of the TLS listeners, if there are any.
    pub tls: Option<Arc<ClientConfig>>,
    members: Vec<Member>,
    /// A scenario may take a node down while its loads use the others.
    running: Mutex<testkit::Cluster>,
    /// Declared after the nodes, which must exit first.
    dir: TempDir,
}

impl Cluster {
    /// Starts new nodes, and waits until they are ready.
    pub fn plain(place: &Place) -> Result<Cluster> {
        Cluster::configured(place, |_| Ok(()))
    }

    /// Like [`Cluster::plain`], and calls `configure` before the start.
    pub fn configured(
        place: &Place,
        configure: impl FnOnce(&mut Cluster) -> Result<()>,
    ) -> Result<Cluster> {
        let dir = tempfile::Builder::new().prefix("nodes-").tempdir_in(&place.dir)?;
        let at = |port: u16| SocketAddr::new(place.address.ip(), port);
        let member = |id: u16| {
            let port = place.address.port() + 2 * (id - 1);
            let dir = dir.path().join(format!("node-{id}"));
            Member { id, dir, address: at(port), peer: at(port + 1) }
        };
        let members: Vec<Member> =
            (1..=place.remote.map_or(place.nodes, |_| 0)).map(member).collect();
        let mut nodes = Vec::new();
        for member in &members {
            let is_used = TcpListener::bind(member.address).is_err();
            ensure!(!is_used, "{} is in use; choose another --port", member.address);
            let command = match place.system {
                System::Kafka => kafka::format(member, &members, place)?,
                System::Millrace => millrace::format(member, &members, place)?,
            };
            nodes.push(Node::new(command, member.dir.join("node.log")));
        }
        let (place, running) = (place.clone(), Mutex::new(testkit::Cluster { nodes }));
        let mut cluster =
            Cluster { place, spawned: Instant::now(), tls: None, members, running, dir };
        configure(&mut cluster)?;
        cluster.spawned = cluster.start()?;
        Ok(cluster)
    }

    fn running(&self) -> MutexGuard<'_, testkit::Cluster> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the configuration of every node, from its next start on.
    pub fn edit_settings(&self, edit: impl Fn(&Member, String) -> String) -> Result<()> {
        let read = |member: &Member| std::fs::read_to_string(member.config_file());
        self.members.iter().try_for_each(|member| member.configure(&edit(member, read(member)?)))
    }

    /// Adds settings on which a scenario depends.
    pub fn add_settings(&self, lines: &str) -> Result<()> {
        self.edit_settings(|_, text| format!("{text}\n{lines}\n"))
    }

    /// Adds settings that `MILLRACE_SET` and `--set` override.
    pub fn add_defaults(&self, lines: &str) -> Result<()> {
        self.edit_settings(|_, text| format!("{lines}\n{text}"))
    }

    pub fn set_variable(&self, name: &str, value: &Path) {
        self.running().nodes.iter_mut().for_each(|node| _ = node.command.env(name, value));
    }

    /// Starts every node, and waits until all are ready. Returns the time of the start.
    pub fn start(&self) -> Result<Instant> {
        let spawned = Instant::now();
        self.running().nodes.iter_mut().try_for_each(Node::start)?;
        self.ready().map(|_| spawned)
    }

    /// Like [`Cluster::start`], after a clean stop.
    pub fn restart(&self) -> Result<Instant> {
        self.stop().and_then(|()| self.start())
    }

    /// Takes a node down without waiting for its shutdown.
    pub fn take_down(&self, id: u16, departure: Departure) -> Result<()> {
        let node = &mut self.running().nodes[usize::from(id) - 1];
        match departure {
            Departure::Kill => node.kill(),
            Departure::Stop => node.signal(Signal::TERM),
            Departure::Pause => node.signal(Signal::STOP),
        }
    }

    /// Undoes `take_down` and returns the time of the restart. First waits for a stopping node to
    /// exit.
    pub fn bring_back(&self, id: u16, departure: Departure) -> Result<Instant> {
        let node = &mut self.running().nodes[usize::from(id) - 1];
        if departure == Departure::Stop {
            node.wait_stopped(STOP_LIMIT).or_else(|_| node.kill())?;
        }
        let back = Instant::now();
        match departure {
            Departure::Kill | Departure::Stop => node.start()?,
            Departure::Pause => node.signal(Signal::CONT)?,
        }
        Ok(back)
    }

    /// Waits until every node responds and all nodes are registered.
    pub fn ready(&self) -> Result<Admin> {
        let began = Instant::now();
        for (node, member) in self.running().nodes.iter_mut().zip(&self.members) {
            // Polls every millisecond, because startup time is measured.
            while let Err(error) = Admin::connect_when_ready(member.address, Duration::from_secs(1))
            {
                node.check_alive()?;
                ensure!(began.elapsed() < START_LIMIT, error);
            }
        }
        let mut admin = Admin::connect(self.address())?;
        while self.members.len() > 1 && admin.brokers()?.len() < self.members.len() {
            ensure!(began.elapsed() < START_LIMIT, "the nodes failed to form a cluster");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(admin)
    }

    pub fn is_remote(&self) -> bool {
        self.place.remote.is_some()
    }

    pub fn pids(&self) -> Vec<u32> {
        self.running().nodes.iter().filter_map(Node::pid).collect()
    }

    /// The counters of the running nodes.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::take(&self.pids(), self.dir())
    }

    /// Client address of the first running node.
    pub fn address(&self) -> SocketAddr {
        let running = self.running().nodes.iter().position(|node| node.pid().is_some());
        self.place
            .remote
            .map_or_else(|| self.members[running.unwrap_or(0)].address, |it| it.address)
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// A directory that is removed with the nodes.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Runs `millrace` with these arguments on this cluster.
    pub fn command<'w>(&self, words: impl IntoIterator<Item = &'w str>) -> Result<()> {
        let mut command = Command::new(&self.place.millrace.binary);
        output_of(command.args(words).args(["-b", &self.address().to_string()])).map(drop)
    }

    /// Whether idle shards poll, so that their CPU time says nothing about their load.
    pub fn polls(&self) -> bool {
        let text =
            self.members.first().and_then(|it| std::fs::read_to_string(it.config_file()).ok());
        let value = |key| text.as_ref()?.lines().rev().find_map(|line| line.strip_prefix(key));
        let is_tuned = value("millrace.tuning=") == Some("latency");
        value("millrace.shards.spin.us=").map_or(is_tuned, |it| it != "0")
    }

    /// The I/O back end that a local Millrace node has logged.
    pub fn backend(&self) -> Option<&'static str> {
        let log = std::fs::read_to_string(self.running().nodes.first()?.log_file()).ok()?;
        ["io_uring", "epoll"].into_iter().find(|it| log.contains(&format!("I/O backend: {it}")))
    }

    /// Kills all nodes with SIGKILL.
    pub fn kill(&self) -> Result<()> {
        self.running().kill()
    }

    /// Sends SIGTERM to all nodes and waits for them to exit.
    pub fn stop(&self) -> Result<()> {
        let mut running = self.running();
        match running.stop(STOP_LIMIT) {
            Err(_) if self.place.system == System::Kafka => running.kill(),
            stopped => stopped,
        }
    }
}

impl Drop for Cluster {
    /// Keeps the end of the logs, which explains a failure.
    fn drop(&mut self) {
        let _ = std::fs::write(self.place.log_tail_file(), self.running().log_tail());
        let _ = self.kill();
        // The kernel closes a ring's listening sockets some time after its process has exited.
        let is_free = |member: &Member| TcpListener::bind(member.address).is_ok();
        testkit::poll(STOP_LIMIT, || self.members.iter().all(is_free).then_some(()));
    }
}
