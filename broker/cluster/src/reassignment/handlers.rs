//! Serves the peer calls of a reassignment.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use context::Sharded;
use futures_util::future::join_all;
use metadata::{Image, PartitionId, TopicId};
use rpc::CallFailure;
use runtime::shards::ShardId;

use super::calls::{
    CompleteCopies, ReassignmentProgress, ReassignmentRef, SealPartitions, SealedAt,
};
use crate::catch_up::PartitionCopy;
use crate::messages::{UNAVAILABLE, decode_call, encode};
use crate::shard::ClusterShard;

/// Handles the peer calls of reassignments.
#[derive(Clone, Copy)]
pub struct ReassignmentCalls<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReassignmentCalls<'_> {
    /// Serves the driver's calls on this shard.
    pub(crate) fn register(self) {
        let (peers, shard) = (&self.shard.peers, self.shard);
        peers.register(shard, async |call: ReassignmentProgress, shard: Rc<ClusterShard>| {
            let near = |there: Rc<ClusterShard>, asked| async move {
                there.reassignment_calls().near_copies(asked)
            };
            shard.reassignment_calls().ask_holders(call.0, ReassignmentRef::partition, near).await
        });
        peers.register(shard, async |call: SealPartitions, shard: Rc<ClusterShard>| {
            shard.reassignment_copier().sealed_ends(call.0).await
        });
        peers.register(shard, async |call: CompleteCopies, shard: Rc<ClusterShard>| {
            shard.reassignment_calls().complete(call.0).await
        });
    }

    async fn complete(self, asked: Vec<(ReassignmentRef, SealedAt)>) -> Vec<bool> {
        // The shard that will receive a partition must know where it comes from.
        let seals: Vec<ReassignmentRef> = asked.iter().map(|(seal, _)| *seal).collect();
        let known = self.shard.reassignment_copier().check_seals(&seals).await;
        let complete = |there: Rc<ClusterShard>, asked| async move {
            there.reassignment_copier().complete_copies(asked).await
        };
        let complete = self.ask_holders(asked, |(seal, _)| seal.partition(), complete).await;
        known.iter().zip(complete).map(|(known, it)| *known && it).collect()
    }

    /// Handles [`crate::Method::DescribePartition`].
    pub(crate) async fn describe_partition(self, body: Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let copy = self.describe_led(decode_call(&body)?)?;
        // With `memory` durability, a crash could lose batches on the leader that the copy keeps.
        let all_durable = self.shard.raft.all_durable().await;
        all_durable.map_err(|error| CallFailure::new(UNAVAILABLE, error.to_string()))?;
        Ok(vec![if copy.remote.is_set() { encode(&(&copy, copy.remote)) } else { encode(&copy) }])
    }

    /// Puts a question about each partition to the shard that holds this node's replica. Calls
    /// arrive on the shard of the new group, which may be another.
    async fn ask_holders<Q: Send + 'static, Fut: Future<Output = Vec<bool>> + 'static>(
        self,
        asked: Vec<Q>,
        partition: impl Fn(&Q) -> PartitionId,
        question: fn(Rc<ClusterShard>, Vec<Q>) -> Fut,
    ) -> Vec<bool> {
        let (image, mut results) = (self.shard.image(), vec![false; asked.len()]);
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<Q>)> = BTreeMap::new();
        for (position, one) in asked.into_iter().enumerate() {
            let id = partition(&one);
            let is_replica =
                image.group_of(id).is_some_and(|it| image.voters(it).contains(&image.node));
            let holder = image.shard_of(id).filter(|_| is_replica).unwrap_or(self.shard.id);
            // An earlier hand-over must end first.
            if !self.shard.replicas.moves().is_moving(id) {
                let (positions, of_shard) = by_shard.entry(holder).or_default();
                positions.push(position);
                of_shard.push(one);
            }
        }
        let calls = by_shard.into_iter().map(|(to, (positions, asked))| async move {
            positions.into_iter().zip(self.shard.on(to, move |there| question(there, asked)).await)
        });
        for (position, result) in join_all(calls).await.into_iter().flatten() {
            results[position] = result;
        }
        results
    }

    /// For each reassignment, whether the local replica has nearly caught up.
    fn near_copies(self, asked: Vec<ReassignmentRef>) -> Vec<bool> {
        let image = self.shard.image();
        let copy_progress = self.shard.cluster().map(|cluster| cluster.copy_progress.borrow());
        let is_near = |asked: &ReassignmentRef| {
            let id = asked.partition();
            if self.shard.replicas.partition(id).is_some_and(|partition| partition.is_offline()) {
                return false;
            }
            if !image.is_adding_replica(id, image.node) {
                // This node is in both groups, and must be able to reach the end of the old group's
                // log soon.
                return self.can_change_group(&image, id) && !self.is_far_lagging(&image, id);
            }
            let progress = copy_progress.as_ref().and_then(|copy_progress| copy_progress.get(&id));
            progress.is_some_and(|progress| progress.id == asked.id && progress.near)
        };
        asked.iter().map(is_near).collect()
    }

    /// Whether this shard has the partition, and nothing would delay a hand-over to another shard:
    /// that waits for checkpoints, and for a compaction in progress.
    fn can_change_group(self, image: &Image, id: PartitionId) -> bool {
        let replicas = &self.shard.replicas;
        let Some(partition) = replicas.partition(id) else { return false };
        let target = image.reassignment_of(id).and_then(|it| image.groups.get(&it.to));
        let stays = target.is_some_and(|target| target.shard == self.shard.id);
        let is_busy = partition.log.is_under_maintenance() || replicas.disk.is_full();
        replicas.checkpointer().is_settled()
            && !replicas.moves().is_moving(id)
            && (stays || !is_busy)
    }

    /// Whether the partition's group is catching up from a snapshot here, or waits for metadata.
    fn is_far_lagging(self, image: &Image, id: PartitionId) -> bool {
        let is_offered =
            |group| self.shard.cluster().is_some_and(|cluster| cluster.is_catching_up(group));
        image.group_of(id).is_some_and(|group| {
            self.shard.replicas.leadership().is_held(group) || is_offered(group)
        })
    }

    /// The state of a partition that this shard leads.
    fn describe_led(self, (topic, index): (TopicId, i32)) -> Result<PartitionCopy, CallFailure> {
        let partition = self.shard.replicas.partition(PartitionId { topic, index });
        let partition = partition.filter(|partition| partition.state.borrow().leads());
        let partition = partition.ok_or_else(|| CallFailure::new(UNAVAILABLE, "not the leader"));
        partition.map(|partition| PartitionCopy::of(&partition))
    }
}
