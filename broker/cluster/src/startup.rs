//! The steps of a node's startup that involve the metadata group.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use context::{Images, ShardContext, host_name};
use futures_util::future::LocalBoxFuture;
use metadata::{
    FormatVersion, Image, LeaderAnnouncement, METADATA_GROUP, MetadataRecord, RaftGroupId,
    RaftGroupView,
};
use raft_group::GroupError;
use replica::Raft;
use runtime::Mutant;
use server::Listener;

use crate::metadata_writer::{Change, MetadataWriter};
use crate::peers::Peers;
use crate::registration::{Registration, StartError};
use crate::upgrade::FormatUpgrades;

/// Registers this node, and waits for its groups.
pub struct Startup {
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    registration: Rc<Registration>,
    upgrades: Rc<FormatUpgrades>,
}

impl Startup {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        registration: &Rc<Registration>,
        upgrades: &Rc<FormatUpgrades>,
    ) -> Rc<Startup> {
        Rc::new(Startup {
            shard: shard.clone(),
            images: images.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            registration: registration.clone(),
            upgrades: upgrades.clone(),
        })
    }

    /// Waits until every single-voter group hosted here has a leader and has applied its log.
    pub async fn groups_ready(&self) -> Result<(), GroupError> {
        let image = self.images.current();
        let me = self.shard.node.node_id();
        // With other voters, an election does not depend on this node alone.
        let is_mine = |id: &RaftGroupId, view: &RaftGroupView| {
            let decides = *id != METADATA_GROUP || !self.peers.is_clustered();
            decides && view.shard == self.shard.id && *view.voters == [me]
        };
        for (group, _) in image.groups.iter().filter(|(id, view)| is_mine(id, view)) {
            self.raft.ready(*group).await?;
            let term = self.raft.status(*group).map_or(0, |s| s.term.0);
            let leader = Some(self.shard.node.node_id());
            self.writer
                .announce_leader(LeaderAnnouncement { group: group.0, leader, term, isr: None })
                .await;
        }
        Ok(())
    }

    /// Registers this node with its endpoints and creates the data groups it lacks.
    pub fn register_node<'a>(
        &'a self,
        bound: &'a [Listener],
    ) -> LocalBoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            let endpoints = self.endpoints(bound).await;
            if self.peers.is_clustered() {
                self.registration.join_cluster(endpoints).await?;
                if self.shard.node.config.auto_finalize_format && self.is_founding() {
                    self.upgrades.finalize_at_founding().await;
                }
                return Ok(());
            }
            let (node, rack, shards) =
                (self.shard.node.node_id(), self.shard.node.config.rack.clone(), self.shard.count);
            let auto_finalize = self.shard.node.config.auto_finalize_format;
            let register = move |image: &Image| {
                let mut records = Vec::new();
                if auto_finalize && image.format_version() < FormatVersion::LATEST {
                    records.push(MetadataRecord::FinalizeFormat { version: FormatVersion::LATEST });
                }
                let known = image.nodes.get(&node);
                let same = known.is_some_and(|known| {
                    *known.endpoints == *endpoints && known.rack.as_deref() == rack.as_deref()
                });
                if !same {
                    records.push(MetadataRecord::RegisterNode { node, rack, endpoints });
                }
                for group in (0..=shards as u64).map(RaftGroupId) {
                    if !image.groups.contains_key(&group) {
                        records.push(MetadataRecord::CreateRaftGroup { group, voters: vec![node] });
                    }
                }
                Change { records, response: () }
            };
            let changed = self.writer.change_metadata(register).await;
            changed.map_err(|e| StartError::Metadata(e.to_string()))
        })
    }

    /// Whether the cluster may be new: nothing has used it yet, as far as the metadata shows.
    fn is_founding(&self) -> bool {
        self.writer.latest().topics().next().is_none()
            && !self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
            && !Mutant::ReadyBeforeFinalized.is_on()
    }

    /// Advertised endpoints: as configured, else the bound address, else this host's name. A
    /// shard-direct listener has one for each shard, in the order of the shards.
    async fn endpoints(&self, bound: &[Listener]) -> Vec<(String, String, String, u16)> {
        let mut endpoints = Vec::new();
        for (listener, first) in self.shard.node.config.listeners.iter().zip(bound) {
            let advertised = listener.advertised.as_ref();
            let host = match advertised {
                Some(endpoint) if endpoint.host.is_empty() => host_name().await,
                Some(endpoint) => endpoint.host.clone(),
                None if listener.bind.host.is_empty() || first.address.ip().is_unspecified() => {
                    host_name().await
                }
                None => listener.bind.host.clone(),
            };
            let first_port = advertised.map(|a| a.port).filter(|p| *p != 0);
            for (shard, bound) in (0..).zip(bound.iter().filter(|it| it.name == listener.name)) {
                let port = first_port.map_or(bound.address.port(), |port| port + shard);
                endpoints.push((listener.name.clone(), "PLAINTEXT".to_owned(), host.clone(), port));
            }
        }
        endpoints
    }
}
