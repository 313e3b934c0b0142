//! Announces this node's offline replicas to the other nodes.
//!
//! Lives on: the metadata shard. Each announcement holds the complete set, so a later one corrects
//! any that was lost. It is a call rather than a one-way message because older versions tolerate
//! only unknown calls. In a large cluster, the relay of leaders (`leader_relay.rs`) takes the place
//! of repeating an empty set.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId, OfflineSet, PartitionId, RaftGroupId};
use rpc::{CallError, CallFailure, PeerId};
use runtime::shards::ShardId;
use runtime::sync::Notify;
use runtime::time::{Instant, timeout};

use crate::messages::{decode_call, encode};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// The pause between announcements while a replica is offline or a node missed the last one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause otherwise.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Offline partitions with the numbers of their Raft groups.
type Announcement = Vec<(PartitionId, u64)>;

/// The offline replicas of this node; on the metadata shard.
#[derive(Default)]
pub(crate) struct OfflineReports {
    by_shard: RefCell<BTreeMap<ShardId, OfflineSet>>,
    /// Wakes the announcer.
    changed: Notify,
}

/// Runs for the life of the metadata shard.
pub(crate) async fn run_announcer_loop(shard: Rc<ClusterShard>) {
    let Some(cluster) = shard.cluster().cloned() else { return };
    let (mut pause, started) = (INTERVAL, Instant::now());
    loop {
        let is_repeated = timeout(pause, shard.offline_reports.changed.notified()).await.is_err();
        if !shard.replicas.membership.is_registered() {
            continue;
        }
        let image = shard.metadata_writer.latest();
        let offline = image.offline.of(image.node).iter();
        let offline: Announcement = offline.map(|(id, group)| (*id, group.0)).collect();
        // A new cluster needs a moment to finalize the format version that allows the relay.
        let is_starting = shard.relay.is_large(&image) && started.elapsed() < IDLE_INTERVAL;
        if offline.is_empty() && is_repeated && (is_starting || shard.relay.relays(true)) {
            continue;
        }
        let body = encode(&offline);
        let others = image.live_nodes().filter(|(node, _)| node.0 != image.node.0);
        let calls = others.map(|(node, _)| {
            let peer = PeerId { node: node.0, shard: METADATA_SHARD };
            cluster.peers.call(
                peer,
                BuiltInMethod::OfflineReplicas.number(),
                vec![body.clone()],
                CALL_TIMEOUT,
            )
        });
        let responses = join_all(calls).await;
        let reached_all =
            responses.iter().all(|it| matches!(it, Ok(_) | Err(CallError::Failed(_))));
        pause = if offline.is_empty() && reached_all { IDLE_INTERVAL } else { INTERVAL };
    }
}

/// Handles [`BuiltInMethod::OfflineReplicas`].
pub(crate) fn receive(
    shard: &Rc<ClusterShard>,
    from: PeerId,
    body: &Bytes,
) -> Result<Vec<Bytes>, CallFailure> {
    let offline: Announcement = decode_call(body)?;
    let offline = offline.into_iter().map(|(id, group)| (id, RaftGroupId(group)));
    shard.metadata_writer.publish_offline(NodeId(from.node), offline.collect());
    Ok(Vec::new())
}

/// Publishes and announces the offline replicas of this shard.
pub(crate) fn report_offline(shard: &Rc<ClusterShard>, offline: OfflineSet) {
    let from = shard.id;
    shard.send_to(METADATA_SHARD, move |there| {
        let reports = &there.offline_reports;
        reports.by_shard.borrow_mut().insert(from, offline);
        let all = reports.by_shard.borrow().values().flat_map(OfflineSet::clone).collect();
        there.metadata_writer.publish_offline(there.node.node_id(), all);
        reports.changed.notify_one();
    });
}
