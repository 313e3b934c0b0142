//! Heartbeats: who is alive decides the leader of the metadata group.
//!
//! Every node's metadata shard tells it twice a second. Who is silent for `broker.session.timeout.ms` is fenced by a
//! record: clients are not told of it and it gets no new replicas. Its replicas stay what they are; Raft goes on without
//! them as long as there is a majority. A new leader gives everybody who is not fenced the whole time anew; whoever is
//! comes back only by a heartbeat, or by a new registration, which has the whole time again.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rpc::PeerId;
use runtime::time::{Instant, sleep};

use super::Cluster;
use super::founding::MetadataLog;
use super::messages::{HEARTBEAT, Heartbeat, encode};
use crate::ids::NodeId;
use crate::metadata::{Image, MetadataRecord};
use crate::shard::{Change, METADATA_SHARD, Shard};

/// Between two heartbeats, if the file does not ask for more.
const BEAT: Duration = Duration::from_millis(500);

impl Shard {
    /// Beats, and judges who does not; runs as long as the metadata shard.
    pub(super) async fn beat_for_ever(self: Rc<Self>) {
        let Some(cluster) = self.cluster().cloned() else { return };
        let config = &self.node.config;
        let every = config.heartbeat_interval.clamp(Duration::from_millis(50), BEAT);
        loop {
            if self.leads_metadata() {
                self.judge(&cluster).await;
            } else {
                let beat = encode(&Heartbeat { node: self.node.node_id() });
                // one that is lost is followed by the next
                for node in self.heartbeat_targets() {
                    let peer = PeerId { node: node.0, shard: METADATA_SHARD };
                    let _ = cluster.peers.send(peer, HEARTBEAT, vec![beat.clone()]);
                }
            }
            sleep(every).await;
        }
    }

    /// The metadata leader. Without one, the voters: one of them may have come back with an empty
    /// directory, and learns of its old cluster only by being dialled (`predecessor.rs`).
    fn heartbeat_targets(&self) -> Vec<NodeId> {
        match (self.metadata_leader(), MetadataLog::of(self)) {
            (Some(leader), _) => vec![leader],
            (None, MetadataLog::Voters(mut voters)) => {
                voters.retain(|voter| *voter != self.node.node_id());
                voters
            }
            (None, _) => Vec::new(),
        }
    }

    async fn judge(self: &Rc<Self>, cluster: &Rc<Cluster>) {
        cluster.hear(self.node.node_id());
        let patience = self.node.config.session_timeout;
        let image = self.metadata_writer().latest();
        self.drop_left_learners(&image);
        let (fence, unfence) = cluster.verdicts(&image, patience);
        if fence.is_empty() && unfence.is_empty() {
            return;
        }
        let change = move |image: &Image| {
            let fence = fence.into_iter().filter(|node| image.is_live(*node));
            let unfence = unfence.into_iter().filter(|node| image.is_fenced(*node));
            let fence = fence.map(|node| MetadataRecord::Fence { node });
            let unfence = unfence.map(|node| MetadataRecord::Unfence { node });
            Change { records: fence.chain(unfence).collect(), answer: () }
        };
        if let Err(error) = self.change_metadata(change).await {
            tracing::debug!(%error, "another leader judges who is alive");
        }
    }
}

impl Cluster {
    /// A node is alive.
    pub(super) fn hear(&self, node: NodeId) {
        self.heard.borrow_mut().insert(node, Instant::now());
    }

    /// Whom to fence and whom to unfence.
    fn verdicts(&self, image: &Image, patience: Duration) -> (Vec<NodeId>, Vec<NodeId>) {
        judge_all(&mut self.heard.borrow_mut(), image, patience, Instant::now())
    }
}

/// Whom to fence and whom to unfence, by when they were last heard of. A fenced node has a time only while it beats.
fn judge_all(
    heard: &mut BTreeMap<NodeId, Instant>,
    image: &Image,
    patience: Duration,
    now: Instant,
) -> (Vec<NodeId>, Vec<NodeId>) {
    let is_back = |at: &Instant| now.saturating_duration_since(*at) < patience.min(3 * BEAT);
    heard.retain(|id, at| image.nodes.get(id).is_some_and(|node| !node.fenced || is_back(at)));
    let (mut fence, mut unfence) = (Vec::new(), Vec::new());
    for (id, node) in &image.nodes {
        if node.fenced {
            unfence.extend(heard.contains_key(id).then_some(*id));
            continue;
        }
        let silent = now.saturating_duration_since(*heard.entry(*id).or_insert(now));
        if silent > patience {
            tracing::warn!(node = id.0, ?silent, "a node is not heard of and gets fenced");
            fence.push(*id);
        }
    }
    (fence, unfence)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(9);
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
    fn a_new_leader_unfences_nobody_but_whom_it_hears() {
        let (mut heard, now) = (BTreeMap::new(), Instant::now());
        assert_eq!(judge_all(&mut heard, &image(true), PATIENCE, now), (vec![], vec![]));
        heard.insert(TWO, now);
        assert_eq!(judge_all(&mut heard, &image(true), PATIENCE, now), (vec![], vec![TWO]));
    }

    #[test]
    fn who_is_silent_is_fenced_and_has_the_whole_time_again_when_it_registers() {
        let (mut heard, start) = (BTreeMap::new(), Instant::now());
        assert_eq!(judge_all(&mut heard, &image(false), PATIENCE, start), (vec![], vec![]));
        let late = start + PATIENCE + BEAT;
        assert_eq!(judge_all(&mut heard, &image(false), PATIENCE, late), (vec![TWO], vec![]));
        assert_eq!(judge_all(&mut heard, &image(true), PATIENCE, late), (vec![], vec![]));
        let later = late + PATIENCE;
        assert_eq!(judge_all(&mut heard, &image(false), PATIENCE, later), (vec![], vec![]));
    }
}
