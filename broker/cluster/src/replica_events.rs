//! Passes the events of the metadata group and of leadership on to the parts that they concern.

use std::rc::Rc;

use context::{ShardContext, Sharded};
use metadata::{Image, LeaderAnnouncement, METADATA_SHARD, RaftGroupId, node_of};
use raft_group::{Committed, EntryKind, Leadership, LeadershipChange};
use replica::ClusterEvents;
use runtime::task::{self, Class};

use crate::formation::ClusterFormation;
use crate::leaders::GroupLeaders;
use crate::liveness::Liveness;
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;
use crate::quorum::QuorumMonitor;

/// Handles the events of this shard's replicas.
pub struct ReplicaEvents {
    shard: ShardContext,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    quorum: Rc<QuorumMonitor>,
    liveness: Rc<Liveness>,
    formation: Rc<ClusterFormation>,
    leaders: Rc<GroupLeaders>,
}

impl ReplicaEvents {
    pub(crate) fn new(
        shard: &ShardContext,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        quorum: &Rc<QuorumMonitor>,
        liveness: &Rc<Liveness>,
        formation: &Rc<ClusterFormation>,
        leaders: &Rc<GroupLeaders>,
    ) -> Rc<ReplicaEvents> {
        Rc::new(ReplicaEvents {
            shard: shard.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            quorum: quorum.clone(),
            liveness: liveness.clone(),
            formation: formation.clone(),
            leaders: leaders.clone(),
        })
    }
}

impl ClusterEvents for ReplicaEvents {
    fn metadata_committed(self: Rc<Self>, entry: &Committed) {
        let (index, term) = (entry.index.0, entry.term.0);
        match entry.kind {
            EntryKind::Control => self.writer.applied().apply(index, term, &entry.payload),
            _ => self.writer.applied().advance(index, term),
        }
        self.writer.publish_soon();
    }

    fn metadata_snapshot(&self) -> (u64, Vec<u8>) {
        let writer = self.writer.applied();
        (writer.applied_index(), writer.snapshot())
    }

    fn metadata_changes(&self, since: Option<u64>) -> replica::MetadataChanges {
        self.writer.applied().changes(since)
    }

    fn metadata_leadership_changed(self: Rc<Self>, change: LeadershipChange) {
        let controller = match change.leadership {
            Leadership::Ready => Some(self.shard.node.node_id()),
            Leadership::Elected => None,
            Leadership::Following(leader) => {
                self.writer.applied().lost_leadership();
                leader.and_then(node_of)
            }
        };
        if !self.peers.is_clustered() {
            return;
        }
        let note = |image: &mut Image| {
            let changed = image.controller != controller;
            image.controller = controller;
            changed
        };
        if self.writer.annotate(note) {
            self.writer.publish_soon();
        }
        if change.leadership == Leadership::Ready {
            self.shard.metrics.elections.add(1);
            self.quorum.forget_responses();
            self.liveness.begin_term();
            task::spawn(Class::Latency, self.formation.clone().begin_cluster()).detach();
        }
    }

    fn became_leader(self: Rc<Self>, group: RaftGroupId, term: u64) {
        self.shard.metrics.elections.add(1);
        self.leaders.begin_term(group, term);
    }

    fn became_follower(self: Rc<Self>, group: RaftGroupId, term: u64) {
        let announced = LeaderAnnouncement { group: group.0, leader: None, term, isr: None };
        self.writer.send_to(METADATA_SHARD, move |there| {
            there.note_step_down(group, term);
            there.spawn(Class::Latency, |writer| async move {
                writer.note_leaders(vec![announced]).await
            });
        });
    }
}
