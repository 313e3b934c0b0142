//! Heartbeats and fencing: the leader of the metadata group decides which nodes are alive.
//!
//! Every node's metadata shard sends it a heartbeat twice a second. A node that is silent for
//! `broker.session.timeout.ms` is fenced by a metadata record: it is hidden from clients and gets
//! no new replicas. Its replicas remain assigned; Raft continues without them as long as there is a
//! majority. A new leader gives every unfenced node a full session timeout. A fenced node returns
//! only by a heartbeat or by registering again, which also starts a full session timeout.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use metadata::{Image, METADATA_SHARD, MetadataRecord, NodeId};
use rpc::PeerId;
use runtime::time::{Instant, sleep};

use crate::cluster_state::Cluster;
use crate::founding::MetadataLog;
use crate::messages::{HEARTBEAT, Heartbeat, encode};
use crate::metadata_writer::Change;
use crate::shard::ClusterShard;

/// The heartbeat interval, unless the config sets a shorter one.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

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
    let (fence, unfence) = cluster.fencing_changes(&image, time_limit);
    if fence.is_empty() && unfence.is_empty() {
        return;
    }
    let change = move |image: &Image| {
        let fence = fence.into_iter().filter(|node| image.is_live(*node));
        let unfence = unfence.into_iter().filter(|node| image.is_fenced(*node));
        let fence = fence.map(|node| MetadataRecord::Fence { node });
        let unfence = unfence.map(|node| MetadataRecord::Unfence { node });
        Change { records: fence.chain(unfence).collect(), response: () }
    };
    if let Err(error) = shard.controller().change_metadata(change).await {
        tracing::debug!(%error, "failed to commit fencing changes");
    }
}

impl Cluster {
    /// Records a heartbeat from `node`.
    pub(crate) fn record_heartbeat(&self, node: NodeId) {
        self.heard.borrow_mut().insert(node, Instant::now());
    }

    /// The nodes to fence and the nodes to unfence.
    fn fencing_changes(&self, image: &Image, time_limit: Duration) -> (Vec<NodeId>, Vec<NodeId>) {
        fencing_changes_at(&mut self.heard.borrow_mut(), image, time_limit, Instant::now())
    }
}

/// The nodes to fence and to unfence, by their last heartbeats. A fenced node stays in `heard` only
/// while it sends heartbeats.
fn fencing_changes_at(
    heard: &mut BTreeMap<NodeId, Instant>,
    image: &Image,
    time_limit: Duration,
    now: Instant,
) -> (Vec<NodeId>, Vec<NodeId>) {
    let is_back = |at: &Instant| {
        now.saturating_duration_since(*at) < time_limit.min(3 * HEARTBEAT_INTERVAL_MAX)
    };
    heard.retain(|id, at| image.nodes.get(id).is_some_and(|node| !node.fenced || is_back(at)));
    let (mut fence, mut unfence) = (Vec::new(), Vec::new());
    for (id, node) in &image.nodes {
        if node.fenced {
            unfence.extend(heard.contains_key(id).then_some(*id));
            continue;
        }
        let silent = now.saturating_duration_since(*heard.entry(*id).or_insert(now));
        if silent > time_limit {
            tracing::warn!(node = id.0, since_heartbeat = ?silent, "node session timed out; fencing it");
            fence.push(*id);
        }
    }
    (fence, unfence)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(9);
    const TWO: NodeId = NodeId(2);

    fn image(fenced: bool) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let (rack, endpoints) = (None, Vec::new());
        image.apply(&MetadataRecord::RegisterNode { node: TWO, rack, endpoints }).unwrap();
        if fenced {
            image.apply(&MetadataRecord::Fence { node: TWO }).unwrap();
        }
        image
    }

    #[test]
    fn a_new_leader_unfences_only_nodes_that_send_heartbeats() {
        let (mut heard, now) = (BTreeMap::new(), Instant::now());
        assert_eq!(fencing_changes_at(&mut heard, &image(true), TIMEOUT, now), (vec![], vec![]));
        heard.insert(TWO, now);
        assert_eq!(fencing_changes_at(&mut heard, &image(true), TIMEOUT, now), (vec![], vec![TWO]));
    }

    #[test]
    fn a_silent_node_is_fenced_and_gets_a_full_session_when_it_registers_again() {
        let (mut heard, start) = (BTreeMap::new(), Instant::now());
        assert_eq!(fencing_changes_at(&mut heard, &image(false), TIMEOUT, start), (vec![], vec![]));
        let late = start + TIMEOUT + HEARTBEAT_INTERVAL_MAX;
        assert_eq!(
            fencing_changes_at(&mut heard, &image(false), TIMEOUT, late),
            (vec![TWO], vec![])
        );
        assert_eq!(fencing_changes_at(&mut heard, &image(true), TIMEOUT, late), (vec![], vec![]));
        let later = late + TIMEOUT;
        assert_eq!(fencing_changes_at(&mut heard, &image(false), TIMEOUT, later), (vec![], vec![]));
    }
}
