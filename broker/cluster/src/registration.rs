//! Node registration: a node publishes its identity and addresses, and catches up on metadata.
//!
//! Before it serves anything, a node finds the leader of the metadata group, joins as a learner
//! unless it is a voter, and registers. It contacts the configured voters, the nodes known from its
//! previous run, and `controller.quorum.bootstrap.servers`. Once its registration is applied
//! locally, it has all earlier metadata. A node id belongs to the first data directory that used
//! it. An empty directory waits until the cluster has given that one up, and has no Raft log
//! meanwhile, so it can neither vote nor be counted.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use config::Endpoint;
use context::{ShardContext, host_name};
use controller::{Join, Trigger};
use futures_util::future::join_all;
use metadata::{
    BrokerRecord, FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, NodeId, node_of,
};
use raft_group::GroupError;
use replica::Raft;
use rpc::{CallError, CallFailure, NodeAddress, PeerId};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use crate::discovery::{ClusterView, FindLeader, JoinRequest, MetadataLog};
use crate::founding::first_voters_for;
use crate::join_rejection::JoinRejection;
use crate::messages::NOT_CONTROLLER;
use crate::metadata_writer::MetadataWriter;
use crate::peers::{Extended, PeerCall, Peers};
use crate::upgrade::FormatUpgrades;

/// Delay between attempts to find the cluster.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Interval between the warnings that the node is still waiting.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of a call to another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between the attempts of a node whose id is in use, which may take hours.
const ID_RETRY_AFTER: Duration = Duration::from_secs(1);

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

/// Finds the cluster and registers this node.
pub(crate) struct Registration {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    upgrades: Rc<FormatUpgrades>,
    warned_of_id_at: Cell<Option<Instant>>,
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
            warned_of_id_at: Cell::new(None),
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
                        JoinRejection::IdInUse(message) => {
                            self.warn_of_used_id(message);
                            continue;
                        }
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
        // The image lacks the entries since the last checkpoint until a leader confirms them, which no
        // leader does for a superseded directory.
        let logged = self.peers.learnt_nodes().get(&image.node).and_then(|own| own.directory);
        let own = self.shard.data.identity.directory;
        peering.is_some_and(|peering| peering.directory == own) || logged == Some(own.0)
    }

    /// Asks the leader, if known, to replicate the metadata here. Voters receive it in any case.
    async fn join_leader(&self, known: &ClusterView) -> Result<bool, StartError> {
        self.record_addresses(known);
        let me = self.shard.node.node_id();
        let Some(leader) = known.leader.filter(|leader| *leader != me) else { return Ok(false) };
        match self.ask(leader, self.join_request().await).await {
            Ok(joined) => Ok(joined.is_some()),
            Err(JoinRejection::IdInUse(message)) => {
                self.warn_of_used_id(&message);
                Ok(false)
            }
            Err(rejection) => Err(StartError::Metadata(rejection.into_message())),
        }
    }

    /// The configured voters and bootstrap servers, except this node.
    fn servers(&self) -> impl Iterator<Item = &Endpoint> {
        let quorum = &self.shard.node.config.quorum;
        let voters = quorum.voters.iter().map(|voter| &voter.address);
        let own = quorum.peer_advertised.as_ref();
        voters.chain(&quorum.bootstrap).filter(move |server| Some(*server) != own)
    }

    /// Asks a server for its view of the metadata group.
    async fn ask_server(
        &self,
        server: &Endpoint,
    ) -> Result<Option<(PeerId, Extended<ClusterView, MetadataLog>)>, JoinRejection> {
        let asked = self.peers.call_address(&server.host, server.port, FindLeader, CALL_TIMEOUT);
        self.check_response(&format!("the node at {server}"), asked.await)
    }

    /// Fails if the configured servers belong to another cluster. A node that leads the metadata
    /// group on its own would otherwise never contact them.
    async fn check_for_foreign_servers(&self) -> Result<(), StartError> {
        if !self.peers.is_clustered() || !self.writer.leads_metadata() {
            return Ok(()); // Any other node contacts them while it looks for the leader.
        }
        let mut foreign = None;
        for response in join_all(self.servers().map(|server| self.ask_server(server))).await {
            match response {
                Ok(Some(_)) => return Ok(()),
                Err(JoinRejection::Foreign(message)) => foreign = Some(message),
                Ok(None) | Err(_) => {}
            }
        }
        foreign.map_or(Ok(()), |message| Err(StartError::Metadata(message)))
    }

    /// The voters with which an empty directory begins the log of an existing cluster. Once a node has
    /// reported that the id is in use, there is such a cluster, and this waits until the id is free.
    pub async fn find_formed_cluster(&self) -> Result<Option<Vec<NodeId>>, StartError> {
        let quorum = &self.shard.node.config.quorum;
        // A node that may found a cluster has its own rule for other clusters.
        let only_joins = quorum.voters.is_empty() && !quorum.standalone;
        let mut id_in_use = None;
        loop {
            let mut permanent = None;
            for response in join_all(self.servers().map(|server| self.introduce(server))).await {
                match response {
                    Ok(Some(voters)) => return Ok(Some(voters)),
                    Ok(None) => {}
                    Err(JoinRejection::Foreign(_)) if !only_joins => {}
                    Err(JoinRejection::IdInUse(message)) => id_in_use = Some(message),
                    Err(rejection) => permanent = Some(rejection.into_message()),
                }
            }
            match (permanent, &id_in_use) {
                (Some(message), _) => return Err(StartError::Metadata(message)),
                (None, None) => return Ok(None),
                (None, Some(message)) => self.warn_of_used_id(message),
            }
            sleep(ID_RETRY_AFTER).await;
        }
    }

    /// The voters to begin with, if the server has a cluster whose metadata admits this directory.
    async fn introduce(&self, server: &Endpoint) -> Result<Option<Vec<NodeId>>, JoinRejection> {
        let view = self.ask_server(server).await?;
        if view.is_none_or(|(_, Extended(known, _))| known.first_voters.is_empty()) {
            return Ok(None);
        }
        let (host, port, join) = (server.host.as_str(), server.port, self.join_request().await);
        let joined = match self.peers.call_address(host, port, join, CALL_TIMEOUT).await {
            // Every node checks the directory first.
            Ok(_) | Err(CallError::Failed(CallFailure { code: NOT_CONTROLLER, .. })) => Ok(()),
            Err(error) => Err(error),
        };
        if self.check_response(&format!("the node at {server}"), joined)?.is_none() {
            return Ok(None);
        }
        // The first view may be from before the recovery that has freed the id.
        let Some((peer, Extended(known, log))) = self.ask_server(server).await? else {
            return Ok(None);
        };
        if let Some(connections) = self.peers.connections()
            && self.shard.node.config.quorum.voters.is_empty()
        {
            connections.prefer_address(peer.node, host, port);
        }
        self.record_addresses(&known);
        Ok(first_voters_for(self.shard.node.node_id(), &known, log.as_ref()))
    }

    /// The other nodes that this node knows. Also sets their peer addresses where missing.
    fn contacts(&self) -> BTreeSet<NodeId> {
        let image = self.writer.latest();
        self.peers.learn_nodes_of(&image);
        let voters = self.shard.node.config.quorum.voters.iter().map(|voter| NodeId(voter.node_id));
        voters.chain(self.peers.learnt_nodes().into_keys()).filter(|id| *id != image.node).collect()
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
                Err(JoinRejection::IdInUse(message)) => self.warn_of_used_id(&message),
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
            if let Some(voters) = self.find_formed_cluster().await? {
                return Ok(voters);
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
        match JoinRejection::check(&self.shard.node.config, who, response) {
            // Only a directory that has been registered was superseded. Any other waits for its id.
            Err(JoinRejection::IdInUse(message)) if self.knows_its_directory() => {
                Err(JoinRejection::Permanent(message))
            }
            checked => checked,
        }
    }

    /// Logs why the node waits, at most once in a [`WARNING_INTERVAL`].
    fn warn_of_used_id(&self, message: &str) {
        if self.warned_of_id_at.get().is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_of_id_at.set(Some(Instant::now()));
            tracing::warn!(
                "waiting for this node's id: {message}. If that directory is lost, `millrace \
                 cluster recover --lost-nodes {}` shows what frees the id, and this node then joins \
                 by itself; otherwise correct log.dirs or node.id",
                self.shard.node.node_id().0
            );
        }
    }
}
