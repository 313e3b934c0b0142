//! Three nodes of one cluster as child processes on this host.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use client::{Client, Connection, NewTopic};
use tempfile::TempDir;

use super::address::own_host;
use super::eventually;

pub const NODES: usize = 3;

/// Three nodes; `None` where one is dead.
pub struct Cluster {
    pub dir: TempDir,
    /// One loopback address per node.
    pub hosts: Vec<Ipv4Addr>,
    pub running: Vec<Option<Child>>,
    /// Extra config lines for each node, by index; they apply from its next start.
    pub settings: fn(usize) -> String,
}

impl Cluster {
    pub fn start() -> Cluster {
        Cluster::start_with(|_| String::new())
    }

    /// Starts a cluster with extra config lines for each node, by index.
    pub fn start_with(settings: fn(usize) -> String) -> Cluster {
        let cluster = Cluster::start_first(NODES, settings);
        cluster.wait_all_registered();
        cluster
    }

    /// Starts only the first `count` nodes.
    pub fn start_first(count: usize, settings: fn(usize) -> String) -> Cluster {
        let dir = TempDir::new().expect("a directory");
        let hosts = (0..NODES).map(|_| own_host()).collect();
        let mut cluster = Cluster { dir, hosts, running: Vec::new(), settings };
        let spawned: Vec<Child> = (0..count).map(|i| cluster.spawn(i, &cluster.home(i))).collect();
        cluster.running = spawned.into_iter().map(|child| Some(wait_ready(child))).collect();
        cluster.running.resize_with(NODES, || None);
        cluster
    }

    /// Waits until all nodes know each other. A node is ready once it is registered itself, but a
    /// topic with three replicas needs all registrations.
    fn wait_all_registered(&self) {
        let mut wait = Command::new(env!("CARGO_BIN_EXE_millrace"));
        let ended = wait.args(["cluster", "wait", "-b", &self.bootstrap()]).output();
        let ended = ended.expect("the binary runs");
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    }

    pub fn home(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("node-{index}"))
    }

    fn properties(&self, index: usize, data: &Path) -> String {
        let voters: Vec<String> =
            (1..).zip(&self.hosts).map(|(id, host)| format!("{id}@{host}:9093")).collect();
        let host = self.hosts[index];
        format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={voters}\n\
             listeners=PLAINTEXT://{host}:9092,CONTROLLER://{host}:9093\n\
             controller.listener.names=CONTROLLER\nlog.dirs={data}\nmillrace.shards=2\n\
             broker.session.timeout.ms=2000\nmillrace.wal.file.bytes=4194304\n\
             offsets.topic.replication.factor=3\noffsets.topic.num.partitions=3\n\
             millrace.checkpoint.interval.ms=200\nmillrace.log.level=warn\n\
             millrace.metrics.listen={host}:9644\n{more}",
            more = (self.settings)(index),
            id = index + 1,
            voters = voters.join(","),
            data = data.display(),
        )
    }

    pub fn spawn(&self, index: usize, home: &Path) -> Child {
        std::fs::create_dir_all(home).expect("a directory");
        let file = home.join("server.properties");
        std::fs::write(&file, self.properties(index, &home.join("data"))).expect("a file");
        let mut command = Command::new(env!("CARGO_BIN_EXE_millrace"));
        command.arg("start").arg("--config").arg(&file);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("the binary runs")
    }

    pub fn restart(&mut self, index: usize) {
        let child = self.spawn(index, &self.home(index));
        self.running[index] = Some(wait_ready(child));
    }

    /// Suspends a node until [`Cluster::resume`], and waits for all its threads to stop. They stop
    /// once one of them has received the signal, which may take a while on a busy machine.
    pub fn pause(&self, index: usize) {
        self.signal(index, "-STOP");
        let threads = format!(
            "/proc/{}/task",
            self.running[index].as_ref().expect("the node is running").id()
        );
        let is_stopped = |thread: std::io::Result<std::fs::DirEntry>| {
            let stat =
                thread.and_then(|thread| std::fs::read_to_string(thread.path().join("stat")));
            // The state follows the name, which is in parentheses.
            stat.is_ok_and(|stat| {
                stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'))
            })
        };
        eventually("all threads have stopped", || {
            let mut threads = std::fs::read_dir(&threads).expect("the node is running");
            threads.all(is_stopped).then_some(())
        });
    }

    pub fn resume(&self, index: usize) {
        self.signal(index, "-CONT");
    }

    fn signal(&self, index: usize, signal: &str) {
        let pid = self.running[index].as_ref().expect("the node is running").id().to_string();
        let sent = Command::new("kill").args([signal, &pid]).status().expect("kill runs");
        assert!(sent.success());
    }

    /// A connection to one node.
    pub fn connect(&self, index: usize) -> Connection {
        Connection::open(&self.address(index)).expect("the node accepts")
    }

    /// Status code and body of an HTTP GET on one node.
    pub fn http(&self, index: usize, path: &str) -> (u16, String) {
        let mut stream = TcpStream::connect((self.hosts[index], 9644)).expect("the node accepts");
        let request = format!("GET {path} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("the request is sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a header and a body");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        (status.expect("a status code"), body.to_owned())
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
        child.kill().expect("the node is running");
        child.wait().expect("it exits");
    }

    /// Sends SIGTERM and waits for a clean exit.
    pub fn stop(&mut self, index: usize) {
        let mut child = self.running[index].take().expect("the node is running");
        let pid = child.id().to_string();
        let sent = Command::new("kill").args(["-TERM", &pid]).status().expect("kill runs");
        assert!(sent.success());
        assert!(child.wait().expect("it exits").success());
    }

    pub fn bootstrap(&self) -> String {
        let alive = (0..NODES).filter(|index| self.running[*index].is_some());
        let alive: Vec<String> = alive.map(|index| self.address(index)).collect();
        alive.join(",")
    }

    fn address(&self, index: usize) -> String {
        format!("{}:9092", self.hosts[index])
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
    fn drop(&mut self) {
        for child in self.running.iter_mut().flatten() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

pub fn wait_ready(mut child: Child) -> Child {
    let out = child.stdout.take().expect("its output is piped");
    let mut line = String::new();
    BufReader::new(out).read_line(&mut line).expect("a ready line");
    assert!(line.contains("is ready"), "not ready: {line:?}");
    child
}
