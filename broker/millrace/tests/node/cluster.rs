//! Three nodes of one cluster as child processes on this host.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use client::{Client, Connection, NewTopic};
use tempfile::TempDir;
use testkit::{Member, Process, Signal};

use super::address::own_host;
use super::eventually;
use super::process::{TIMEOUT, binary, spawn};

pub const NODES: usize = 3;

/// Three nodes; `None` where one is dead.
pub struct Cluster {
    pub dir: TempDir,
    /// One loopback address per node.
    pub hosts: Vec<Ipv4Addr>,
    pub running: Vec<Option<Process>>,
    /// Extra config lines for each node, by index; they apply from its next start. `{host}` and
    /// `{home}` stand for its address and its directory.
    pub settings: fn(usize) -> String,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::start_with(|_| String::new())
    }

    /// Starts a cluster with extra config lines for each node, by index.
    pub fn start_with(settings: fn(usize) -> String) -> Cluster {
        let cluster = Cluster::start_first(NODES, settings);
        testkit::wait_until_registered(binary(), &cluster.bootstrap(), 2 * TIMEOUT)
            .expect("the nodes know each other");
        cluster
    }

    /// Starts only the first `count` nodes.
    pub fn start_first(count: usize, settings: fn(usize) -> String) -> Cluster {
        let dir = TempDir::new().expect("a directory");
        let hosts = (0..NODES).map(|_| own_host()).collect();
        let mut cluster = Cluster { dir, hosts, running: Vec::new(), settings };
        let spawned: Vec<_> = (0..count).map(|i| cluster.spawn(i, &cluster.home(i))).collect();
        cluster.running = spawned.into_iter().map(|child| Some(wait_ready(child))).collect();
        cluster.running.resize_with(NODES, || None);
        cluster
    }

    pub fn home(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("node-{index}"))
    }

    fn member(&self, index: usize) -> Member {
        Member::on_host(index as u16 + 1, self.hosts[index], self.home(index))
    }

    /// Starts a node in `home` with piped output, and does not wait until it is ready.
    pub fn spawn(&self, index: usize, home: &Path) -> Process {
        let all: Vec<Member> = (0..NODES).map(|index| self.member(index)).collect();
        let member = Member { dir: home.to_owned(), ..self.member(index) };
        let properties = format!(
            "{}millrace.shards=2\n\
             broker.session.timeout.ms=2000\nmillrace.wal.file.bytes=4194304\n\
             offsets.topic.replication.factor=3\noffsets.topic.num.partitions=3\n\
             millrace.checkpoint.interval.ms=200\nmillrace.log.level=warn\n\
             millrace.metrics.listen={}\n{}",
            member.properties(&testkit::voters(&all)),
            member.http(),
            (self.settings)(index)
                .replace("{host}", &self.hosts[index].to_string())
                .replace("{home}", &home.display().to_string()),
        );
        member.configure(&properties).expect("a file");
        spawn(member.command(binary()).stdout(Stdio::piped()).stderr(Stdio::piped()))
    }

    pub fn restart(&mut self, index: usize) {
        let child = self.spawn(index, &self.home(index));
        self.running[index] = Some(wait_ready(child));
    }

    /// Suspends a node until [`Cluster::resume`], and waits for all its threads to stop.
    pub fn pause(&self, index: usize) {
        self.process(index).pause().expect("the node is paused");
    }

    pub fn resume(&self, index: usize) {
        self.process(index).signal(Signal::CONT).expect("the signal is sent");
    }

    fn process(&self, index: usize) -> &Process {
        self.running[index].as_ref().expect("the node is running")
    }

    /// A connection to one node.
    pub fn connect(&self, index: usize) -> Connection {
        Connection::open(&self.address(index)).expect("the node accepts")
    }

    /// Status code and body of an HTTP GET on one node.
    pub fn http(&self, index: usize, path: &str) -> (u16, String) {
        testkit::http::get(self.member(index).http(), path, TIMEOUT).expect("a response")
    }

    /// A counter or gauge of one node, named without the `millrace_` prefix.
    pub fn metric(&self, index: usize, name: &str) -> u64 {
        let (_, all) = self.http(index, "/metrics");
        let prefix = format!("millrace_{name} ");
        let value = all.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
        value.unwrap_or_else(|| panic!("no metric {name}"))
    }

    /// `kill -9`.
    pub fn kill(&mut self, index: usize) {
        let mut child = self.running[index].take().expect("the node is running");
        child.crash().expect("it exits");
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self, index: usize) {
        let mut child = self.running[index].take().expect("the node is running");
        child.signal(Signal::TERM).expect("the signal is sent");
        assert!(child.wait_within(2 * TIMEOUT).expect("it exits").success());
    }

    pub fn bootstrap(&self) -> String {
        let alive = (0..NODES).filter(|index| self.running[*index].is_some());
        let alive: Vec<String> = alive.map(|index| self.address(index)).collect();
        alive.join(",")
    }

    pub fn address(&self, index: usize) -> String {
        self.member(index).address.to_string()
    }

    pub fn client(&self) -> Client {
        Client::connect(&self.bootstrap()).expect("a node accepts")
    }

    pub fn create(&self, topic: &str, partitions: i32) {
        self.create_with(topic, partitions, 3);
    }

    pub fn create_with(&self, topic: &str, partitions: i32, replicas: i16) {
        self.create_configured(topic, partitions, replicas, &[]);
    }

    pub fn create_configured(
        &self,
        topic: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) {
        let new = NewTopic {
            name: topic.into(),
            partitions: Some(partitions),
            replication: Some(replicas),
            configs: configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        };
        self.client().create_topic(&new).expect("the topic is created");
    }

    /// Waits until a running node leads the partition and returns its index.
    pub fn leader(&self, topic: &str, partition: usize) -> usize {
        eventually("a leader", || {
            let described = self.client().describe_topic(topic).ok()?;
            let leader = usize::try_from(described.partitions[partition].leader - 1).ok()?;
            self.running[leader].is_some().then_some(leader)
        })
    }

    /// Waits until the node leads a partition of the topic again, which shows that it has caught
    /// up.
    pub fn wait_caught_up(&self, node: usize, topic: &str) {
        eventually("the node leads a partition again", || {
            let described = self.client().describe_topic(topic).ok()?;
            let led = described.partitions.iter().filter(|p| p.leader == node as i32 + 1).count();
            (led > 0).then_some(())
        });
    }

    pub fn wait_in_sync(&self, topic: &str) {
        eventually("all replicas in sync", || {
            let described = self.client().describe_topic(topic).ok()?;
            described.partitions.iter().all(|p| p.in_sync.len() == NODES).then_some(())
        });
    }
}

impl Drop for Cluster {
    /// Kills the nodes before their directory is removed.
    fn drop(&mut self) {
        self.running.clear();
    }
}

pub fn wait_ready(mut child: Process) -> Process {
    child.ready_line().expect("a ready line");
    child
}
