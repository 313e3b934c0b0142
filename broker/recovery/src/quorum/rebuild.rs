//! Executes a rebuild, on the node that becomes the only voter.
//!
//! Lives on: the metadata shard. The new metadata is durable before the Raft log restarts. After a
//! crash in between it is the most complete metadata, so the next rebuild continues from it.

use std::collections::BTreeSet;
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use cluster::unclean::RecoveryError;
use cluster::{ClusterShard, MetadataWriter, Peers};
use futures_util::future::try_join_all;
use metadata::{METADATA_GROUP, METADATA_SHARD, NodeId, encode_records, replica_of};
use raft_group::RaftIndex;
use replica::{Checkpointer, Raft};
use runtime::sync::Semaphore;

use super::calls::{GiveUp, RebuildQuorum, peer};
use super::survey::{QuorumPlan, QuorumSurveyor, directories};

const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Rebuilds the metadata quorum.
pub(crate) struct QuorumRebuilder {
    surveyor: Rc<QuorumSurveyor>,
    raft: Rc<Raft>,
    checkpointer: Rc<Checkpointer>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    one_at_a_time: Semaphore,
}

impl QuorumRebuilder {
    pub fn new(cluster: &ClusterShard, surveyor: &Rc<QuorumSurveyor>) -> Rc<QuorumRebuilder> {
        let ClusterShard { replicas, peers, metadata_writer: writer, given_up, .. } = cluster;
        let (raft, checkpointer) = (&replicas.raft, &replicas.checkpointer);
        let part = Rc::new(context::part!(QuorumRebuilder: surveyor, raft, checkpointer, peers,
            writer; one_at_a_time: Semaphore::new(1)));
        if replicas.shard.id == METADATA_SHARD {
            peers.register(given_up, async |GiveUp(lost), given_up| {
                given_up.add(lost).await.map_err(|error| error.to_string())
            });
            peers.register(&part, async |RebuildQuorum(lost), part| {
                part.rebuild(&lost).await.map_err(|error| error.to_string())
            });
        }
        part
    }

    async fn rebuild(&self, lost: &BTreeSet<NodeId>) -> Result<(), Box<dyn Error>> {
        let _lock = self.one_at_a_time.acquire(1).await;
        let Some(first) = self.surveyor.plan(lost).await? else { return Ok(()) };
        try_join_all(first.image.nodes.keys().map(|node| self.give_up(*node, &first))).await?;
        let Some(plan) = self.surveyor.plan(lost).await? else { return Ok(()) };
        let QuorumPlan { image, source, voter, .. } = plan;
        if voter != image.node || !image.nodes.keys().eq(first.image.nodes.keys()) {
            return Err("the cluster has changed since the plan; repeat the command".into());
        }
        self.writer.applied().replace(&encode_records(&image.to_records()), image.index)?;
        self.checkpointer.checkpoint_metadata().await?;
        let learners = image.nodes.keys().copied().filter(|node| *node != voter).map(replica_of);
        self.raft.restart_group(METADATA_GROUP, RaftIndex(image.index), learners.collect())?;
        self.raft.ready(METADATA_GROUP).await?;
        tracing::warn!(
            expelled = ?Vec::from_iter(lost.iter().map(|node| node.0)),
            source = source.0,
            "rebuilt the metadata quorum; this node is its only voter"
        );
        Ok(())
    }

    async fn give_up(&self, node: NodeId, plan: &QuorumPlan) -> Result<(), String> {
        let call = GiveUp(directories(&plan.image, &plan.lost));
        let response = self.peers.call(peer(node), call, GIVE_UP_TIMEOUT).await;
        let stored = response.ok_or_else(|| RecoveryError::Silent { node: node.0 }.to_string())?;
        stored.map_err(|error| format!("node {} cannot write to its drives: {error}", node.0))
    }
}
