//! The steps of a node's startup that involve the metadata group.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use context::{Sharded, host_name};
use futures_util::future::LocalBoxFuture;
use metadata::{
    FormatVersion, Image, LeaderAnnouncement, METADATA_GROUP, MetadataRecord, RaftGroupId,
    RaftGroupView,
};
use raft_group::{GroupError, Membership, RaftIndex};
use replica::replica_of;
use runtime::Mutant;
use runtime::task::Class;
use server::Listener;

use crate::metadata_writer::Change;
use crate::shard::ClusterShard;
use crate::upgrade::finalize_at_founding;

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

/// Starts the metadata group and registers this node.
#[derive(Clone, Copy)]
pub struct Startup<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl<'a> Startup<'a> {
    /// Starts the metadata group from its recovered state; once, on the metadata shard. Returns
    /// whether the group is new on this node.
    pub fn bring_up_metadata(self) -> LocalBoxFuture<'a, Result<bool, StartError>> {
        Box::pin(async move {
            let is_new = !self.shard.replicas.group_host().has_recovered(METADATA_GROUP);
            let first = match is_new {
                true => self.shard.formation().first_metadata_members().await?,
                false => Membership::default(),
            };
            self.shard.replicas.group_host().bring_up(
                METADATA_GROUP,
                first,
                RaftIndex(self.shard.metadata_writer().applied_index()),
            )?;
            let me = replica_of(self.shard.node.node_id());
            let status = self.shard.raft.status(METADATA_GROUP);
            if status.is_some_and(|status| status.membership.is_sole_voter(me)) {
                self.shard.raft.ready(METADATA_GROUP).await?;
            }
            Ok(is_new)
        })
    }

    /// Waits until every single-voter group hosted here has a leader and has applied its log.
    pub async fn groups_ready(self) -> Result<(), GroupError> {
        let image = self.shard.image();
        let me = self.shard.node.node_id();
        // With other voters, an election does not depend on this node alone.
        let is_mine = |id: &RaftGroupId, view: &RaftGroupView| {
            let decides = *id != METADATA_GROUP || self.shard.cluster().is_none();
            decides && view.shard == self.shard.id && *view.voters == [me]
        };
        for (group, _) in image.groups.iter().filter(|(id, view)| is_mine(id, view)) {
            self.shard.raft.ready(*group).await?;
            let term = self.shard.raft.status(*group).map_or(0, |s| s.term.0);
            let leader = Some(self.shard.node.node_id());
            self.shard
                .controller()
                .announce_leader(LeaderAnnouncement { group: group.0, leader, term, isr: None })
                .await;
        }
        Ok(())
    }

    /// Registers this node with its endpoints and creates the data groups it lacks.
    pub fn register_node(
        self,
        bound: &'a [Listener],
    ) -> LocalBoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            let endpoints = self.endpoints(bound).await;
            runtime::task::spawn(
                Class::Background,
                self.shard.balancer.clone().run_balancer_loop(),
            )
            .detach();
            if self.shard.cluster().is_some() {
                self.shard.registration().join_cluster(endpoints).await?;
                if self.shard.node.config.auto_finalize_format && self.is_founding() {
                    finalize_at_founding(self.shard).await;
                }
                return Ok(());
            }
            // For moves between shards. In a cluster the driver runs from the start.
            self.shard.spawn(Class::Latency, |shard| async move {
                shard.reassignment_driver().run_reassignment_driver_loop().await
            });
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
            let changed = self.shard.controller().change_metadata(register).await;
            changed.map_err(|e| StartError::Metadata(e.to_string()))
        })
    }

    /// Whether the cluster may be new: nothing has used it yet, as far as the metadata shows.
    fn is_founding(self) -> bool {
        self.shard.metadata_writer().latest().topics().next().is_none()
            && !self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
            && !Mutant::ReadyBeforeFinalized.is_on()
    }

    /// Advertised endpoints: as configured, else the bound address, else this host's name. A
    /// shard-direct listener has one for each shard, in the order of the shards.
    async fn endpoints(self, bound: &[Listener]) -> Vec<(String, String, String, u16)> {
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
