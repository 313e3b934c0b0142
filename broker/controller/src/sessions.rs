//! Decides from heartbeats which nodes are alive.
//!
//! A node that is silent for `broker.session.timeout.ms` is fenced by a metadata record: it is
//! hidden from clients and gets no new replicas. Its replicas remain assigned; Raft continues
//! without them as long as there is a majority. A new leader begins with empty [`Sessions`], which
//! gives every unfenced node a full session timeout. A fenced node returns only by a heartbeat or by
//! registering again, which also starts a full session timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, MetadataRecord, NodeId};
use runtime::time::Instant;

use crate::Change;

/// The heartbeat interval, unless the config sets a shorter one.
pub const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The last heartbeat of each node. A fenced node has an entry only while it sends heartbeats.
#[derive(Default)]
pub struct Sessions(BTreeMap<NodeId, Instant>);

impl Sessions {
    /// Records a heartbeat from `node`.
    pub fn record_heartbeat(&mut self, node: NodeId, now: Instant) {
        self.0.insert(node, now);
    }

    /// Finds the nodes to fence and to unfence.
    pub fn check(&mut self, image: &Image, timeout: Duration, now: Instant) -> Fencing {
        let is_back = |at: &Instant| now - *at < timeout.min(3 * HEARTBEAT_INTERVAL_MAX);
        self.0.retain(|id, at| image.nodes.get(id).is_some_and(|node| !node.fenced || is_back(at)));
        let (mut fence, mut unfence) = (Vec::new(), Vec::new());
        for (id, node) in &image.nodes {
            if node.fenced {
                unfence.extend(self.0.contains_key(id).then_some(*id));
                continue;
            }
            let silent = now - *self.0.entry(*id).or_insert(now);
            if silent > timeout {
                fence.push((*id, silent));
            }
        }
        Fencing { fence, unfence }
    }
}

/// The result of [`Sessions::check`].
pub struct Fencing {
    /// The nodes whose sessions have timed out, with the time since their last heartbeat.
    pub fence: Vec<(NodeId, Duration)>,
    unfence: Vec<NodeId>,
}

impl Fencing {
    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.fence.is_empty() && self.unfence.is_empty()
    }

    /// The records that `image` still needs.
    pub fn change(self, image: &Image) -> Change<()> {
        let fence = self.fence.into_iter().filter(|(node, _)| image.is_live(*node));
        let unfence = self.unfence.into_iter().filter(|node| image.is_fenced(*node));
        let fence = fence.map(|(node, _)| MetadataRecord::Fence { node });
        let unfence = unfence.map(|node| MetadataRecord::Unfence { node });
        Change { records: fence.chain(unfence).collect(), response: () }
    }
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

    /// The nodes to fence and the nodes to unfence.
    fn check(sessions: &mut Sessions, image: &Image, now: Instant) -> (Vec<NodeId>, Vec<NodeId>) {
        let Fencing { fence, unfence } = sessions.check(image, TIMEOUT, now);
        (fence.into_iter().map(|(node, _)| node).collect(), unfence)
    }

    #[test]
    fn a_new_leader_unfences_only_nodes_that_send_heartbeats() {
        let (mut sessions, now) = (Sessions::default(), Instant::from_nanos(0));
        assert_eq!(check(&mut sessions, &image(true), now), (vec![], vec![]));
        sessions.record_heartbeat(TWO, now);
        assert_eq!(check(&mut sessions, &image(true), now), (vec![], vec![TWO]));
    }

    #[test]
    fn a_silent_node_is_fenced_and_gets_a_full_session_when_it_registers_again() {
        let (mut sessions, start) = (Sessions::default(), Instant::from_nanos(0));
        assert_eq!(check(&mut sessions, &image(false), start), (vec![], vec![]));
        let late = start + TIMEOUT + HEARTBEAT_INTERVAL_MAX;
        assert_eq!(check(&mut sessions, &image(false), late), (vec![TWO], vec![]));
        assert_eq!(check(&mut sessions, &image(true), late), (vec![], vec![]));
        let later = late + TIMEOUT;
        assert_eq!(check(&mut sessions, &image(false), later), (vec![], vec![]));
    }
}
