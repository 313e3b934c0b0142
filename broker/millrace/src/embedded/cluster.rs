//! The handle of an embedded cluster, which owns its nodes, ports and files.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::directory::Directory;
use super::founders::Founders;
use super::ports::NodePorts;
use super::running_node::RunningNode;
use super::{Builder, Error, settings};

const POLL_INTERVAL: Duration = Duration::from_micros(500);
/// The longest start or stop; far above the usual, because tests overload their hosts.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A running cluster. Dropping it stops the nodes at once, waits for their threads, and removes
/// their files.
///
/// Its methods block the calling thread, but need no asynchronous runtime and disturb none.
#[must_use = "the cluster stops when it is dropped"]
pub struct Cluster {
    /// In the order of the ids; `None` while a node is stopped. Dropped before the ports and files.
    nodes: Vec<Option<RunningNode>>,
    ports: Vec<NodePorts>,
    directory: Directory,
    overrides: Vec<String>,
    bootstrap_servers: String,
}

impl Cluster {
    /// Starts one node with the default configuration, as [`Builder::start`] does.
    pub fn start() -> Result<Cluster, Error> {
        Cluster::builder().start()
    }

    /// Describes a cluster with more nodes or other configs.
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(super) fn found(count: usize, overrides: Vec<String>) -> Result<Cluster, Error> {
        let ports: Result<Vec<NodePorts>, _> = (0..count).map(|_| NodePorts::reserve()).collect();
        let ports = ports.map_err(|source| Error::io("reserve a loopback port", source))?;
        let addresses = Vec::from_iter(ports.iter().map(|node| node.clients.address.to_string()));
        let founders = (count > 1).then(|| Arc::new(Founders::new(&ports)));
        let mut cluster = Cluster {
            nodes: (0..count).map(|_| None).collect(),
            ports,
            directory: Directory::create(&std::env::temp_dir())?,
            overrides,
            bootstrap_servers: addresses.join(","),
        };
        for index in 0..count {
            cluster.launch(index, founders.clone())?;
        }
        wait_until_serving(&Vec::from_iter(cluster.nodes.iter().flatten()))?;
        Ok(cluster)
    }

    /// The value for a client's `bootstrap.servers`: the `host:port` of each node in the order of
    /// their ids, separated by commas. It never changes.
    pub fn bootstrap_servers(&self) -> &str {
        &self.bootstrap_servers
    }

    /// Shuts a node down as SIGTERM would, and blocks until its threads have ended. It keeps its
    /// data and its port. Does nothing if the node is stopped.
    ///
    /// # Errors
    /// There is no such node, or it has failed, or its shutdown timed out. In the last two cases it
    /// is stopped all the same.
    pub fn stop_node(&mut self, id: i32) -> Result<(), Error> {
        let index = self.index_of(id)?;
        let Some(node) = self.nodes[index].take() else { return Ok(()) };
        node.request_stop();
        wait(|| Ok((!node.has_ended()).then_some(id)))?;
        node.check()
    }

    /// Starts a node that was stopped or has failed, on its data. A running node is left alone.
    ///
    /// Blocks until the running nodes serve and report each other. Without a majority of the nodes
    /// none can, so this then returns at once, and the call that restores the majority waits.
    ///
    /// # Errors
    /// There is no such node, or a node fails or times out meanwhile.
    pub fn start_node(&mut self, id: i32) -> Result<(), Error> {
        let index = self.index_of(id)?;
        drop(self.nodes[index].take_if(|node| node.check().is_err()));
        if self.nodes[index].is_none() {
            self.launch(index, None)?;
        }
        let is_awaited = |node: &&RunningNode| node.id() == id || node.check().is_ok();
        let running = Vec::from_iter(self.nodes.iter().flatten().filter(is_awaited));
        match running.len() > self.nodes.len() / 2 {
            true => wait_until_serving(&running),
            false => Ok(()),
        }
    }

    /// Returns [`Error::NodeFailed`] if a node has stopped by itself, which its clients see only as
    /// a lost connection. The error remains until that node is stopped or started again.
    pub fn check(&self) -> Result<(), Error> {
        self.nodes.iter().flatten().try_for_each(RunningNode::check)
    }

    fn index_of(&self, id: i32) -> Result<usize, Error> {
        let count = self.nodes.len();
        let number = usize::try_from(id).ok().filter(|number| (1..=count).contains(number));
        number.map(|number| number - 1).ok_or(Error::UnknownNode { node: id, count })
    }

    fn launch(&mut self, index: usize, founders: Option<Arc<Founders>>) -> Result<(), Error> {
        let data_dir = self.directory.of_node(index as i32 + 1);
        let properties = settings::properties(index, &self.ports, &data_dir);
        let node = RunningNode::start(&properties, &self.overrides, self.nodes.len(), founders)?;
        self.nodes[index] = Some(node);
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // All at once, so that no node reacts to the loss of another.
        self.nodes.iter().flatten().for_each(RunningNode::halt);
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let running = Vec::from_iter(self.nodes.iter().flatten().map(RunningNode::id));
        f.debug_struct("Cluster")
            .field("bootstrap_servers", &self.bootstrap_servers)
            .field("running", &running)
            .finish_non_exhaustive()
    }
}

fn wait_until_serving(nodes: &[&RunningNode]) -> Result<(), Error> {
    wait(|| {
        nodes.iter().try_for_each(|node| node.check())?;
        let lagging = nodes.iter().find(|node| !nodes.iter().all(|other| node.reports(other)));
        Ok(lagging.map(|node| node.id()))
    })
}

/// Polls until `pending` names no node.
fn wait(pending: impl Fn() -> Result<Option<i32>, Error>) -> Result<(), Error> {
    let began = Instant::now();
    while let Some(node) = pending()? {
        if began.elapsed() > TIMEOUT {
            return Err(Error::Timeout { node, timeout: TIMEOUT });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
