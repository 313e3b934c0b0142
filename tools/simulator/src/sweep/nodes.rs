//! The nodes of one run of the sweep, each in a world of its own.

use crate::wire::Connection;
use millrace::node::NodeContext;
use runtime::sim::{DiskFaults, NodeHandle, World};
use runtime::time::{Instant, sleep};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Virtual time for anything that has no bound of its own.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(60);
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
const SHARDS: usize = 2;

/// Where the records are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Node 0 has the corrupt file, node 1 is intact, and node 2 lags.
    Cluster,
    /// One node, after a crash.
    Single,
    /// One node with two drives, after a clean stop.
    TwoDrives,
}

pub struct Nodes {
    pub shape: Shape,
    pub handles: Vec<NodeHandle>,
    contexts: RefCell<Vec<Option<Arc<NodeContext>>>>,
}

/// Runs `scenario` on new machines, on which nothing runs yet.
pub fn on_machines<T: 'static>(
    shape: Shape,
    scenario: impl AsyncFnOnce(Nodes) -> T + 'static,
) -> T {
    let world = World::with_seed(1);
    let names: &[&str] = if shape == Shape::Cluster { &["a", "b", "c"] } else { &["a"] };
    let handles = names.iter().map(|name| world.add_node(name, DiskFaults::default())).collect();
    let contexts = RefCell::new(vec![None; names.len()]);
    world.run(async move { scenario(Nodes { shape, handles, contexts }).await })
}

impl Nodes {
    pub fn start(&self, index: usize) {
        let own = self.handles[index].ip();
        let placement = match self.shape {
            Shape::Single => format!("log.dirs=/data\nlisteners=PLAINTEXT://{own}:9092"),
            Shape::TwoDrives => {
                format!("log.dirs=/data/a,/data/b\nlisteners=PLAINTEXT://{own}:9092")
            }
            Shape::Cluster => {
                let [a, b, c] = [0, 1, 2].map(|at| self.handles[at].ip());
                format!(
                    "log.dirs=/data\nlisteners=PLAINTEXT://{own}:9092,C://{own}:9093\n\
                     controller.listener.names=C\n\
                     controller.quorum.voters=0@{a}:9093,1@{b}:9093,2@{c}:9093"
                )
            }
        };
        let text = format!(
            "node.id={index}\n{placement}\nmillrace.shards={SHARDS}\n\
             millrace.wal.file.bytes=1048576\nmillrace.extent.min.bytes=4096\n\
             transaction.state.log.num.partitions=1\nmillrace.disk.reserve.bytes=1048576"
        );
        let context =
            crate::incarnation::start_with(&self.handles[index], &text, SHARDS, None, |_| ());
        self.contexts.borrow_mut()[index] = Some(context);
    }

    pub fn context(&self, index: usize) -> Arc<NodeContext> {
        self.contexts.borrow()[index].clone().expect("it was started")
    }

    /// Waits until the node serves, or has exited.
    pub async fn wait_for_start(&self, index: usize) -> Result<(), String> {
        let began = Instant::now();
        while self.handles[index].is_running() && !self.context(index).is_ready() {
            if began.elapsed() > STEP_TIMEOUT {
                return Err(format!("node {index} neither serves nor exits"));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// A connection to each node that serves.
    pub async fn connect(&self) -> Vec<Connection> {
        let mut connections = Vec::new();
        for (index, node) in self.handles.iter().enumerate() {
            if node.is_running() && self.context(index).is_ready() {
                connections.extend(Connection::open(SocketAddr::new(node.ip(), 9092)).await);
            }
        }
        connections
    }

    /// Tries `attempt` on each node in turn until it has a result, or `limit` has passed.
    pub async fn on_any<T>(
        &self,
        limit: Duration,
        attempt: impl AsyncFn(&mut Connection) -> Option<T>,
    ) -> Option<T> {
        let began = Instant::now();
        while began.elapsed() < limit {
            for mut connection in self.connect().await {
                if let Some(result) = attempt(&mut connection).await {
                    return Some(result);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }
}
