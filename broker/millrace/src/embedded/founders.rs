//! Keeps the nodes of a new cluster in step, so that none waits for a retry or an election timeout.
//!
//! Nodes in separate processes find each other by polling, and elect their first leader after half
//! a second or more. These only wait at other points of the ordinary startup and campaign early,
//! which Raft allows at any time. Runs on each node's metadata shard.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use metadata::METADATA_GROUP;
use rpc::NodeAddress;
use runtime::time::sleep;

use super::ports::NodePorts;
use crate::node::Shard;

const POLL_INTERVAL: Duration = Duration::from_micros(250);

/// Shared by the nodes during their first start. If one fails, the cluster halts the others.
pub(super) struct Founders {
    /// In the order of the ids.
    nodes: Vec<Founder>,
    /// The number of nodes whose metadata group runs.
    voting: AtomicUsize,
    /// Whether a node has been ready to change the metadata.
    has_leader: AtomicBool,
}

struct Founder {
    peers: std::net::SocketAddr,
    /// Set once the node accepts peers.
    directory: OnceLock<[u8; 16]>,
}

impl Founders {
    pub fn new(ports: &[NodePorts]) -> Founders {
        let founder =
            |node: &NodePorts| Founder { peers: node.peers.address, directory: OnceLock::new() };
        let nodes = ports.iter().map(founder).collect();
        Founders { nodes, voting: AtomicUsize::new(0), has_leader: AtomicBool::new(false) }
    }

    /// Waits until every node accepts peers, and records their directory ids. Learning one later
    /// would close the connection to that node, and lose the messages in flight.
    pub async fn meet(&self, shard: &Shard) {
        let identity = &shard.replicas.shard.data.identity;
        let Some(connections) = shard.cluster.peers.connections() else { return };
        let _ = self.nodes[identity.node_id as usize - 1].directory.set(identity.directory.0);
        wait_until(|| self.nodes.iter().all(|node| node.directory.get().is_some())).await;
        for (id, node) in (1..).zip(&self.nodes).filter(|(id, _)| *id != identity.node_id) {
            let (host, port) = (node.peers.ip().to_string(), node.peers.port());
            let directory = node.directory.get().copied();
            connections.set_node(id, NodeAddress { host, port, directory });
        }
    }

    /// Lets node 1 campaign once every node can vote, and waits for a leader. If that election
    /// fails, the ordinary timeout starts another.
    pub async fn elect(&self, shard: &Shard) {
        self.voting.fetch_add(1, Ordering::Relaxed);
        if shard.node.config.node_id == 1 {
            wait_until(|| self.voting.load(Ordering::Relaxed) == self.nodes.len()).await;
            let _ = shard.replicas.raft.campaign(METADATA_GROUP);
        }
        // Followers learn of the leader before its first entry is committed. Until then it rejects
        // their registrations, which they would repeat only after a delay.
        let writer = &shard.cluster.metadata_writer;
        wait_until(|| {
            self.has_leader.fetch_or(writer.leads_metadata(), Ordering::Relaxed);
            self.has_leader.load(Ordering::Relaxed) && writer.metadata_leader().is_some()
        })
        .await;
    }
}

async fn wait_until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(POLL_INTERVAL).await;
    }
}
