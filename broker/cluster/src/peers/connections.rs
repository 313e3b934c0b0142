//! A shard's connections to the shards of other nodes, and which of them to call.
//!
//! A call or Raft message goes straight to the shard that hosts the group on the other node, so two
//! replicas use one connection between the two cores that own them.

use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use context::Sharded;
use metadata::{
    METADATA_GROUP, METADATA_SHARD, NodeId, PartitionId, PartitionPlacement, RaftGroupId,
    hosting_shard,
};
use rpc::{Handler, NodeAddress, PeerId};
use runtime::net::TcpListener;
use runtime::shards::ShardId;
use runtime::task::{self, Class};

use super::Peers;

impl Peers {
    /// The untyped connections, for their addresses and state; `None` on a standalone node.
    pub fn connections(&self) -> Option<&Rc<rpc::Peers>> {
        self.connections.get()
    }

    /// Whether this shard has begun to communicate with other nodes.
    pub fn is_clustered(&self) -> bool {
        self.connections().is_some()
    }

    /// The bytes that this shard has queued for other nodes.
    pub fn queued_bytes(&self) -> usize {
        self.connections().map_or(0, |connections| connections.stats().queued_bytes)
    }

    /// Secures the connections with TLS and SCRAM; before the cluster starts.
    pub fn set_security(&self, security: Rc<dyn rpc::Security>) {
        self.security.get_or_init(|| security);
    }

    /// The shard of `node` that hosts `group`.
    pub fn host_on(&self, node: NodeId, group: RaftGroupId) -> Option<ShardId> {
        if group == METADATA_GROUP {
            return Some(METADATA_SHARD);
        }
        let image = self.images.borrow();
        let peering = image.nodes.get(&node)?.peering.as_ref()?;
        Some(hosting_shard(group, usize::from(peering.shards)))
    }

    /// The node and shard that lead a partition, if known.
    pub fn leader_of(&self, placement: &PartitionPlacement) -> Option<PeerId> {
        let node = placement.leader?;
        let shard = match node == self.shard.node.node_id() {
            true => placement.shard,
            false => self.host_on(node, placement.group)?,
        };
        Some(PeerId { node: node.0, shard })
    }

    /// The shards of other nodes that have a partition, those of fenced nodes last.
    pub fn other_replicas(&self, id: PartitionId) -> Vec<PeerId> {
        let image = self.images.current();
        let Some(group) = image.group_of(id).filter(|_| self.is_clustered()) else {
            return Vec::new();
        };
        let voters = image.voters(group).iter().filter(|node| **node != image.node);
        let on_shard =
            |node: &NodeId| Some(PeerId { node: node.0, shard: self.host_on(*node, group)? });
        let mut replicas: Vec<PeerId> = voters.filter_map(on_shard).collect();
        replicas.sort_by_key(|replica| !image.is_live(NodeId(replica.node)));
        replicas
    }

    /// Starts to accept connections, from the configured voters and the nodes learnt so far.
    pub(crate) fn listen(
        self: &Rc<Self>,
        handler: Rc<dyn Handler>,
    ) -> Result<Rc<rpc::Peers>, String> {
        let mut known = self.learnt_nodes();
        let node = &self.shard.node;
        let connections = Rc::new(rpc::Peers::new(self.options(), handler));
        if let Some(security) = self.security.get() {
            connections.set_security(security.clone());
        }
        let identity = &self.shard.data.identity;
        if let Some(id) = cluster_bytes(&identity.cluster_id) {
            connections.set_cluster_id(id);
        }
        for voter in &node.config.quorum.voters {
            let (host, port) = (voter.address.host.clone(), voter.address.port);
            let directory = known.get(&NodeId(voter.node_id)).and_then(|node| node.directory);
            connections.prefer_address(voter.node_id, &host, port);
            known.insert(NodeId(voter.node_id), NodeAddress { host, port, directory });
        }
        for (id, address) in known.into_iter().filter(|(id, _)| *id != node.node_id()) {
            connections.set_node(id.0, address);
        }
        let listener = self.bind()?;
        let is_first = self.connections.set(connections.clone()).is_ok();
        assert!(is_first, "shard {} starts its peers twice", self.shard.id);
        let weak = Rc::downgrade(self);
        let hand_over = move |to: ShardId, handed: rpc::TransferredConnection| {
            if let Some(peers) = weak.upgrade() {
                peers.send_to(to, move |there| {
                    if let Some(connections) = there.connections() {
                        connections.adopt(handed);
                    }
                });
            }
        };
        let accepting = connections.clone();
        let accept = async move { accepting.accept(listener, hand_over).await };
        task::spawn(Class::Control, accept).detach();
        Ok(connections)
    }

    /// Makes this the shard of a cluster node that reaches no other node.
    #[cfg(any(test, feature = "fixture"))]
    pub(crate) fn open_unreachable(&self, handler: Rc<dyn Handler>) -> Rc<rpc::Peers> {
        self.connections.get_or_init(|| Rc::new(rpc::Peers::new(self.options(), handler))).clone()
    }

    fn options(&self) -> rpc::Options {
        let node = &self.shard.node;
        let directory = self.shard.data.identity.directory.0;
        let mut options =
            rpc::Options::new(node.node_id().0, directory, self.shard.id, self.shard.count as u16);
        for bytes in [&mut options.queue_bytes_max, &mut options.response_queue_bytes_max] {
            *bytes = node.memory.peer_queue_bytes_max(*bytes);
        }
        options.handshakes_max = node.memory.peer_handshakes_max(options.handshakes_max);
        options.low_latency = node.config.low_latency_sockets;
        options
    }

    fn bind(&self) -> Result<TcpListener, String> {
        let listener = self.shard.node.setup.addresses.peers.as_ref();
        let address = listener.ok_or("a node of a cluster needs a listener for its peers")?.address;
        TcpListener::bind(address, rpc::BACKLOG)
            .map_err(|error| format!("cannot listen on {address} for other nodes: {error}"))
    }

    /// Makes every shard reject the nodes of other clusters.
    pub(crate) fn set_cluster_id(self: &Rc<Self>, id: &str) {
        let Some(id) = cluster_bytes(id) else { return };
        for to in self.shards() {
            self.send_to(to, move |there| {
                if let Some(connections) = there.connections() {
                    connections.set_cluster_id(id);
                }
            });
        }
    }
}

/// The 16-byte form of a cluster id; Kafka allows any string as an id.
fn cluster_bytes(id: &str) -> Option<[u8; 16]> {
    if id.is_empty() {
        return None;
    }
    if let Ok(bytes) = URL_SAFE_NO_PAD.decode(id)
        && let Ok(bytes) = <[u8; 16]>::try_from(bytes.as_slice())
    {
        return Some(bytes);
    }
    // An id in any other format is hashed.
    let mut folded = [0u8; 16];
    for (i, byte) in id.bytes().enumerate() {
        folded[i % 16] = folded[i % 16].wrapping_mul(31).wrapping_add(byte);
    }
    Some(folded)
}
