//! The nodes under test, each of which may run a different build.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use testkit::{Cluster, Member, Node, http};

use crate::requests::{Requests, TIMEOUT};

/// Only keys of the first release, so that every build starts with them. Nothing expires, so a
/// fixture reads the same however old it is; the retention check also expires producers.
const SETTINGS: &str = "millrace.shards=2\nmillrace.shards.pin=false\n\
    millrace.wal.file.bytes=1048576\noffsets.topic.num.partitions=3\n\
    auto.create.topics.enable=false\nlog.cleaner.backoff.ms=100\n\
    log.retention.check.interval.ms=86400000\noffsets.retention.minutes=2147483647\n";

/// The `log.dirs` in a node's folder.
pub const DRIVES: [&str; 2] = ["data", "data-2"];

pub struct Deployment {
    /// How many of [`DRIVES`] each node has.
    drives: usize,
    members: Vec<Member>,
    pub cluster: Cluster,
    /// Lines for later starts, with keys that the nodes are known to support.
    pub settings: String,
}

impl Deployment {
    /// One node per host, in `dir/node-ID`. None is started.
    pub fn new(binary: &Path, dir: &Path, hosts: &[Ipv4Addr]) -> Deployment {
        let member = |(id, host): (u16, &Ipv4Addr)| {
            Member::on_host(id, *host, dir.join(format!("node-{id}")))
        };
        let members: Vec<Member> = (1..).zip(hosts).map(member).collect();
        let node = |member: &Member| Node::new(member.command(binary), member.dir.join("log"));
        let cluster = Cluster { nodes: members.iter().map(node).collect() };
        Deployment { drives: 1, members, cluster, settings: String::new() }
    }

    pub fn with_drives(self, drives: usize) -> Deployment {
        Deployment { drives, ..self }
    }

    fn dirs_of(&self, member: &Member) -> Vec<PathBuf> {
        DRIVES[..self.drives].iter().map(|name| member.dir.join(name)).collect()
    }

    /// The `log.dirs` of all nodes.
    pub fn data_dirs(&self) -> impl Iterator<Item = PathBuf> {
        self.members.iter().flat_map(|member| self.dirs_of(member))
    }

    /// The bytes that each node has written as extents since its start.
    pub fn extent_bytes(&self) -> Result<Vec<u64>> {
        let metrics = self.members.iter().map(|it| http::get(it.http(), "/metrics", TIMEOUT));
        metrics.map(|response| Ok(http::extent_bytes(&response?.1))).collect()
    }

    pub fn requests(&self) -> Requests {
        Requests::new(self.members.iter().map(|member| member.address.to_string()).collect())
    }

    /// Writes the configuration files, which each node reads at its next start.
    pub fn configure(&self, checkpoint_interval: Duration) -> Result<()> {
        for member in &self.members {
            let dirs = self.dirs_of(member).into_iter().map(|dir| dir.display().to_string());
            member.configure(&format!(
                "{}{SETTINGS}offsets.topic.replication.factor={}\nmillrace.metrics.listen={}\n\
                 millrace.checkpoint.interval.ms={}\nlog.dirs={}\n{}",
                member.properties(&testkit::voters(&self.members)),
                self.members.len(),
                member.http(),
                checkpoint_interval.as_millis(),
                Vec::from_iter(dirs).join(","),
                self.settings,
            ))?;
        }
        Ok(())
    }

    /// Starts all nodes and waits until they have caught up.
    pub fn start(&mut self, checkpoint_interval: Duration) -> Result<()> {
        self.configure(checkpoint_interval)?;
        self.cluster.nodes.iter_mut().try_for_each(Node::start)?;
        (0..self.members.len()).try_for_each(|index| self.wait_ready(index))?;
        self.requests().wait_until_registered()
    }

    /// The steps of `docs/operate/upgrades.md` for one node, which also roll it back.
    pub fn upgrade(&mut self, index: usize, binary: &Path) -> Result<()> {
        let node = &mut self.cluster.nodes[index];
        node.stop(TIMEOUT)?;
        node.command = self.members[index].command(binary);
        node.start()?;
        self.wait_ready(index)
    }

    fn wait_ready(&mut self, index: usize) -> Result<()> {
        let Member { id, .. } = self.members[index];
        let http = self.members[index].http();
        let ready = self.cluster.nodes[index].wait_until(TIMEOUT, |_| http::is_ready(http));
        ready.with_context(|| format!("node {id}"))
    }

    /// Runs `steps`. Fails with the end of the nodes' logs if they fail or a node has crashed.
    pub fn run<T>(mut self, steps: impl FnOnce(&mut Deployment) -> Result<T>) -> Result<T> {
        let outcome = steps(&mut self).and_then(|value| {
            self.cluster.check_alive()?;
            match self.cluster.nodes.iter().flat_map(Node::panics).next() {
                Some(panic) => bail!("a node {panic}"),
                None => Ok(value),
            }
        });
        outcome.or_else(|error| bail!("{error:#}\n{}", self.cluster.log_tail()))
    }
}
