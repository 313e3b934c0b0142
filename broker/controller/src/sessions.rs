//! Decides from heartbeats which nodes are alive.
//!
//! A node that is silent for `broker.session.timeout.ms` is fenced by a metadata record: it is
//! hidden from clients and leads no new partition. Its replicas remain assigned; Raft continues
//! without them as long as there is a majority. A new leader gives every unfenced node a full session
//! timeout. One that was the leader a moment ago continues to count, or frequent elections would keep
//! a dead node unfenced. A node that stops cleanly fences itself. A fenced node returns only by a
//! later heartbeat or by registering again, which also starts a full session timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{Image, MetadataRecord, NodeId};
use runtime::time::Instant;

use crate::Change;

/// The heartbeat interval, unless the config sets a shorter one.
pub const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// What the metadata leader knows of the nodes' heartbeats.
#[derive(Default)]
pub struct Sessions {
    /// The last heartbeat of each node. A fenced node has an entry only while it sends heartbeats.
    heard: BTreeMap<NodeId, Instant>,
    checked_at: Option<Instant>,
    /// The nodes that were fenced at the last check. Only their heartbeats are known to be newer
    /// than their fencing.
    fenced: BTreeSet<NodeId>,
    /// How long each node had been silent at the end of this leader's previous term.
    earlier_silence: BTreeMap<NodeId, Duration>,
}

impl Sessions {
    /// Records a heartbeat from `node`.
    pub fn record_heartbeat(&mut self, node: NodeId, now: Instant) {
        self.heard.insert(node, now);
    }

    /// Called when this node becomes the metadata leader. The time between its terms counts as no
    /// node's silence, because the heartbeats went elsewhere.
    pub fn begin_term(&mut self, timeout: Duration, now: Instant) {
        let heard = std::mem::take(&mut self.heard).into_iter();
        match self.checked_at.filter(|at| now - *at < timeout) {
            Some(at) => {
                self.earlier_silence.extend(heard.map(|(id, last)| (id, at - last.min(at))))
            }
            None => self.earlier_silence.clear(),
        }
    }

    /// Finds the nodes to fence and to unfence.
    pub fn check(&mut self, image: &Image, timeout: Duration, now: Instant) -> Fencing {
        let is_back = |at: &Instant| now - *at < timeout.min(3 * HEARTBEAT_INTERVAL_MAX);
        self.heard.retain(|id, at| {
            image.is_live(*id) || image.is_fenced(*id) && self.fenced.contains(id) && is_back(at)
        });
        self.fenced = image.nodes.keys().copied().filter(|id| image.is_fenced(*id)).collect();
        self.checked_at = Some(now);
        let earlier_silence = std::mem::take(&mut self.earlier_silence);
        let (mut fence, mut unfence) = (Vec::new(), Vec::new());
        for (id, node) in &image.nodes {
            if node.fenced {
                unfence.extend(self.heard.contains_key(id).then_some(*id));
                continue;
            }
            let since = now - earlier_silence.get(id).copied().unwrap_or_default();
            let silent = now - *self.heard.entry(*id).or_insert(since);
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
    fn the_last_heartbeat_of_a_node_that_has_fenced_itself_does_not_unfence_it() {
        let (mut sessions, now) = (Sessions::default(), Instant::from_nanos(0));
        check(&mut sessions, &image(false), now);
        sessions.record_heartbeat(TWO, now);
        assert_eq!(check(&mut sessions, &image(true), now), (vec![], vec![]));
    }

    #[test]
    fn a_leader_that_keeps_losing_and_winning_elections_still_fences_a_silent_node() {
        for (gap, is_fenced) in [(TIMEOUT / 9, true), (TIMEOUT * 2, false)] {
            let (mut sessions, mut now) = (Sessions::default(), Instant::from_nanos(0));
            let mut fenced = Vec::new();
            for _ in 0..3 {
                sessions.begin_term(TIMEOUT, now);
                assert_eq!(check(&mut sessions, &image(false), now).0, []);
                fenced = check(&mut sessions, &image(false), now + TIMEOUT * 2 / 5).0;
                now = now + TIMEOUT * 2 / 5 + gap;
            }
            assert_eq!(fenced == [TWO], is_fenced);
            sessions.begin_term(TIMEOUT, now);
            assert_eq!(check(&mut sessions, &image(true), now), (vec![], vec![]));
        }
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
