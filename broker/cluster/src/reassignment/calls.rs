//! The peer calls of a reassignment, and the handlers that respond without waiting.

use std::rc::Rc;

use bytes::Bytes;
use context::{Sharded, run_to_completion};
use metadata::{Image, NodeId, PartitionId, TopicId};
use rpc::{CallError, CallFailure, PeerId};
use runtime::shards::ShardId;
use serde::{Deserialize, Serialize};

use crate::catch_up::PartitionCopy;
use crate::messages::{
    COMPLETE_COPIES, DESCRIBE_PARTITION, REASSIGNMENT_PROGRESS, SEAL_PARTITIONS, UNAVAILABLE,
    decode_call, encode,
};
use crate::shard::ClusterShard;

/// Identifies one reassignment in a call.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ReassignmentRef {
    pub topic: TopicId,
    pub index: i32,
    /// Index of the metadata entry that began it.
    pub id: u64,
    /// Index of the metadata entry that sealed it; 0 if it is not sealed.
    pub sealed: u64,
}

impl ReassignmentRef {
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: self.topic, index: self.index }
    }
}

/// The response to [`SEAL_PARTITIONS`] for one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SealedAt {
    pub end: i64,
    pub leader_epoch: i32,
    /// The old group's log up to this entry contains everything about the partition. A replica in
    /// both groups that has all batches may still lack a later entry that advances the log start
    /// offset.
    pub entry: u64,
}

/// Sends and handles the peer calls of reassignments.
#[derive(Clone, Copy)]
pub struct ReassignmentCalls<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReassignmentCalls<'_> {
    /// Handles the reassignment calls.
    pub(crate) async fn handle_reassignment_call(
        self,
        method: u16,
        body: Bytes,
    ) -> Result<Vec<Bytes>, CallFailure> {
        let response = match method {
            REASSIGNMENT_PROGRESS => encode(&self.near_copies(decode_call(&body)?)),
            SEAL_PARTITIONS => {
                encode(&self.shard.reassignment_copier().sealed_ends(decode_call(&body)?).await)
            }
            COMPLETE_COPIES => {
                encode(&self.shard.reassignment_copier().complete_copies(decode_call(&body)?).await)
            }
            DESCRIBE_PARTITION => {
                let copy = self.describe_led(decode_call(&body)?)?;
                // With `memory` durability, a crash could lose batches on the leader that the copy
                // keeps.
                let all_durable = self.shard.raft.all_durable().await;
                all_durable.map_err(|error| CallFailure::new(UNAVAILABLE, error.to_string()))?;
                encode(&copy)
            }
            other => return Err(CallFailure::unknown_method(other)),
        };
        Ok(vec![response])
    }

    /// Calls a shard of any node, including this one.
    pub(super) async fn ask_shard(
        self,
        node: NodeId,
        shard: ShardId,
        method: u16,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        if node != self.shard.node.node_id() {
            return self
                .shard
                .copier()
                .call_peer(PeerId { node: node.0, shard }, method, body)
                .await;
        }
        if usize::from(shard.0) >= self.shard.count {
            // The metadata has this node's previous shard count until it registers again.
            let failure = CallFailure::new(UNAVAILABLE, format!("there is no shard {shard} here"));
            return Err(CallError::Failed(failure));
        }
        // Like a remote call, the handler runs to completion even if the caller gives up.
        let here = self.shard.clone();
        let work = async move {
            here.on(shard, move |there| async move {
                there.reassignment_calls().handle_reassignment_call(method, body).await
            })
            .await
        };
        let response = run_to_completion(work).await;
        let mut parts = response.map_err(CallError::Failed)?;
        Ok(parts.pop().unwrap_or_default())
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
                return self.shard.replicas.partition(id).is_some()
                    && !self.is_far_lagging(&image, id);
            }
            let progress = copy_progress.as_ref().and_then(|copy_progress| copy_progress.get(&id));
            progress.is_some_and(|progress| progress.id == asked.id && progress.near)
        };
        asked.iter().map(is_near).collect()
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
        let partition = partition.filter(|partition| partition.state.borrow().leads);
        let partition = partition.ok_or_else(|| CallFailure::new(UNAVAILABLE, "not the leader"));
        partition.map(|partition| PartitionCopy::of(&partition))
    }
}
