//! Announces this node's offline replicas to the other nodes.
//!
//! Lives on: the metadata shard. Each announcement holds the complete set, so a later one corrects
//! any that was lost. It is a call rather than a one-way message because older versions tolerate
//! only unknown calls. In a large cluster, the relay of leaders takes the place of repeating an
//! empty set.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, LeaderRelay, MetadataWriter, Method, PeerCall, Peers};
use context::{Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{METADATA_SHARD, NodeId, OfflineSet, PartitionId, RaftGroupId};
use replica::Membership;
use rpc::{CallError, PeerId};
use runtime::shards::ShardId;
use runtime::sync::Notify;
use runtime::task::Class;
use runtime::time::{Instant, timeout};
use serde::{Deserialize, Serialize};

/// The pause between announcements while a replica is offline or a node missed the last one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause otherwise.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The caller's offline partitions, with the numbers of their Raft groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Announcement(Vec<(PartitionId, u64)>);

impl PeerCall for Announcement {
    const METHOD: Method = Method::OfflineReplicas;
    type Response = ();
}

/// Exchanges the offline replicas of this node for those of the others.
pub(crate) struct OfflineAnnouncer {
    by_shard: RefCell<BTreeMap<ShardId, OfflineSet>>,
    /// Wakes the announcer.
    changed: Notify,
    shard: ShardContext,
    membership: Membership,
    peers: Rc<Peers>,
    metadata_writer: Rc<MetadataWriter>,
    relay: Rc<LeaderRelay>,
}

impl Sharded for OfflineAnnouncer {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl OfflineAnnouncer {
    pub(crate) fn new(cluster: &ClusterShard) -> Rc<OfflineAnnouncer> {
        let replicas = &cluster.replicas;
        let part = replicas.shard.router.register(OfflineAnnouncer {
            by_shard: RefCell::default(),
            changed: Notify::new(),
            shard: replicas.shard.clone(),
            membership: replicas.membership.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
            relay: cluster.relay.clone(),
        });
        if replicas.shard.id == METADATA_SHARD {
            cluster.peers.register_fallible(&part, async |Announcement(offline), part, from| {
                let offline = offline.into_iter().map(|(id, group)| (id, RaftGroupId(group)));
                part.metadata_writer.publish_offline(NodeId(from.node), offline.collect());
                Ok(())
            });
        }
        part
    }

    /// Starts announcing, if this is the metadata shard.
    pub(crate) fn start(self: &Rc<Self>) {
        if self.shard.id == METADATA_SHARD {
            self.spawn(Class::Latency, Self::run_announcer_loop);
        }
    }

    async fn run_announcer_loop(self: Rc<Self>) {
        let (mut pause, started) = (INTERVAL, Instant::now());
        loop {
            let is_repeated = timeout(pause, self.changed.notified()).await.is_err();
            if !self.may_announce() {
                continue;
            }
            let image = self.metadata_writer.latest();
            let offline = image.offline.of(image.node).iter();
            let offline: Vec<_> = offline.map(|(id, group)| (*id, group.0)).collect();
            // A new cluster needs a moment to finalize the format version that allows the relay.
            let is_starting = self.relay.is_large(&image) && started.elapsed() < IDLE_INTERVAL;
            if offline.is_empty() && is_repeated && (is_starting || self.relay.relays(true)) {
                continue;
            }
            let others = image.live_nodes().filter(|(node, _)| node.0 != image.node.0);
            let calls = others.map(|(node, _)| {
                let peer = PeerId { node: node.0, shard: METADATA_SHARD };
                self.peers.call_remote(peer, Announcement(offline.clone()), CALL_TIMEOUT)
            });
            let responses = join_all(calls).await;
            // A fenced node is not called, and may return with an earlier set.
            let reached_all = image.brokers().all(|(_, node)| !node.fenced)
                && responses.iter().all(|it| matches!(it, Ok(_) | Err(CallError::Failed(_))));
            pause = if offline.is_empty() && reached_all { IDLE_INTERVAL } else { INTERVAL };
        }
    }

    /// Publishes and announces the offline replicas of this shard.
    pub(crate) fn report(self: &Rc<Self>, offline: OfflineSet) {
        let from = self.shard.id;
        self.send_to(METADATA_SHARD, move |there| there.record(from, offline));
    }

    fn record(&self, from: ShardId, offline: OfflineSet) {
        let is_first = self.by_shard.borrow_mut().insert(from, offline).is_none();
        let all: OfflineSet = self.by_shard.borrow().values().flat_map(OfflineSet::clone).collect();
        // A healthy start is no news, and would cost a large cluster a call between any two nodes.
        if !is_first || !all.is_empty() {
            self.changed.notify_one();
        }
        self.metadata_writer.publish_offline(self.shard.node.node_id(), all);
        if self.has_all_reports() {
            self.relay.note_offline_known();
        }
    }

    fn has_all_reports(&self) -> bool {
        self.by_shard.borrow().len() == self.shard.count
    }

    /// An incomplete set would tell the other nodes that the missing replicas are online again.
    fn may_announce(&self) -> bool {
        self.membership.is_registered() && self.has_all_reports()
    }
}

#[cfg(test)]
mod tests {
    use replica::fixture::on_two_shards;

    use super::*;

    #[test]
    fn a_node_announces_nothing_until_every_shard_has_reported() {
        on_two_shards(|shard| async move {
            let announcer = OfflineAnnouncer::new(&ClusterShard::new(&shard));
            shard.membership.set_registered();
            for id in [ShardId(0), ShardId(1)] {
                assert!(!announcer.may_announce());
                announcer.record(id, OfflineSet::new());
            }
            assert!(announcer.may_announce());
        });
    }
}
