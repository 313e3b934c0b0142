//! Heartbeats and fencing: the leader of the metadata group decides which nodes are alive.
//!
//! Every node's metadata shard sends it a heartbeat twice a second. `controller::Sessions` has the rules.

use std::rc::Rc;
use std::time::Duration;

use controller::HEARTBEAT_INTERVAL_MAX;
use metadata::{Image, METADATA_SHARD, NodeId};
use rpc::PeerId;
use runtime::time::{Instant, sleep};

use crate::cluster_state::Cluster;
use crate::founding::MetadataLog;
use crate::messages::{HEARTBEAT, Heartbeat, encode};
use crate::shard::ClusterShard;

/// Sends heartbeats or, on the metadata leader, checks them; runs as long as the metadata
/// shard.
pub(crate) async fn run_heartbeat_loop(shard: &Rc<ClusterShard>) {
    let Some(cluster) = shard.cluster().cloned() else { return };
    let config = &shard.node.config;
    let every = config.heartbeat_interval.clamp(Duration::from_millis(50), HEARTBEAT_INTERVAL_MAX);
    loop {
        if shard.controller().leads_metadata() {
            check_sessions(shard, &cluster).await;
        } else {
            let beat = encode(&Heartbeat { node: shard.node.node_id() });
            // A lost heartbeat is not retried; the next one replaces it.
            for node in heartbeat_targets(shard) {
                let peer = PeerId { node: node.0, shard: METADATA_SHARD };
                let _ = cluster.peers.send(peer, HEARTBEAT, vec![beat.clone()]);
            }
        }
        sleep(every).await;
    }
}

/// The metadata leader. Without one, the voters: one of them may have come back with an empty
/// directory, and learns of its old cluster only by being dialled (`predecessor.rs`).
fn heartbeat_targets(shard: &Rc<ClusterShard>) -> Vec<NodeId> {
    match (shard.leases().metadata_leader(), MetadataLog::of(shard)) {
        (Some(leader), _) => vec![leader],
        (None, MetadataLog::Voters(mut voters)) => {
            voters.retain(|voter| *voter != shard.node.node_id());
            voters
        }
        (None, _) => Vec::new(),
    }
}

async fn check_sessions(shard: &Rc<ClusterShard>, cluster: &Rc<Cluster>) {
    cluster.record_heartbeat(shard.node.node_id());
    let time_limit = shard.node.config.session_timeout;
    let image = shard.metadata_writer().latest();
    shard.voters().remove_obsolete_learners(&image);
    let fencing = cluster.heard.borrow_mut().check(&image, time_limit, Instant::now());
    if fencing.is_empty() {
        return;
    }
    for (node, silent) in &fencing.fence {
        tracing::warn!(node = node.0, since_heartbeat = ?silent, "node session timed out; fencing it");
    }
    let change = move |image: &Image| fencing.change(image);
    if let Err(error) = shard.controller().change_metadata(change).await {
        tracing::debug!(%error, "failed to commit fencing changes");
    }
}

impl Cluster {
    /// Records a heartbeat from `node`.
    pub(crate) fn record_heartbeat(&self, node: NodeId) {
        self.heard.borrow_mut().record_heartbeat(node, Instant::now());
    }
}
