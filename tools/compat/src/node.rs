//! The broker under test: a fresh Millrace build or Apache Kafka on an empty directory, or an
//! external broker. With `--nodes` it is a cluster, whose nodes can be killed and restarted.

use crate::args::Broker;
use crate::jars::Jars;
use crate::process::{Line, Process};
use anyhow::{Context, Result, bail};
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(90);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER_ID: &str = "bWlsbHJhY2UtY29tcGF0MA";

/// How brokers are started in this run.
pub struct Brokers {
    pub kind: Broker,
    pub bootstrap: Option<String>,
    /// Number of nodes in a fresh cluster.
    pub nodes: usize,
    pub keep: bool,
    /// The binary under test.
    pub millrace: PathBuf,
    pub jars: Option<Jars>,
}

pub struct Node {
    pub bootstrap: String,
    /// The broker's data directory; `None` for an external broker.
    pub data: Option<PathBuf>,
    members: Vec<Member>,
    keep: bool,
}

/// One broker process and the command that restarts it.
struct Member {
    kind: Broker,
    port: u16,
    command: Command,
    process: Option<Process>,
}

impl Brokers {
    /// A broker on an empty directory.
    pub fn fresh(&self) -> Result<Node> {
        match &self.bootstrap {
            Some(bootstrap) => {
                let (bootstrap, members) = (bootstrap.clone(), Vec::new());
                Ok(Node { bootstrap, data: None, members, keep: true })
            }
            None if self.nodes > 1 => self.cluster(self.kind, &fresh_folder()?),
            None => self.start(self.kind, &fresh_folder()?),
        }
    }

    /// A broker on an empty directory, started as Apache Kafka is: from a `server.properties`.
    pub fn fresh_with_properties(&self) -> Result<Node> {
        if self.bootstrap.is_some() || self.kind == Broker::Kafka {
            return self.fresh();
        }
        let data = fresh_folder()?;
        let ports = free_ports(2)?;
        let command = self.configured(self.kind, 0, &[(ports[0], ports[1])], &data)?;
        self.launch(vec![(command, ports[0])], self.kind, &data)
    }

    /// A cluster of combined broker and controller nodes, each in its own folder.
    pub fn cluster(&self, kind: Broker, data: &Path) -> Result<Node> {
        let ports = free_ports(2 * self.nodes)?;
        let ports: Vec<(u16, u16)> = ports.chunks(2).map(|pair| (pair[0], pair[1])).collect();
        let mut commands = Vec::new();
        for (index, (port, _)) in ports.iter().enumerate() {
            let home = data.join(format!("node-{}", index + 1));
            fs::create_dir_all(&home)?;
            commands.push((self.configured(kind, index, &ports, &home)?, *port));
        }
        self.launch(commands, kind, data)
    }

    /// A broker of this kind on a directory that may hold data.
    pub fn start(&self, kind: Broker, data: &Path) -> Result<Node> {
        let ports = free_ports(2)?;
        let command = match kind {
            Broker::Millrace => {
                let mut command = self.binary()?;
                command.args(["dev", "--port", &ports[0].to_string(), "--data"]).arg(data);
                command
            }
            Broker::Kafka => self.configured(kind, 0, &[(ports[0], ports[1])], data)?,
        };
        self.launch(vec![(command, ports[0])], kind, data)
    }

    fn launch(&self, commands: Vec<(Command, u16)>, kind: Broker, data: &Path) -> Result<Node> {
        let bootstrap: Vec<String> =
            commands.iter().map(|(_, port)| format!("127.0.0.1:{port}")).collect();
        let mut members: Vec<Member> = commands
            .into_iter()
            .map(|(command, port)| Member { kind, port, command, process: None })
            .collect();
        // Start all nodes before waiting for any: one node alone may have no majority.
        members.iter_mut().try_for_each(Member::start)?;
        members.iter_mut().try_for_each(Member::wait_until_ready)?;
        if members.len() > 1 {
            self.wait_until_all_registered(&bootstrap)?;
        }
        let (bootstrap, data) = (bootstrap.join(","), Some(data.to_path_buf()));
        Ok(Node { bootstrap, data, members, keep: self.keep })
    }

    /// A node is ready once it is registered itself, but creating a replicated topic needs every
    /// node to know all the others.
    fn wait_until_all_registered(&self, bootstrap: &[String]) -> Result<()> {
        let mut wait = self.binary()?;
        let timeout = START_TIMEOUT.as_secs().to_string();
        wait.args(["cluster", "wait", "--timeout", &timeout, "-b", &bootstrap.join(",")]);
        crate::toolchain::must(&mut wait)
    }

    fn binary(&self) -> Result<Command> {
        if !self.millrace.is_file() {
            bail!("{} does not exist; cargo xtask compat builds it", self.millrace.display());
        }
        Ok(Command::new(&self.millrace))
    }

    /// The command for one combined broker and controller node, with a `server.properties`. Formats
    /// Kafka's directory if it is new.
    fn configured(
        &self,
        kind: Broker,
        index: usize,
        ports: &[(u16, u16)],
        data: &Path,
    ) -> Result<Command> {
        let properties = data.join("server.properties");
        fs::write(&properties, kafka_properties(index, ports, data))?;
        if kind == Broker::Millrace {
            let mut command = self.binary()?;
            command.args(["start", "--config"]).arg(properties);
            return Ok(command);
        }
        let jars = self.jars.as_ref().context("Apache Kafka's jars are not installed")?;
        if !data.join("data/meta.properties").exists() {
            let mut format = jars.java("kafka.tools.StorageTool");
            crate::toolchain::must(
                format.args(["format", "-t", CLUSTER_ID, "-c"]).arg(&properties),
            )?;
        }
        let mut java = jars.java_with("kafka.Kafka", &["-Xms256m", "-Xmx512m"]);
        java.arg(properties);
        Ok(java)
    }
}

/// Replicated topics get a replica on every node.
fn kafka_properties(index: usize, ports: &[(u16, u16)], data: &Path) -> String {
    let (port, controller) = ports[index];
    let voters: Vec<String> = (1..)
        .zip(ports)
        .map(|(id, (_, controller))| format!("{id}@127.0.0.1:{controller}"))
        .collect();
    let replicas = ports.len();
    let in_sync = replicas.div_ceil(2);
    format!(
        "process.roles=broker,controller\n\
         node.id={}\n\
         controller.quorum.voters={}\n\
         listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
         advertised.listeners=PLAINTEXT://127.0.0.1:{port}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         log.dirs={}\n\
         default.replication.factor={replicas}\n\
         min.insync.replicas={in_sync}\n\
         offsets.topic.replication.factor={replicas}\n\
         transaction.state.log.replication.factor={replicas}\n\
         transaction.state.log.min.isr={in_sync}\n\
         share.coordinator.state.topic.replication.factor={replicas}\n\
         share.coordinator.state.topic.min.isr={in_sync}\n\
         group.initial.rebalance.delay.ms=0\n",
        index + 1,
        voters.join(","),
        data.join("data").display()
    )
}

/// Waits for the startup message (Kafka: standard error; Millrace: standard output). The message
/// shows that the node has joined the cluster, which an open port does not.
fn wait_until_ready(process: &mut Process, kind: Broker, port: u16) -> Result<()> {
    let end = Instant::now() + START_TIMEOUT;
    let mut printed = false;
    while Instant::now() < end {
        let ready = match kind {
            Broker::Kafka => process.errors().contains("Kafka Server started"),
            Broker::Millrace => printed && TcpStream::connect(("127.0.0.1", port)).is_ok(),
        };
        if ready {
            return Ok(());
        }
        if let Some(status) = process.exited()? {
            bail!("{} exited with {status} during startup: {}", kind.name(), process.exit_reason());
        }
        // Drain the output, so that the broker never blocks on the pipe.
        if let Line::Text(line) = process.line(Duration::from_millis(20)) {
            printed |= line.contains("is ready");
        }
    }
    bail!("{} is not ready after {} s: {}", kind.name(), START_TIMEOUT.as_secs(), process.errors())
}

impl Member {
    fn start(&mut self) -> Result<()> {
        self.process = Some(Process::start(&mut self.command)?);
        Ok(())
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        match &mut self.process {
            Some(process) => wait_until_ready(process, self.kind, self.port),
            None => Ok(()),
        }
    }

    fn stop(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else {
            return Ok(());
        };
        process.terminate();
        let status = process.wait(STOP_TIMEOUT).context("the broker did not stop")?;
        // The JVM exits with 143 after SIGTERM.
        if !status.success() && status.code() != Some(143) {
            bail!("the broker exited with {status}: {}", process.exit_reason());
        }
        Ok(())
    }
}

impl Node {
    /// Shuts down cleanly with SIGTERM and keeps the directory.
    pub fn stop(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::stop)
    }

    /// Succeeds if the broker is alive or external; otherwise the error has its last output.
    pub fn check_alive(&mut self) -> Result<()> {
        for member in &mut self.members {
            if let Some(process) = &mut member.process
                && let Some(status) = process.exited()?
            {
                bail!("the broker exited with {status}: {}", process.exit_reason());
            }
        }
        Ok(())
    }

    /// `kill -9` of the node with this id, from 1.
    pub fn kill(&mut self, id: usize) -> Result<()> {
        let member = self.members.get_mut(id - 1).context("no such node")?;
        member.process.take().context("the node is not running")?.crash();
        Ok(())
    }

    /// Restarts the killed nodes and waits until they are ready.
    pub fn start_again(&mut self) -> Result<()> {
        for member in self.members.iter_mut().filter(|member| member.process.is_none()) {
            member.start()?;
            member.wait_until_ready()?;
        }
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.stop();
        match &self.data {
            Some(data) if self.keep => eprintln!("kept {}", data.display()),
            Some(data) => drop(fs::remove_dir_all(data)),
            None => {}
        }
    }
}

/// The output of `millrace topic describe` for a topic.
pub fn describe(millrace: &Path, bootstrap: &str, topic: &str) -> Result<serde_json::Value> {
    let mut command = Command::new(millrace);
    command.args(["topic", "describe", topic, "-o", "json", "--bootstrap", bootstrap]);
    let output = command.output().context("cannot start millrace")?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    serde_json::from_slice(&output.stdout).context("`topic describe` printed invalid JSON")
}

/// The id of the node that leads the first partition of a topic.
pub fn leader_of(millrace: &Path, bootstrap: &str, topic: &str) -> Result<usize> {
    let described = describe(millrace, bootstrap, topic)?;
    let leader = described["partitions"][0]["leader"].as_u64().context("no leader")?;
    Ok(usize::try_from(leader)?)
}

pub fn fresh_folder() -> Result<PathBuf> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let folder =
        std::env::temp_dir().join(format!("millrace-compat-{}-{number}", std::process::id()));
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder)
}

/// Distinct ports that were free a moment ago. They are outside the ephemeral range
/// (`net.ipv4.ip_local_port_range`), where a client could take one while its node is offline.
fn free_ports(count: usize) -> Result<Vec<u16>> {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = std::process::id() as u16;
    let next = || 20_000 + NEXT.fetch_add(1, Ordering::Relaxed).wrapping_add(first) % 12_000;
    let ports = std::iter::repeat_with(next).take(12_000);
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let free: Vec<u16> = ports.filter(is_free).take(count).collect();
    anyhow::ensure!(free.len() == count, "no port is free between 20000 and 32000");
    Ok(free)
}
