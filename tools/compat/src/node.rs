//! The broker under test: a fresh Millrace build or Apache Kafka on an empty directory, or an
//! external broker. With `--nodes` it is a cluster, whose nodes can be killed and restarted.

use crate::args::Broker;
use crate::jars::Jars;
use anyhow::{Context, Result, bail};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use testkit::address::free_port;
use testkit::{Cluster, KAFKA_READY, MILLRACE_READY, Member};

const START_TIMEOUT: Duration = Duration::from_secs(90);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER_ID: &str = "bWlsbHJhY2UtY29tcGF0MA";

/// How brokers are started in this run.
#[derive(Clone)]
pub struct Brokers {
    pub kind: Broker,
    pub bootstrap: Option<String>,
    /// Number of nodes in a fresh cluster.
    pub nodes: usize,
    /// Number of shards of a Millrace node, unless it has its default.
    pub shards: Option<u16>,
    pub keep: bool,
    /// The binary under test.
    pub millrace: PathBuf,
    pub jars: Option<Jars>,
}

pub struct Node {
    pub bootstrap: String,
    /// The broker's data directory; `None` for an external broker.
    pub data: Option<PathBuf>,
    cluster: Cluster,
    kind: Broker,
    keep: bool,
}

impl Brokers {
    /// A broker on an empty directory.
    pub fn fresh(&self) -> Result<Node> {
        match &self.bootstrap {
            Some(bootstrap) => {
                let (bootstrap, cluster) = (bootstrap.clone(), Cluster::default());
                Ok(Node { bootstrap, data: None, cluster, kind: self.kind, keep: true })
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
        self.start_configured(self.kind, &[member(1, data.clone())?], &data)
    }

    /// A cluster of combined broker and controller nodes, each in its own folder.
    pub fn cluster(&self, kind: Broker, data: &Path) -> Result<Node> {
        let ids = 1..=u16::try_from(self.nodes)?;
        let members = ids.map(|id| member(id, data.join(format!("node-{id}"))));
        self.start_configured(kind, &members.collect::<Result<Vec<_>>>()?, data)
    }

    /// A broker of this kind on a directory that may hold data.
    pub fn start(&self, kind: Broker, data: &Path) -> Result<Node> {
        match kind {
            Broker::Kafka => self.start_configured(kind, &[member(1, data.to_path_buf())?], data),
            Broker::Millrace => self.dev(data, &[]),
        }
    }

    /// `millrace dev` with more arguments.
    pub fn dev(&self, data: &Path, args: &[&str]) -> Result<Node> {
        let members = [member(1, data.to_path_buf())?];
        let mut dev = Command::new(self.binary()?);
        dev.args(["dev", "--port", &members[0].address.port().to_string(), "--data"]).arg(data);
        for setting in self.shard_settings() {
            dev.args(["--set", &setting]);
        }
        dev.args(args);
        self.launch(Broker::Millrace, &members, vec![dev], data)
    }

    /// A single node whose `server.properties` ends with the lines in `more`.
    pub fn start_with(&self, kind: Broker, member: Member, more: &str) -> Result<Node> {
        let members = [member];
        let command = self.configured(kind, &members[0], &members, more)?;
        self.launch(kind, &members, vec![command], &members[0].dir)
    }

    fn start_configured(&self, kind: Broker, members: &[Member], data: &Path) -> Result<Node> {
        let commands = members.iter().map(|member| self.configured(kind, member, members, ""));
        self.launch(kind, members, commands.collect::<Result<_>>()?, data)
    }

    fn launch(
        &self,
        kind: Broker,
        members: &[Member],
        commands: Vec<Command>,
        data: &Path,
    ) -> Result<Node> {
        // The log is next to the node's folder, which may be the data directory itself.
        let nodes = members.iter().zip(commands).map(|(member, command)| {
            testkit::Node::new(command, member.dir.with_extension("log")).in_own_group()
        });
        let addresses: Vec<String> = members.iter().map(|it| it.address.to_string()).collect();
        let mut node = Node {
            bootstrap: addresses.join(","),
            data: Some(data.to_path_buf()),
            cluster: Cluster { nodes: nodes.collect() },
            kind,
            keep: self.keep,
        };
        node.start_again()?;
        if members.len() > 1 {
            testkit::wait_until_registered(self.binary()?, &node.bootstrap, START_TIMEOUT)?;
        }
        Ok(node)
    }

    /// The shards are not pinned, because they may outnumber the cores.
    fn shard_settings(&self) -> Vec<String> {
        let Some(shards) = self.shards else { return Vec::new() };
        vec![format!("millrace.shards={shards}"), "millrace.shards.pin=false".to_owned()]
    }

    fn binary(&self) -> Result<&Path> {
        if !self.millrace.is_file() {
            bail!("{} does not exist; cargo xtask compat builds it", self.millrace.display());
        }
        Ok(&self.millrace)
    }

    /// The command for one combined broker and controller node, with a `server.properties`. Formats
    /// Kafka's directory if it is new.
    fn configured(
        &self,
        kind: Broker,
        member: &Member,
        members: &[Member],
        more: &str,
    ) -> Result<Command> {
        let common = properties(member, members);
        if kind == Broker::Millrace {
            let shards = self.shard_settings().join("\n");
            member.configure(&format!("{common}{shards}\n{more}"))?;
            return Ok(member.command(self.binary()?));
        }

        member.configure(&(common + more))?;
        let properties = member.config_file();
        let jars = self.jars.as_ref().context("Apache Kafka's jars are not installed")?;
        if !member.data().join("meta.properties").exists() {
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

/// A node on free ports of 127.0.0.1.
pub fn member(id: u16, dir: PathBuf) -> Result<Member> {
    let free = || free_port().map(|port| (Ipv4Addr::LOCALHOST, port).into());
    Ok(Member { id, dir, address: free()?, peer: free()? })
}

/// Replicated topics get a replica on every node.
fn properties(member: &Member, members: &[Member]) -> String {
    let replicas = members.len();
    let in_sync = replicas.div_ceil(2);
    format!(
        "{}{}default.replication.factor={replicas}\nmin.insync.replicas={in_sync}\n\
         group.initial.rebalance.delay.ms=0\n",
        member.kafka_properties(&testkit::voters(members)),
        testkit::internal_topics(replicas, in_sync),
    )
}

impl Node {
    /// Shuts down cleanly with SIGTERM, node by node, and keeps the directory.
    pub fn stop(&mut self) -> Result<()> {
        self.cluster.nodes.iter_mut().try_for_each(|node| node.stop(STOP_TIMEOUT))
    }

    /// Succeeds if the broker is alive or external; otherwise the error has its last output.
    pub fn check_alive(&mut self) -> Result<()> {
        self.cluster.check_alive()
    }

    /// `kill -9` of the node with this id, from 1.
    pub fn kill(&mut self, id: usize) -> Result<()> {
        let node = self.cluster.nodes.get_mut(id - 1).context("no such node")?;
        node.pid().context("the node is not running")?;
        node.kill()
    }

    /// Restarts the killed nodes and waits until they are ready.
    pub fn start_again(&mut self) -> Result<()> {
        let ready = match self.kind {
            Broker::Millrace => MILLRACE_READY,
            Broker::Kafka => KAFKA_READY,
        };
        let started = self.cluster.start(START_TIMEOUT, ready);
        started.with_context(|| format!("cannot start {}", self.kind.name()))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.stop();
        let _ = self.cluster.kill();
        match &self.data {
            Some(data) if self.keep => eprintln!("kept {}", data.display()),
            Some(data) => {
                self.cluster.nodes.iter().for_each(|node| drop(fs::remove_file(node.log_file())));
                let _ = fs::remove_dir_all(data);
            }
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
