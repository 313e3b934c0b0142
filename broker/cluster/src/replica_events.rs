//! Handles the events of this shard's replicas.

use std::rc::Rc;

use context::Sharded;
use metadata::{Image, LeaderAnnouncement, METADATA_SHARD, RaftGroupId};
use raft_group::{Committed, EntryKind, Leadership, LeadershipChange};
use replica::{ClusterEvents, node_of};
use runtime::task::Class;

use crate::shard::ClusterShard;

impl ClusterEvents for ClusterShard {
    fn metadata_committed(self: Rc<Self>, entry: &Committed) {
        let (index, term) = (entry.index.0, entry.term.0);
        match entry.kind {
            EntryKind::Control => self.metadata_writer.applied().apply(index, term, &entry.payload),
            _ => self.metadata_writer.applied().advance(index, term),
        }
        self.metadata_writer.publish_soon();
    }

    fn metadata_snapshot(&self) -> (u64, Vec<u8>) {
        let writer = self.metadata_writer.applied();
        (writer.applied_index(), writer.snapshot())
    }

    fn metadata_changes(&self, since: Option<u64>) -> replica::MetadataChanges {
        self.metadata_writer.applied().changes(since)
    }

    fn metadata_leadership_changed(self: Rc<Self>, change: LeadershipChange) {
        let controller = match change.leadership {
            Leadership::Ready => Some(self.node.node_id()),
            Leadership::Elected => None,
            Leadership::Following(leader) => {
                self.metadata_writer.applied().lost_leadership();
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
        if self.metadata_writer.annotate(note) {
            self.metadata_writer.publish_soon();
        }
        if change.leadership == Leadership::Ready {
            self.metrics.elections.add(1);
            self.quorum.forget_responses();
            self.liveness.restart_sessions();
            runtime::task::spawn(Class::Latency, self.formation.clone().begin_cluster()).detach();
        }
    }

    fn became_leader(self: Rc<Self>, group: RaftGroupId, term: u64) {
        self.metrics.elections.add(1);
        self.leaders.begin_term(group, term);
    }

    fn became_follower(self: Rc<Self>, group: RaftGroupId, term: u64) {
        let announced = LeaderAnnouncement { group: group.0, leader: None, term, isr: None };
        self.send_to(METADATA_SHARD, move |there| {
            if there.metadata_writer.annotate(|image| image.note_step_down(group, term)) {
                there.metadata_writer.publish_soon();
            }
            there.spawn(Class::Latency, |shard| async move {
                shard.metadata_writer.note_leaders(vec![announced]).await
            });
        });
    }
}
