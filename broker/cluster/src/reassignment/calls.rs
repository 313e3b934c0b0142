//! The peer calls with which the driver advances reassignments.

use std::rc::Rc;
use std::time::Duration;

use context::{ShardContext, run_to_completion};
use futures_util::future::join_all;
use metadata::{Image, NodeId, PartitionId, RaftGroupId, ReassignmentState, TopicId};
use rpc::{CallError, CallFailure, PeerId};
use runtime::shards::ShardId;
use runtime::time::timeout;
use serde::{Deserialize, Serialize};

use crate::messages::UNAVAILABLE;
use crate::{Method, PeerCall, Peers};

/// Timeout of one call to another node.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Identifies one reassignment in a call.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ReassignmentRef {
    /// The partition's topic.
    pub topic: TopicId,
    /// The partition's index.
    pub index: i32,
    /// Index of the metadata entry that began it.
    pub id: u64,
    /// Index of the metadata entry that sealed it; 0 if it is not sealed.
    pub sealed: u64,
}

impl ReassignmentRef {
    pub(super) fn new(id: PartitionId, of: &ReassignmentState) -> ReassignmentRef {
        let sealed = of.sealed.unwrap_or_default();
        ReassignmentRef { topic: id.topic, index: id.index, id: of.id, sealed }
    }

    /// The partition that is reassigned.
    pub fn partition(&self) -> PartitionId {
        PartitionId { topic: self.topic, index: self.index }
    }
}

/// The response to [`SealPartitions`] for one partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SealedAt {
    /// Its end offset.
    pub end: i64,
    /// Its leader epoch.
    pub leader_epoch: i32,
    /// The old group's log up to this entry contains everything about the partition. A replica in
    /// both groups that has all batches may still lack a later entry that advances the log start
    /// offset.
    pub entry: u64,
}

/// Asks which of these reassignments have nearly caught up.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReassignmentProgress(pub Vec<ReassignmentRef>);

impl PeerCall for ReassignmentProgress {
    const METHOD: Method = Method::ReassignmentProgress;
    type Response = Vec<bool>;
}

/// Asks for the ends of sealed partitions; those that the shard does not lead have none.
#[derive(Debug, Serialize, Deserialize)]
pub struct SealPartitions(pub Vec<ReassignmentRef>);

impl PeerCall for SealPartitions {
    const METHOD: Method = Method::SealPartitions;
    type Response = Vec<Option<SealedAt>>;
}

/// Completes the copies of sealed partitions, and asks which are durable up to their ends.
#[derive(Debug, Serialize, Deserialize)]
pub struct CompleteCopies(pub Vec<(ReassignmentRef, SealedAt)>);

impl PeerCall for CompleteCopies {
    const METHOD: Method = Method::CompleteCopies;
    type Response = Vec<bool>;
}

/// A shard of a node.
pub(super) type Host = (NodeId, ShardId);

/// The shard of a registered node that hosts `group`, or would.
pub(super) fn host_of(image: &Image, node: NodeId, group: RaftGroupId) -> Option<Host> {
    let shard = || metadata::hosting_shard(group, image.shards_of(node));
    image.nodes.contains_key(&node).then(|| (node, shard()))
}

/// Sends the calls concurrently; `None` for each that fails or times out.
pub(super) async fn ask_all<Q, C: PeerCall>(
    peers: &Rc<Peers>,
    here: &ShardContext,
    call: fn(Q) -> C,
    asked: Vec<(Host, Q)>,
    time_limit: Duration,
) -> Vec<Option<C::Response>> {
    let asks = asked.into_iter().map(|((node, shard), body)| async move {
        let response = timeout(time_limit, ask_shard(peers, here, node, shard, call(body)));
        let response = response.await.inspect_err(|_| {
            tracing::debug!(node = node.0, "reassignment call timed out");
        });
        let response = response.ok()?.inspect_err(|error| {
            tracing::debug!(node = node.0, %error, "reassignment call failed");
        });
        response.ok()
    });
    join_all(asks).await
}

/// Calls a shard of any node, including this one.
async fn ask_shard<C: PeerCall>(
    peers: &Rc<Peers>,
    here: &ShardContext,
    node: NodeId,
    shard: ShardId,
    call: C,
) -> Result<C::Response, CallError> {
    if node != here.node.node_id() {
        return peers.call_remote(PeerId { node: node.0, shard }, call, CALL_TIMEOUT).await;
    }
    if usize::from(shard.0) >= here.count {
        // The metadata has this node's previous shard count until it registers again.
        let failure = CallFailure::new(UNAVAILABLE, format!("there is no shard {shard} here"));
        return Err(CallError::Failed(failure));
    }
    // Like a remote call, the handler runs to completion even if the caller gives up.
    let peers = peers.clone();
    run_to_completion(async move { peers.call_local(shard, call).await })
        .await
        .map_err(CallError::Failed)
}
