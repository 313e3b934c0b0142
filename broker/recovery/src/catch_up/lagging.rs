//! Completes the replicas that reassignments have ended without, because this node was away.
//!
//! Lives on: every shard of a cluster node, one task. The group's entries wait meanwhile
//! (`metadata::LaggingReplicas`), so the copy needs to reach only one state of the leader.
//!
//! Invariant: the metadata stops listing a replica only after a checkpoint has its copy, and only if
//! the partition has not changed its group since the copy began.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{Change, ClusterShard, MetadataWriter, Peers};
use context::{Images, LogRateLimiter, ShardContext, partition_names};
use metadata::{Image, PartitionId, PartitionRecord, RaftGroupId, RedundancyRecord};
use replica::Checkpointer;
use rpc::PeerId;
use runtime::Mutant;
use runtime::time::sleep;

use super::groups::CatchUp;
use crate::copy::{CopyError, PartitionCopier};

const ROUND_INTERVAL: Duration = Duration::from_millis(100);
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Copies what this shard's lagging replicas lack.
pub(crate) struct LaggingCopier {
    catch_up: Rc<CatchUp>,
    copier: Rc<PartitionCopier>,
    shard: ShardContext,
    images: Images,
    checkpointer: Rc<Checkpointer>,
    peers: Rc<Peers>,
    metadata_writer: Rc<MetadataWriter>,
    failure_log: LogRateLimiter,
}

impl LaggingCopier {
    pub(crate) fn new(
        cluster: &ClusterShard,
        catch_up: &Rc<CatchUp>,
        copier: &Rc<PartitionCopier>,
    ) -> Rc<LaggingCopier> {
        Rc::new(LaggingCopier {
            catch_up: catch_up.clone(),
            copier: copier.clone(),
            shard: cluster.replicas.shard.clone(),
            images: cluster.replicas.images.clone(),
            checkpointer: cluster.replicas.checkpointer.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
            failure_log: LogRateLimiter::default(),
        })
    }

    /// Runs as long as the shard.
    pub(crate) async fn run_copy_loop(self: Rc<Self>) {
        loop {
            let due = self.due_groups(&self.images.current());
            if due.is_empty() {
                self.images.next().await;
                continue;
            }

            for (group, ids) in due {
                if let Err(error) = self.complete(group, &ids).await
                    && !matches!(error, CopyError::TooEarly)
                    && self.failure_log.is_due(FAILURE_LOG_INTERVAL)
                {
                    let partitions = partition_names(&self.images.current(), group);
                    tracing::warn!(
                        %group, partitions, %error,
                        "these replicas are out of the ISR until a missed reassignment is copied; will retry"
                    );
                }
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    fn due_groups(&self, image: &Image) -> BTreeMap<RaftGroupId, BTreeSet<PartitionId>> {
        let mut due: BTreeMap<RaftGroupId, BTreeSet<PartitionId>> = BTreeMap::new();
        for (group, id) in image.lagging.on(image.node) {
            if image.shard_of(id) == Some(self.shard.id) && image.lags_in(group, image.node) {
                due.entry(group).or_default().insert(id);
            }
        }
        due
    }

    async fn complete(
        &self,
        group: RaftGroupId,
        ids: &BTreeSet<PartitionId>,
    ) -> Result<(), CopyError> {
        let permit = self.copier.permit.acquire(1).await;
        let before = self.images.current();
        let leader = before.groups.get(&group).and_then(|view| view.leader);
        let leader = leader.filter(|it| *it != before.node).ok_or(CopyError::UnknownNode)?;
        let shard = self.peers.host_on(leader, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: leader.0, shard };

        let mut copied = Vec::new();
        let state = self.catch_up.describe_group(peer, group).await?;
        if state.metadata < before.index {
            // The leader may still have the partition from an earlier stay in this group.
            return Err(CopyError::Metadata(before.index));
        }
        for copy in state.partitions.iter().filter(|copy| ids.contains(&copy.id())) {
            let image = self.images.current();
            if image.unclean.freezes(group, image.node) {
                return Err(CopyError::NotNeeded);
            }
            if is_unmoved(&before, &image, copy.id()) {
                if !Mutant::LaggingReplicaNotCopied.is_on() {
                    self.catch_up.copy_or_skip(peer, copy).await?;
                }
                copied.push(copy.id());
            }
        }
        self.checkpointer.checkpoint_now().await?;
        drop(permit);

        let partitions = copied.len();
        let caught_up = move |image: &Image| {
            let unmoved = copied.into_iter().filter(|id| is_unmoved(&before, image, *id));
            let records = unmoved.map(|id| RedundancyRecord::lagging(id, before.node, false));
            Change { records: records.collect(), response: () }
        };
        let committed = self.metadata_writer.change_metadata(caught_up).await;
        committed.map_err(|error| CopyError::Invalid(error.to_string()))?;
        tracing::info!(%group, partitions, "replicas caught up with reassignments that they had missed");
        Ok(())
    }
}

/// Whether no reassignment of the partition has ended between two images. Each raises its epoch base.
fn is_unmoved(before: &Image, after: &Image, id: PartitionId) -> bool {
    let record = |image: &Image| -> Option<PartitionRecord> {
        image.topic_by_id(id.topic)?.partitions.get(id.index as usize).copied()
    };
    record(before).is_some_and(|it| Some(it) == record(after))
}
