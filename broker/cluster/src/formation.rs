//! Cluster formation: the cluster id, the initial voters, and nodes that join as learners.
//!
//! All voters in `controller.quorum.voters` create the metadata group with the same membership
//! (`founding.rs`). Without configured voters, a `standalone` node creates the group alone; any
//! other node finds the cluster through `controller.quorum.bootstrap.servers` and starts from the
//! group's initial voters. The first leader commits a cluster id: that of its data directory if
//! there is one, else a random one. Each node stores the id that it learns from the log, and exits
//! with an error if its directory has a different id. The leader adds each node that is not a voter
//! as a learner.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use context::Sharded;
use controller::{JoinStep, Joiners, form_cluster};
use metadata::{Image, METADATA_GROUP, METADATA_SHARD, NodeId};
use raft_group::{ConfChange, MemberChange, Membership, ProposeError};
use replica::{node_of, replica_of};
use rpc::{CallFailure, NodeAddress};
use runtime::task::Class;
use runtime::time::{Instant, sleep};

use crate::cluster_state::Cluster;
use crate::founding::{self, Beginning};
use crate::messages::{ClusterView, JOIN_REJECTED, Join, NOT_CONTROLLER, decode_extended};
use crate::shard::ClusterShard;
use crate::startup::StartError;

/// Delay before cluster formation is retried because another entry was appended first.
const FORM_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Forms the cluster and admits nodes to it.
#[derive(Clone, Copy)]
pub struct ClusterFormation<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ClusterFormation<'_> {
    /// The initial members of the metadata group: the configured voters, this node alone, or the
    /// initial voters of the cluster that it joins. In the last case, waits until the cluster is
    /// found.
    pub(crate) async fn first_metadata_members(self) -> Result<Membership, StartError> {
        let quorum = &self.shard.node.config.quorum;
        let me = self.shard.node.node_id();
        let of = |voters: Vec<NodeId>| Membership::of_voters(voters.into_iter().map(replica_of));
        let formed = if !quorum.is_clustered() {
            return Ok(of(vec![me]));
        } else if !quorum.voters.is_empty() {
            match founding::find_or_found(self.shard).await? {
                Beginning::Join(formed) => formed,
                Beginning::Found(voters) => return Ok(of(voters)),
            }
        } else if !quorum.standalone {
            self.shard.registration().find_first_voters().await?
        } else if let Some(formed) = self.shard.registration().find_formed_cluster().await? {
            // A node that lost its directory must not form a second cluster.
            formed
        } else {
            return Ok(of(vec![me]));
        };
        if formed == [me] {
            let text = format!(
                "node.id={} founded this cluster, but its data directory is missing; choose \
                 another node.id",
                me.0
            );
            return Err(StartError::Metadata(text));
        }
        Ok(of(formed))
    }

    /// Handles `BuiltInMethod::FindLeader`.
    pub(crate) fn cluster_view(self) -> ClusterView {
        let image = self.shard.metadata_writer().latest();
        let first = image.groups.get(&METADATA_GROUP).filter(|_| !image.cluster_id.is_empty());
        let mut nodes: BTreeMap<NodeId, (String, u16)> = BTreeMap::new();
        for voter in &self.shard.node.config.quorum.voters {
            let address = (voter.address.host.clone(), voter.address.port);
            nodes.insert(NodeId(voter.node_id), address);
        }
        for (id, node) in &image.nodes {
            if let Some(link) = &node.link {
                nodes.insert(*id, (link.peer.0.to_string(), link.peer.1));
            }
        }
        for (id, (host, port)) in &mut nodes {
            // Prefer the last known address: it may have changed since the metadata was written.
            let state = self.shard.cluster().and_then(|cluster| cluster.peers.node_state(id.0));
            if let Some(NodeAddress { host: at, port: on, .. }) = state.map(|state| state.address) {
                (*host, *port) = (at, on);
            }
        }
        ClusterView {
            leader: self.shard.leases().metadata_leader(),
            first_voters: first.map(|group| group.voters.to_vec()).unwrap_or_default(),
            nodes: nodes.into_iter().map(|(id, (host, port))| (id, host, port)).collect(),
        }
    }

    /// Commits the cluster id and the metadata group, if missing; a new metadata leader's first
    /// step.
    async fn begin_cluster(self) {
        let members = self.shard.raft.status(METADATA_GROUP).map(|status| status.membership.voters);
        let voters: Vec<NodeId> = members.into_iter().flatten().filter_map(node_of).collect();
        let own = self.shard.node.identity.get().map(|identity| identity.cluster_id.clone());
        let random = || URL_SAFE_NO_PAD.encode(runtime::random::uuid_bytes());
        let new_id = move || own.filter(|id| !id.is_empty()).unwrap_or_else(random);
        let begin = move |image: &Image| form_cluster(image, voters, new_id);
        while let Err(error) = self.shard.controller().change_metadata(begin.clone()).await {
            if !self.shard.controller().leads_metadata() {
                tracing::info!(%error, "another leader will form the cluster");
                return;
            }
            sleep(FORM_RETRY_DELAY).await;
        }
    }

    /// Handles a join request: adds the node to the metadata group as a learner unless it is a
    /// member.
    pub(crate) fn handle_join(self, body: &Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let rejected = |reason: String| CallFailure::new(NOT_CONTROLLER, reason);
        let (join, supported): (Join, _) = decode_extended(body)?;
        let image = self.shard.metadata_writer().latest();
        join.check(&image, supported).map_err(|reason| CallFailure::new(JOIN_REJECTED, reason))?;
        let replica = replica_of(join.node);
        let address = NodeAddress {
            host: join.peer.0.clone(),
            port: join.peer.1,
            directory: Some(join.directory.0),
        };
        if let Some(cluster) = self.shard.cluster() {
            // The node's address may have changed since its last run.
            cluster.peers.set_node(join.node.0, address);
        }
        let status = self.shard.raft.status(METADATA_GROUP);
        let status = status.filter(|_| self.shard.controller().leads_metadata());
        let status =
            status.ok_or_else(|| rejected("this node is not the metadata leader".into()))?;
        let admit = |joiners: &mut Joiners| {
            joiners.admit(&join, &image, &status.membership, Instant::now())
        };
        let step = match self.shard.cluster() {
            Some(cluster) => admit(&mut cluster.joining.borrow_mut()),
            None => admit(&mut Joiners::default()),
        };
        match step {
            JoinStep::Accept => return Ok(Vec::new()),
            JoinStep::RemoveLearner => {
                let change = ConfChange { changes: vec![MemberChange::Remove(replica)] };
                let _ = self.shard.raft.propose_conf_change(METADATA_GROUP, &change);
                return Err(rejected(
                    "removing the learner of this node's previous directory".into(),
                ));
            }
            JoinStep::AddLearner => {}
        }
        let change = ConfChange { changes: vec![MemberChange::AddLearner(replica)] };
        match self.shard.raft.propose_conf_change(METADATA_GROUP, &change) {
            Ok(_) => Ok(Vec::new()),
            Err(ProposeError::TooManyMembers { count, .. }) => {
                let reason = format!(
                    "the cluster has {count} nodes, which is the maximum; remove one with \
                     `millrace cluster remove`, then start this one again"
                );
                Err(CallFailure::new(JOIN_REJECTED, reason))
            }
            Err(error) => Err(rejected(error.to_string())),
        }
    }
}

impl Cluster {
    /// Called on the metadata shard when this node becomes the leader of the metadata group.
    pub(crate) fn on_metadata_leadership(self: &Rc<Self>, shard: &Rc<ClusterShard>) {
        assert_eq!(shard.id, METADATA_SHARD, "only the metadata shard acts for its node");
        self.heard.take();
        shard.spawn(Class::Latency, |shard| async move { shard.formation().begin_cluster().await });
    }
}

#[cfg(test)]
mod tests {
    use raft_group::{MEMBERS_MAX, Membership};

    use crate::ClusterShard;

    use crate::messages::{JOIN_REJECTED, Join, encode};
    use metadata::{FormatVersion, MetadataRecord};
    use metadata::{METADATA_GROUP, NodeId, TopicId};
    use replica::fixture::on_a_shard;
    use replica::replica_of;

    #[test]
    fn a_node_that_is_older_than_the_finalized_format_is_rejected_with_the_remedy() {
        on_a_shard(|bench| async move {
            let shard = &ClusterShard::new(&bench.shard);
            let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V2 };
            shard.metadata_writer().annotate(|image| image.apply(&finalize).is_ok());
            let (node, directory) = (NodeId(2), TopicId([9; 16]));
            let join = Join { node, directory, peer: ("h".to_owned(), 1), shards: 1 };
            let rejected = shard.formation().handle_join(&encode(&join)).unwrap_err();
            assert_eq!(rejected.code, JOIN_REJECTED);
            assert!(rejected.reason.ends_with("only supports version 1; upgrade it"));
            let current = shard.formation().handle_join(&encode(&(join, FormatVersion::V2)));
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
            shard.raft.create_group(METADATA_GROUP, members).unwrap();
            bench.run_until(|| shard.controller().leads_metadata()).await;
            let (node, directory) = (NodeId(nodes + 1), TopicId([9; 16]));
            let join = Join { node, directory, peer: ("h".to_owned(), 1), shards: 1 };
            let rejected = shard.formation().handle_join(&encode(&join)).unwrap_err();
            assert_eq!(rejected.code, JOIN_REJECTED);
            let reason = rejected.reason;
            assert!(
                reason.contains("has 500 nodes") && reason.contains("cluster remove"),
                "{reason}"
            );
        });
    }
}
