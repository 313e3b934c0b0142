//! Cluster formation: the cluster id, the initial voters, and nodes that join as learners.
//!
//! All voters in `controller.quorum.voters` create the metadata group with the same membership
//! (`founding.rs`). Without configured voters, a `standalone` node creates the group alone; any
//! other node finds the cluster through `controller.quorum.bootstrap.servers` and starts from the
//! group's initial voters. The first leader commits a cluster id: that of its data directory if
//! there is one, else a random one. Each node stores the id that it learns from the log, and exits
//! with an error if its directory has a different id. The leader adds each node that is not a voter
//! as a learner.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use context::ShardContext;
use controller::lost_quorum::was_rebuilt;
use controller::{JoinStep, Joiners, form_cluster};
use futures_util::future::LocalBoxFuture;
use metadata::{
    FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, MetadataRecord, NodeId, node_of,
    replica_of,
};
use raft_group::{GroupStatus, MemberChange, Membership, ProposeError, RaftIndex};
use replica::{GroupHost, Raft};
use rpc::{CallFailure, NodeAddress};
use runtime::time::{Instant, sleep};

use crate::discovery::{ClusterView, FindLeader, JoinRequest, MetadataLog, metadata_voters};
use crate::founding::{self, Beginning};
use crate::messages::{ID_IN_USE, JOIN_REJECTED, NOT_CONTROLLER};
use crate::metadata_writer::MetadataWriter;
use crate::metadata_writer::members::MemberChangeError;
use crate::peers::{Extended, Peers, Sighting};
use crate::registration::{Registration, StartError};

/// Delay before cluster formation is retried because another entry was appended first.
const FORM_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Forms the cluster and admits nodes to it.
pub struct ClusterFormation {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    group_host: Rc<GroupHost>,
    registration: Rc<Registration>,
    /// Nodes that have joined and may not be registered yet.
    pub(crate) joiners: RefCell<Joiners>,
}

impl ClusterFormation {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        group_host: &Rc<GroupHost>,
        registration: &Rc<Registration>,
    ) -> Rc<ClusterFormation> {
        let part = Rc::new(ClusterFormation {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            group_host: group_host.clone(),
            registration: registration.clone(),
            joiners: RefCell::default(),
        });
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |_: FindLeader, it: Rc<Self>| {
                Extended(it.cluster_view(), Some(it.metadata_log()))
            });
            peers.register_fallible(&part, async |call: JoinRequest, it: Rc<Self>, _| {
                it.handle_join(call).await
            });
        }
        part
    }

    /// Starts the metadata group from its recovered state; once, on the metadata shard. Returns
    /// whether the group is new on this node.
    pub fn bring_up_metadata(&self) -> LocalBoxFuture<'_, Result<bool, StartError>> {
        Box::pin(async move {
            let is_new = !self.group_host.has_recovered(METADATA_GROUP);
            let first = match is_new {
                true => self.first_metadata_members().await?,
                false => Membership::default(),
            };
            self.group_host.bring_up(
                METADATA_GROUP,
                first,
                RaftIndex(self.writer.applied_index()),
            )?;
            let me = replica_of(self.shard.node.node_id());
            let status = self.raft.status(METADATA_GROUP);
            if status.is_some_and(|status| status.membership.is_sole_voter(me)) {
                self.raft.ready(METADATA_GROUP).await?;
            }
            Ok(is_new)
        })
    }

    /// The initial members of the metadata group: the configured voters, this node alone, or the
    /// initial voters of the cluster that it joins. In the last case, waits until the cluster is
    /// found.
    async fn first_metadata_members(&self) -> Result<Membership, StartError> {
        let quorum = &self.shard.node.config.quorum;
        let me = self.shard.node.node_id();
        let of = |voters: Vec<NodeId>| Membership::of_voters(voters.into_iter().map(replica_of));
        let formed = if !quorum.is_clustered() {
            return Ok(of(vec![me]));
        } else if !quorum.voters.is_empty() {
            match founding::find_or_found(&self.shard.node.config, &self.peers, &self.registration)
                .await?
            {
                Beginning::Join(formed) => formed,
                Beginning::Found(voters) => return Ok(of(voters)),
            }
        } else if !quorum.standalone {
            self.registration.find_first_voters().await?
        } else if let Some(formed) = self.registration.find_formed_cluster().await? {
            // A node that lost its directory must not form a second cluster.
            formed
        } else {
            return Ok(of(vec![me]));
        };
        if formed.iter().all(|voter| *voter == me) {
            let text = format!(
                "node.id={} founded this cluster, but its data directory is missing; choose \
                 another node.id",
                me.0
            );
            return Err(StartError::Metadata(text));
        }
        Ok(of(formed))
    }

    /// Tells the peers which nodes the local metadata log has; before the metadata group starts. A
    /// voter that lost its directory has forgotten its vote and its acknowledged entries, so it must
    /// be rejected from its first message on. Entries count whether or not they are known to be
    /// committed.
    pub(crate) fn learn_nodes_in_log(&self) {
        if self.shard.id != METADATA_SHARD {
            return; // Other shards host nothing until they have an image.
        }

        self.peers.learn_nodes_of(&self.writer.latest());
        for (index, record) in self.group_host.recovered_metadata(self.writer.applied_index()) {
            match record {
                MetadataRecord::RegisterBroker(broker)
                | MetadataRecord::RegisterController(broker) => {
                    let (host, port) = broker.peer;
                    let address = NodeAddress { host, port, directory: Some(broker.directory.0) };
                    self.peers.learn(broker.node, Sighting { index, address: Some(address) });
                }
                MetadataRecord::RemoveNode { node } | MetadataRecord::ExpelNode { node } => {
                    self.peers.learn(node, Sighting { index, address: None });
                }
                MetadataRecord::RegisterNode { .. }
                | MetadataRecord::CreateRaftGroup { .. }
                | MetadataRecord::CreateTopic { .. }
                | MetadataRecord::AddPartitions { .. }
                | MetadataRecord::DeleteTopic { .. }
                | MetadataRecord::AlterConfig { .. }
                | MetadataRecord::ProducerIds { .. }
                | MetadataRecord::ClusterId { .. }
                | MetadataRecord::Fence { .. }
                | MetadataRecord::Unfence { .. }
                | MetadataRecord::BeginReassignment { .. }
                | MetadataRecord::SealReassignment { .. }
                | MetadataRecord::UnsealReassignment { .. }
                | MetadataRecord::FinishReassignment { .. }
                | MetadataRecord::CancelReassignment { .. }
                | MetadataRecord::ChangeRaftGroup { .. }
                | MetadataRecord::FinalizeFormat { .. }
                | MetadataRecord::Security(_)
                | MetadataRecord::Origin(_)
                | MetadataRecord::Capacity(_)
                | MetadataRecord::Balancer(_)
                | MetadataRecord::Link(_)
                | MetadataRecord::Redundancy(_)
                | MetadataRecord::DeletedTopics { .. }
                | MetadataRecord::Unclean(_)
                | MetadataRecord::Drive(_)
                | MetadataRecord::Remote(_) => {}
            }
        }
    }

    fn metadata_log(&self) -> MetadataLog {
        match metadata_voters(&self.raft) {
            Some(voters) => MetadataLog::Voters(voters),
            None if self.group_host.has_recovered(METADATA_GROUP) => MetadataLog::Recovering,
            None => MetadataLog::Absent,
        }
    }

    fn cluster_view(&self) -> ClusterView {
        let image = self.writer.latest();
        let first = image.groups.get(&METADATA_GROUP).filter(|_| !image.cluster_id.is_empty());
        let mut nodes: BTreeMap<NodeId, (String, u16)> = BTreeMap::new();
        for voter in &self.shard.node.config.quorum.voters {
            let address = (voter.address.host.clone(), voter.address.port);
            nodes.insert(NodeId(voter.node_id), address);
        }
        for (id, node) in &image.nodes {
            if let Some(peering) = &node.peering {
                nodes.insert(*id, (peering.peer.0.to_string(), peering.peer.1));
            }
        }
        for (id, (host, port)) in &mut nodes {
            // Prefer the last known address: it may have changed since the metadata was written.
            let state = self.peers.connections().and_then(|it| it.node_state(id.0));
            if let Some(NodeAddress { host: at, port: on, .. }) = state.map(|state| state.address) {
                (*host, *port) = (at, on);
            }
        }
        let mut first_voters = first.map(|group| group.voters.to_vec()).unwrap_or_default();
        // The voter of a rebuild may be lost later, and its successor cannot begin as the only voter.
        // Other voters do as well, because a snapshot replaces them.
        if let Some(now) = metadata_voters(&self.raft)
            && was_rebuilt(&image)
            && !first_voters.iter().any(|voter| now.contains(voter))
        {
            first_voters = now;
        }
        ClusterView {
            leader: self.writer.metadata_leader(),
            first_voters,
            nodes: nodes.into_iter().map(|(id, (host, port))| (id, host, port)).collect(),
        }
    }

    /// Commits the cluster id and the metadata group, if missing; a new metadata leader's first
    /// step.
    pub(crate) async fn begin_cluster(self: Rc<Self>) {
        let members = self.raft.status(METADATA_GROUP).map(|status| status.membership.voters);
        let voters: Vec<NodeId> = members.into_iter().flatten().filter_map(node_of).collect();
        let own = self.shard.data.identity.cluster_id.clone();
        let random = || URL_SAFE_NO_PAD.encode(runtime::random::uuid_bytes());
        let new_id = move || if own.is_empty() { random() } else { own };
        let begin = move |image: &Image| form_cluster(image, voters, new_id);
        while let Err(error) = self.writer.change_metadata(begin.clone()).await {
            if !self.writer.leads_metadata() {
                tracing::info!(%error, "another leader will form the cluster");
                return;
            }
            sleep(FORM_RETRY_DELAY).await;
        }
    }

    /// Handles a join request: adds the node to the metadata group as a learner unless it is a
    /// member.
    pub(crate) async fn handle_join(&self, request: JoinRequest) -> Result<(), CallFailure> {
        if self.admit(&request)? == JoinStep::Accept {
            return Ok(());
        }

        // The metadata and the membership may change during the wait for the lock.
        let replica = replica_of(request.0.node);
        let mut step = Ok(JoinStep::Accept);
        let decide = |_: &GroupStatus| {
            step = self.admit(&request);
            match step.as_ref().ok()? {
                JoinStep::Accept => None,
                JoinStep::RemoveLearner => Some(MemberChange::Remove(replica)),
                JoinStep::AddLearner => Some(MemberChange::AddLearner(replica)),
            }
        };
        let proposed = self.writer.change_members(decide).await;

        match (step?, proposed) {
            (JoinStep::RemoveLearner, _) => {
                let reason = "removing the learner of this node's previous directory";
                Err(CallFailure::new(NOT_CONTROLLER, reason))
            }
            (_, Ok(_)) => Ok(()),
            (_, Err(MemberChangeError::Rejected(ProposeError::TooManyMembers { count, .. }))) => {
                let reason = format!(
                    "the cluster has {count} nodes, which is the maximum; remove one with \
                     `millrace cluster remove`, then start this one again"
                );
                Err(CallFailure::new(JOIN_REJECTED, reason))
            }
            (_, Err(error)) => Err(CallFailure::new(NOT_CONTROLLER, error.to_string())),
        }
    }

    /// Checks a join request and notes the node's address. Only the leader decides on a step.
    fn admit(&self, Extended(join, supported): &JoinRequest) -> Result<JoinStep, CallFailure> {
        let image = self.writer.latest();
        let is_temporary = supported.unwrap_or(FormatVersion::V1) >= image.format_version()
            && !image.is_barred_directory(join.node, join.directory);
        let code = if is_temporary { ID_IN_USE } else { JOIN_REJECTED };
        join.check(&image, *supported).map_err(|reason| CallFailure::new(code, reason))?;
        let address = NodeAddress {
            host: join.peer.0.clone(),
            port: join.peer.1,
            directory: Some(join.directory.0),
        };
        if let Some(connections) = self.peers.connections() {
            // The node's address may have changed since its last run.
            connections.set_node(join.node.0, address);
        }
        let status = self.raft.status(METADATA_GROUP).filter(|_| self.writer.leads_metadata());
        let status = status.ok_or_else(|| {
            CallFailure::new(NOT_CONTROLLER, "this node is not the metadata leader")
        })?;
        Ok(self.joiners.borrow_mut().admit(join, &image, &status.membership, Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use raft_group::{MEMBERS_MAX, Membership};

    use crate::ClusterShard;

    use crate::messages::JOIN_REJECTED;
    use crate::peers::Extended;
    use controller::Join;
    use metadata::{FormatVersion, MetadataRecord};
    use metadata::{METADATA_GROUP, NodeId, TopicId, replica_of};
    use replica::fixture::on_a_shard;

    #[test]
    fn a_node_that_is_older_than_the_finalized_format_is_rejected_with_the_remedy() {
        on_a_shard(|bench| async move {
            let shard = &ClusterShard::new(&bench.shard);
            let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V2 };
            shard.metadata_writer.annotate(|image| image.apply(&finalize).is_ok());
            let (node, directory) = (NodeId(2), TopicId([9; 16]));
            let join = Join { node, directory, peer: ("h".to_owned(), 1), shards: 1 };
            let rejected =
                shard.formation.handle_join(Extended(join.clone(), None)).await.unwrap_err();
            assert_eq!(rejected.code, JOIN_REJECTED);
            assert!(rejected.reason.ends_with("only supports version 1; upgrade it"));
            let current =
                shard.formation.handle_join(Extended(join, Some(FormatVersion::V2))).await;
            assert_ne!(current.unwrap_err().code, JOIN_REJECTED);
        });
    }

    #[test]
    fn a_node_over_the_member_limit_is_rejected_with_the_remedy() {
        on_a_shard(|bench| async move {
            let shard = &ClusterShard::new(&bench.shard);
            let nodes = MEMBERS_MAX as i32;
            let learners = (2..=nodes).map(|node| replica_of(NodeId(node))).collect();
            let first = Membership::of_voters([replica_of(NodeId(1))]);
            let members = Membership { learners, ..first };
            bench.shard.raft.create_group(METADATA_GROUP, members).unwrap();
            bench.run_until(|| shard.metadata_writer.leads_metadata()).await;
            let (node, directory) = (NodeId(nodes + 1), TopicId([9; 16]));
            let join = Join { node, directory, peer: ("h".to_owned(), 1), shards: 1 };
            let rejected = shard.formation.handle_join(Extended(join, None)).await.unwrap_err();
            assert_eq!(rejected.code, JOIN_REJECTED);
            let reason = rejected.reason;
            assert!(
                reason.contains("has 500 nodes") && reason.contains("cluster remove"),
                "{reason}"
            );
        });
    }
}
