//! Node registration: a node publishes its identity and addresses, and catches up on metadata.
//!
//! Before it serves anything, a node finds the leader of the metadata group, joins as a learner
//! unless it is a voter, and registers. It contacts the configured voters, the nodes known from its
//! previous run, and `controller.quorum.bootstrap.servers`. Once its registration is applied
//! locally, it has all earlier metadata. A node id belongs to the first data directory that used
//! it; any other directory is rejected.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use context::{ShardContext, host_name};
use controller::{Join, Trigger};
use futures_util::future::join_all;
use metadata::{
    BrokerRecord, FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, NodeId, node_of,
};
use raft_group::GroupError;
use replica::Raft;
use rpc::{CallError, CallFailure, NodeAddress, PeerId, Rejection};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use crate::discovery::{ClusterView, FindLeader, JoinRequest};
use crate::messages::JOIN_REJECTED;
use crate::metadata_writer::MetadataWriter;
use crate::peers::{Extended, PeerCall, Peers};
use crate::upgrade::FormatUpgrades;

/// Delay between attempts to find the cluster.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Interval between the warnings that the node is still waiting.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of a call to another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Why a node could not take its place in the cluster.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A Raft group failed to start.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The cluster rejected the node, or its registration failed.
    #[error("{0}")]
    Metadata(String),
}

/// Why another node rejects this one, with a message for the operator.
enum JoinRejection {
    /// The two nodes belong to different clusters.
    Foreign(String),
    /// This node cannot be part of the cluster.
    Permanent(String),
    /// A recovery has given up this directory, so most nodes that it knows may be gone.
    Expelled(String),
}

impl JoinRejection {
    fn into_message(self) -> String {
        match self {
            JoinRejection::Foreign(message)
            | JoinRejection::Permanent(message)
            | JoinRejection::Expelled(message) => message,
        }
    }
}

/// Finds the cluster and registers this node.
pub(crate) struct Registration {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    upgrades: Rc<FormatUpgrades>,
}

impl Registration {
    pub fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        upgrades: &Rc<FormatUpgrades>,
    ) -> Rc<Registration> {
        Rc::new(Registration {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            upgrades: upgrades.clone(),
        })
    }

    /// Joins the cluster; returns when the node is registered and has applied all earlier metadata.
    pub async fn join_cluster(
        self: &Rc<Self>,
        endpoints: Vec<(String, String, String, u16)>,
    ) -> Result<(), StartError> {
        let record = self.broker_record(endpoints).await;
        self.check_for_foreign_servers().await?;
        let registration = self.clone();
        task::spawn(Class::Latency, async move { registration.announce_address().await }).detach();
        let is_broker = self.shard.node.config.is_broker;
        let (mut warned_at, mut blocked_by) = (Instant::now(), None);
        loop {
            if self.writer.metadata_leader().is_none() {
                self.discover_leader().await?;
            } else if !is_broker
                && let Err(error) =
                    self.upgrades.finalize(FormatVersion::V2, Trigger::Registration).await
            {
                if blocked_by.replace(error.clone()).as_ref() != Some(&error) {
                    tracing::warn!(%error, "process.roles=controller needs format version 2; waiting");
                }
                self.discover_leader().await?;
            } else {
                let record = record.clone();
                let register = move |image: &Image| controller::register(image, record, is_broker);
                match self.writer.change_metadata(register).await {
                    Ok(Ok(())) => return Ok(()),
                    Ok(Err(rejected)) => return Err(StartError::Metadata(rejected)),
                    Err(error) => {
                        tracing::debug!(%error, "not registered yet");
                        // The leader may have removed this node's learner because it was not
                        // registered.
                        self.discover_leader().await?;
                    }
                }
            }
            if warned_at.elapsed() >= WARNING_INTERVAL {
                warned_at = Instant::now();
                let voters = self.shard.node.config.quorum.voters.iter();
                let mut voters: Vec<String> =
                    voters.map(|voter| format!("{}@{}", voter.node_id, voter.address)).collect();
                if voters.is_empty() {
                    let status = self.raft.status(METADATA_GROUP);
                    let known = status.into_iter().flat_map(|status| status.membership.voters);
                    voters.extend(known.filter_map(node_of).map(|node| format!("node {}", node.0)));
                }
                tracing::warn!(
                    voters = voters.join(","),
                    "waiting for a majority of the metadata voters; check that they are running \
                     and that these are the addresses of their controller listeners; if they \
                     are lost for good, see `millrace cluster recover --help`"
                );
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn broker_record(&self, endpoints: Vec<(String, String, String, u16)>) -> BrokerRecord {
        let config = &self.shard.node.config;
        let identity = &self.shard.data.identity;
        BrokerRecord {
            node: self.shard.node.node_id(),
            rack: config.rack.clone(),
            endpoints,
            directory: identity.directory,
            peer: self.peer_address().await,
            shards: self.shard.count as u16,
            epoch: 0,
            fenced: false,
        }
    }

    /// The advertised peer address; for a wildcard address, the host name, as for clients.
    async fn peer_address(&self) -> (String, u16) {
        match &self.shard.node.config.quorum.peer_advertised {
            Some(address) if address.is_wildcard() => (host_name().await, address.port),
            Some(address) => (address.host.clone(), address.port),
            None => Default::default(),
        }
    }

    /// Sends this node's address to the others: it may have changed, and a node that becomes leader
    /// at once sends no other join request.
    async fn announce_address(&self) {
        let join = self.join_request().await;
        let sent = self.contacts().into_iter().map(|contact| self.ask(contact, join.clone()));
        join_all(sent).await;
    }

    async fn join_request(&self) -> JoinRequest {
        let directory = self.shard.data.identity.directory;
        let (peer, shards) = (self.peer_address().await, self.shard.count as u16);
        Extended(
            Join { node: self.shard.node.node_id(), directory, peer, shards },
            Some(FormatVersion::LATEST),
        )
    }

    /// Asks the other nodes for the leader, and asks the leader to replicate the metadata here.
    /// Fails if the others belong to another cluster or know this node id with another directory.
    async fn discover_leader(&self) -> Result<(), StartError> {
        let contacts = self.contacts();
        let (mut responded, mut foreign, mut permanent, mut last) = (0, 0, 0, None);
        for contact in &contacts {
            match self.ask(*contact, FindLeader).await {
                Ok(Some(Extended(known, _))) => {
                    responded += 1;
                    if self.join_leader(&known).await? {
                        return Ok(());
                    }
                    // There is no leader: the peer needs this node's address to send its votes.
                    let _ = self.ask(*contact, self.join_request().await).await;
                }
                Ok(None) => {}
                Err(rejection) => {
                    match &rejection {
                        JoinRejection::Foreign(_) => foreign += 1,
                        JoinRejection::Permanent(_) => permanent += 1,
                        JoinRejection::Expelled(_)
                            if self.writer.latest().removed.contains_key(contact) =>
                        {
                            continue;
                        }
                        JoinRejection::Expelled(message) => {
                            return Err(StartError::Metadata(message.clone()));
                        }
                    }
                    last = Some(rejection);
                }
            }
        }
        // A single rejection is not conclusive: that peer may be misconfigured, or may have been
        // offline when this node was replaced.
        let is_permanent = match self.knows_its_directory() {
            true => 2 * permanent > contacts.len(),
            false => permanent > responded,
        };
        let is_sure = 2 * foreign > contacts.len() || is_permanent;
        if let Some(rejection) = last.filter(|_| is_sure) {
            return Err(StartError::Metadata(rejection.into_message()));
        }
        if let Some(known) = self.ask_bootstrap_servers().await? {
            self.join_leader(&known).await?;
        }
        Ok(())
    }

    /// Whether the local metadata has this node registered with its current data directory.
    fn knows_its_directory(&self) -> bool {
        let image = self.writer.latest();
        let peering = image.nodes.get(&image.node).and_then(|node| node.peering.as_ref());
        let identity = &self.shard.data.identity;
        peering.is_some_and(|peering| peering.directory == identity.directory)
    }

    /// Asks the leader, if known, to replicate the metadata here. Voters receive it in any case.
    async fn join_leader(&self, known: &ClusterView) -> Result<bool, StartError> {
        self.record_addresses(known);
        let me = self.shard.node.node_id();
        let Some(leader) = known.leader.filter(|leader| *leader != me) else { return Ok(false) };
        match self.ask(leader, self.join_request().await).await {
            Ok(joined) => Ok(joined.is_some()),
            Err(rejection) => Err(StartError::Metadata(rejection.into_message())),
        }
    }

    /// Asks every configured voter and bootstrap server for its view of the metadata group.
    async fn ask_all_servers(&self) -> Vec<Result<Option<ClusterView>, JoinRejection>> {
        let quorum = &self.shard.node.config.quorum;
        let voters = quorum.voters.iter().map(|voter| &voter.address);
        let own = quorum.peer_advertised.as_ref();
        let servers = voters.chain(&quorum.bootstrap).filter(|server| Some(*server) != own);
        let asked = servers.map(|server| async move {
            let (host, port) = (server.host.as_str(), server.port);
            let asked = self.peers.call_address(host, port, FindLeader, CALL_TIMEOUT);
            let response = asked.await.map(|(_, Extended(known, _))| known);
            self.check_response(&format!("the node at {server}"), response)
        });
        join_all(asked).await
    }

    /// Fails if the configured servers belong to another cluster. A node that leads the metadata
    /// group on its own would otherwise never contact them.
    async fn check_for_foreign_servers(&self) -> Result<(), StartError> {
        if !self.peers.is_clustered() || !self.writer.leads_metadata() {
            return Ok(()); // Any other node contacts them while it looks for the leader.
        }
        let mut foreign = None;
        for response in self.ask_all_servers().await {
            match response {
                Ok(Some(_)) => return Ok(()),
                Err(JoinRejection::Foreign(message)) => foreign = Some(message),
                Ok(None) | Err(JoinRejection::Permanent(_) | JoinRejection::Expelled(_)) => {}
            }
        }
        foreign.map_or(Ok(()), |message| Err(StartError::Metadata(message)))
    }

    /// The initial voters of an existing cluster, for a voter with an empty directory.
    pub async fn find_formed_cluster(&self) -> Result<Option<Vec<NodeId>>, StartError> {
        let mut permanent = None;
        for response in self.ask_all_servers().await {
            match response {
                Ok(Some(known)) if !known.first_voters.is_empty() => {
                    self.record_addresses(&known);
                    return Ok(Some(known.first_voters));
                }
                Err(JoinRejection::Permanent(message) | JoinRejection::Expelled(message)) => {
                    permanent = Some(message)
                }
                Ok(_) | Err(JoinRejection::Foreign(_)) => {}
            }
        }
        permanent.map_or(Ok(None), |message| Err(StartError::Metadata(message)))
    }

    /// The other nodes that this node knows. Also sets their peer addresses where missing.
    fn contacts(&self) -> BTreeSet<NodeId> {
        let image = self.writer.latest();
        self.peers.add_unknown_nodes(&image);
        let voters = self.shard.node.config.quorum.voters.iter().map(|voter| NodeId(voter.node_id));
        let clustered =
            image.nodes.iter().filter(|(_, node)| node.peering.is_some()).map(|(id, _)| *id);
        voters.chain(clustered).filter(|id| *id != image.node).collect()
    }

    /// Records the node addresses that a peer reported.
    fn record_addresses(&self, known: &ClusterView) {
        let Some(connections) = self.peers.connections() else { return };
        let voters = &self.shard.node.config.quorum.voters;
        for (id, host, port) in &known.nodes {
            let state = connections.node_state(id.0);
            // An unreachable node may have a new address, but voters keep their configured ones.
            let may_have_moved = |state: &rpc::NodeState| {
                state.connected.is_empty() && voters.iter().all(|voter| voter.node_id != id.0)
            };
            if *id != self.shard.node.node_id() && state.as_ref().is_none_or(may_have_moved) {
                let directory = state.and_then(|state| state.address.directory);
                let address = NodeAddress { host: host.clone(), port: *port, directory };
                connections.set_node(id.0, address);
            }
        }
    }

    /// The view of the first of `controller.quorum.bootstrap.servers` that responds. A server that
    /// rejects this node may itself be wrong, so a rejection counts only if no server responds and
    /// the local metadata does not confirm this node's directory.
    async fn ask_bootstrap_servers(&self) -> Result<Option<ClusterView>, StartError> {
        let Some(connections) = self.peers.connections() else { return Ok(None) };
        let mut rejection = None;
        for server in &self.shard.node.config.quorum.bootstrap {
            let (host, port) = (server.host.as_str(), server.port);
            let asked = self.peers.call_address(host, port, FindLeader, CALL_TIMEOUT);
            let response = asked.await.map(|(peer, Extended(known, _))| {
                connections.prefer_address(peer.node, host, port);
                known
            });
            match self.check_response(&server.to_string(), response) {
                Ok(Some(known)) => {
                    self.record_addresses(&known);
                    if known.leader.is_none() {
                        // Both addresses may have changed: the peer needs this node's to send its
                        // votes.
                        let join = self.join_request().await;
                        let _ = self.peers.call_address(host, port, join, CALL_TIMEOUT).await;
                    }
                    return Ok(Some(known));
                }
                Ok(None) => {}
                Err(reason) => rejection = Some(reason),
            }
        }
        match rejection.filter(|_| !self.knows_its_directory()) {
            Some(rejection) => Err(StartError::Metadata(rejection.into_message())),
            None => Ok(None),
        }
    }

    /// Finds the cluster by its bootstrap servers; returns the voters with which its log begins.
    pub async fn find_first_voters(&self) -> Result<Vec<NodeId>, StartError> {
        let mut warned_at = Instant::now();
        loop {
            if let Some(known) = self.ask_bootstrap_servers().await?
                && !known.first_voters.is_empty()
            {
                return Ok(known.first_voters);
            }
            if warned_at.elapsed() >= WARNING_INTERVAL {
                warned_at = Instant::now();
                let servers = self.shard.node.config.quorum.bootstrap.iter();
                let servers: Vec<String> = servers.map(ToString::to_string).collect();
                tracing::warn!(
                    servers = servers.join(","),
                    "waiting for a cluster: no cluster node responds at \
                     controller.quorum.bootstrap.servers, which names controller listeners; to \
                     create a new cluster, start its first node with --standalone"
                );
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Calls a node. Returns `None` for a transient failure and an error for a permanent rejection.
    async fn ask<C: PeerCall>(
        &self,
        node: NodeId,
        call: C,
    ) -> Result<Option<C::Response>, JoinRejection> {
        let peer = PeerId { node: node.0, shard: METADATA_SHARD };
        let response = self.peers.call_remote(peer, call, CALL_TIMEOUT).await;
        self.check_response(&format!("node {}", node.0), response)
    }

    fn check_response<T>(
        &self,
        who: &str,
        response: Result<T, CallError>,
    ) -> Result<Option<T>, JoinRejection> {
        let rejected = match response {
            Ok(response) => return Ok(Some(response)),
            Err(CallError::Rejected(rejected)) => rejected,
            Err(CallError::Failed(CallFailure { code: JOIN_REJECTED, reason })) => {
                return Err(JoinRejection::Permanent(reason));
            }
            Err(error) => {
                tracing::debug!(peer = who, %error, "no response from peer");
                return Ok(None);
            }
        };
        let (dir, me) = (self.shard.node.config.data_dir.display(), self.shard.node.node_id().0);
        match rejected {
            Rejection::ForeignCluster => Err(JoinRejection::Foreign(format!(
                "{dir} belongs to another cluster than {who}; name the voters of its own cluster, \
                 or keep this directory and use a new one"
            ))),
            Rejection::UsedNodeId => Err(JoinRejection::Permanent(format!(
                "node.id={me} is used by a node with another data directory than {dir}; choose \
                 another id, or remove that node first"
            ))),
            Rejection::Expelled => {
                Err(JoinRejection::Expelled(metadata::expulsion_message(NodeId(me))))
            }
            // The server list includes this node.
            Rejection::OwnNodeId => Ok(None),
            other => {
                tracing::warn!(peer = who, "peer rejected the connection: {other}");
                Ok(None)
            }
        }
    }
}
