//! Announces this node's offline replicas to the other nodes.
//!
//! Lives on: the metadata shard. Each announcement holds the complete set, so a later one corrects
//! any that was lost. It is a call rather than a one-way message because older versions tolerate
//! only unknown calls.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::timeout;

use super::messages::{OFFLINE_REPLICAS, decode_call, encode};
use crate::ids::{NodeId, PartitionId, RaftGroupId};
use crate::shard::{METADATA_SHARD, Shard};

/// The pause between announcements while a replica is offline or a node missed the last one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause otherwise.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Offline partitions with the numbers of their Raft groups.
type Announcement = Vec<(PartitionId, u64)>;

/// Runs for the life of the metadata shard.
pub(super) async fn run_announcer_loop(shard: Rc<Shard>) {
    let Some(cluster) = shard.cluster().cloned() else { return };
    let mut pause = INTERVAL;
    loop {
        let _ = timeout(pause, shard.offline.announce.notified()).await;
        if !cluster.is_registered() {
            continue;
        }
        let image = shard.metadata_writer().latest();
        let offline = image.offline.of(image.node).iter();
        let offline: Announcement = offline.map(|(id, group)| (*id, group.0)).collect();
        let body = encode(&offline);
        let others = image.live_nodes().filter(|(node, _)| node.0 != image.node.0);
        let calls = others.map(|(node, _)| {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            cluster.peers.call(peer, OFFLINE_REPLICAS, vec![body.clone()], CALL_TIMEOUT)
        });
        let responses = join_all(calls).await;
        let reached_all =
            responses.iter().all(|it| matches!(it, Ok(_) | Err(CallError::Failed(_))));
        pause = if offline.is_empty() && reached_all { IDLE_INTERVAL } else { INTERVAL };
    }
}

/// Handles [`OFFLINE_REPLICAS`].
pub(super) fn receive(
    shard: &Rc<Shard>,
    from: PeerId,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let offline: Announcement = decode_call(body)?;
    let offline = offline.into_iter().map(|(id, group)| (id, RaftGroupId(group)));
    shard.publish_offline(NodeId(from.node), offline.collect());
    Ok(Vec::new())
}
