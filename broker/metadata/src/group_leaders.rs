//! Raft groups in the image and their leaders, which are announced rather than stored in the log.
//!
//! A leader whose connection to this node broke is suspected until the next announcement for its
//! group. Clients that also lost the leader ask for metadata at once. A response that named it
//! would send them to a dead node and into their retry backoff, so responses are briefly delayed
//! instead ([`SUSPICION_WAIT_MAX`]).

use std::sync::Arc;
use std::time::Duration;

use runtime::shards::ShardId;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use crate::delta::changed_entries;
use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, hosting_shard};

/// A Raft group as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftGroupView {
    /// Voters in replica order.
    pub voters: Arc<[NodeId]>,
    /// The voter that campaigns when the group is created, if that is not the first.
    pub first_leader: Option<NodeId>,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Term of that leader; 0 before the first election.
    pub term: u64,
    /// The ISR as announced by the leader; absent if all voters are in sync.
    pub isr: Option<Arc<[NodeId]>>,
    /// The shard that hosts the group on this node (node-local).
    pub shard: ShardId,
}

/// A leadership announcement for one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderAnnouncement {
    /// Number of the group.
    pub group: u64,
    /// The leader; absent during an election.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// The ISR; absent if all voters are in sync.
    pub isr: Option<Vec<NodeId>>,
}

impl RaftGroupView {
    /// The voters that are in sync.
    pub fn in_sync(&self) -> &Arc<[NodeId]> {
        self.isr.as_ref().unwrap_or(&self.voters)
    }
}

/// How long responses wait for a new leader. An election after a broken connection takes half of
/// it.
pub const SUSPICION_WAIT_MAX: Duration = Duration::from_millis(300);

impl Image {
    /// Takes over the volatile state of `before`, for an image that was restored from a snapshot.
    pub fn keep_volatile_state(&mut self, before: &Image) {
        for (group, view) in &before.groups {
            if let Some(now) = self.groups.get_mut(group) {
                (now.leader, now.term, now.isr) = (view.leader, view.term, view.isr.clone());
            }
        }
        self.controller = before.controller;
        self.offline = before.offline.clone();
    }

    /// Suspects the leaders on a peer shard whose connection broke. Returns whether any group is
    /// newly suspected; a group stays suspected until its leader, or a new one, announces itself.
    pub fn suspect_leaders(&mut self, node: NodeId, shard: ShardId, now: Instant) -> bool {
        let shards = self.nodes.get(&node).and_then(|node| node.peering.as_ref());
        let Some(shards) = shards.map(|peering| usize::from(peering.shards)) else { return false };
        let before = self.suspected_leaders.len();
        for (id, group) in &self.groups {
            if group.leader == Some(node) && hosting_shard(*id, shards) == shard {
                self.suspected_leaders.entry(*id).or_insert(now);
            }
        }
        self.suspected_leaders.len() > before
    }

    /// How much longer a response must wait because a leader is suspected.
    pub fn suspicion_wait_left(&self, now: Instant) -> Option<Duration> {
        let ends = self.suspected_leaders.values().map(|since| *since + SUSPICION_WAIT_MAX);
        ends.max().map(|end| end.saturating_duration_since(now)).filter(|left| !left.is_zero())
    }

    /// The known leaders that are not silent, as announcements. With `before`, only those that this
    /// would not have returned for that image.
    pub fn leaders_since(&self, before: Option<&Image>) -> Vec<LeaderAnnouncement> {
        let announcement = |group: &RaftGroupId| {
            let view = self.groups.get(group).filter(|_| !self.silent_leaders.contains(group))?;
            let (leader, isr) = (Some(view.leader?), view.isr.as_deref().map(<[NodeId]>::to_vec));
            Some(LeaderAnnouncement { group: group.0, leader, term: view.term, isr })
        };
        let Some(before) = before else {
            return self.groups.keys().filter_map(announcement).collect();
        };
        let changed = changed_entries(&before.groups, &self.groups).map(|(group, ..)| group);
        changed.chain(&before.silent_leaders).filter_map(announcement).collect()
    }

    /// Whether an announcement may change the image. A cheap filter: most are repetitions.
    pub fn may_change_leader(&self, announced: &LeaderAnnouncement) -> bool {
        let id = RaftGroupId(announced.group);
        self.groups.get(&id).is_none_or(|group| {
            (group.leader, group.term) != (announced.leader, announced.term)
                || group.isr.as_deref() != announced.isr.as_deref()
                || self.suspected_leaders.contains_key(&id)
        })
    }

    /// This node gave up leading a group without a new term, as when it loses its majority. Returns
    /// whether the image still named it.
    pub fn note_step_down(&mut self, group: RaftGroupId, term: u64) -> bool {
        let view = self.groups.get_mut(&group).filter(|view| view.term == term);
        view.and_then(|view| view.leader.take_if(|leader| *leader == self.node)).is_some()
    }

    /// Applies a leadership announcement unless newer state is known; returns whether the image
    /// changed. Ignores a leader that is not a voter, and a term too far ahead for elections to
    /// have reached: its sender is faulty or malicious, and accepting it would block all later
    /// announcements.
    ///
    /// A term has one leader (Raft thesis, section 3.4), so a known leader is not replaced in its
    /// term.
    pub fn note_leader(&mut self, announced: LeaderAnnouncement) -> bool {
        let Some(group) = self.groups.get_mut(&RaftGroupId(announced.group)) else {
            return false;
        };
        let is_voter = announced.leader.is_none_or(|leader| group.voters.contains(&leader));
        if !is_voter || announced.term > group.term.saturating_add(raft_group::TERMS_AHEAD_MAX) {
            return false;
        }
        let isr: Option<Arc<[NodeId]>> = match (announced.leader, announced.isr) {
            // The end of a leadership brings no replica into sync; the next leader inherits the
            // ISR.
            (None, None) => group.isr.clone(),
            (_, isr) => isr.map(Arc::from),
        };
        let has_other = group.leader.is_some() && announced.leader != group.leader;
        let is_old = announced.term < group.term || announced.term == group.term && has_other;
        let was_suspected =
            !is_old && self.suspected_leaders.remove(&RaftGroupId(announced.group)).is_some();
        if is_old
            || (group.leader, group.term, &group.isr) == (announced.leader, announced.term, &isr)
        {
            return was_suspected;
        }
        group.leader = announced.leader;
        group.term = announced.term;
        group.isr = isr;
        true
    }
}

#[cfg(test)]
mod tests {
    use config::NodeConfig;

    use super::*;
    use crate::ids::TopicId;
    use crate::record::{BrokerRecord, MetadataRecord};

    /// Node 2 with two shards leads groups 1 (on its shard 0) and 2 (on its shard 1).
    fn image() -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let record = BrokerRecord {
            node: NodeId(2),
            rack: None,
            endpoints: Vec::new(),
            directory: TopicId([2; 16]),
            peer: ("h".to_owned(), 1),
            shards: 2,
            epoch: 1,
            fenced: false,
        };
        image.apply(&MetadataRecord::RegisterBroker(record)).unwrap();
        for group in [1, 2] {
            let voters = vec![NodeId(1), NodeId(2)];
            let group = RaftGroupId(group);
            image.apply(&MetadataRecord::CreateRaftGroup { group, voters }).unwrap();
            assert!(image.note_leader(announced(group.0, 2, 1)));
        }
        image
    }

    fn announced(group: u64, leader: i32, term: u64) -> LeaderAnnouncement {
        LeaderAnnouncement { group, leader: Some(NodeId(leader)), term, isr: None }
    }

    #[test]
    fn a_second_leader_in_the_same_term_is_ignored() {
        let mut image = image();
        assert!(image.note_leader(announced(1, 1, 2)));
        assert!(
            !image.note_leader(announced(1, 2, 2)),
            "a deposed leader with the term of the next"
        );
        assert_eq!(image.groups[&RaftGroupId(1)].leader, Some(NodeId(1)));
        assert!(image.note_leader(announced(1, 2, 3)));
    }

    #[test]
    fn the_leaders_since_an_image_are_those_that_changed_or_are_no_longer_silent() {
        let (mut before, mut after) = (image(), image());
        assert_eq!(before.leaders_since(None), [announced(1, 2, 1), announced(2, 2, 1)]);
        after.note_leader(announced(2, 1, 2));
        assert_eq!(after.leaders_since(Some(&before)), [announced(2, 1, 2)]);
        before.silent_leaders.insert(RaftGroupId(1));
        assert_eq!(before.leaders_since(None), [announced(2, 2, 1)]);
        assert_eq!(after.leaders_since(Some(&before)), [announced(2, 1, 2), announced(1, 2, 1)]);
    }

    #[test]
    fn the_isr_outlasts_its_leader() {
        let (mut image, isr) = (image(), vec![NodeId(1)]);
        assert!(
            image.note_leader(LeaderAnnouncement { isr: Some(isr.clone()), ..announced(1, 1, 2) })
        );
        assert!(image.note_leader(LeaderAnnouncement { leader: None, ..announced(1, 1, 3) }));
        assert_eq!(**image.groups[&RaftGroupId(1)].in_sync(), *isr);
    }

    #[test]
    fn announcements_of_non_voters_and_of_implausible_terms_are_ignored() {
        let mut image = image();
        assert!(!image.note_leader(announced(1, 3, 2)), "no voter");
        assert!(!image.note_leader(announced(1, 1, u64::MAX)));
        assert!(image.note_leader(announced(1, 1, 2)), "the ignored announcements had no effect");
    }

    #[test]
    fn a_leader_on_a_broken_connection_is_suspected_until_a_leader_is_announced() {
        runtime::block_on(async {
            let (mut image, now) = (image(), Instant::now());
            assert!(
                !image.suspect_leaders(NodeId(3), ShardId(0), now),
                "a node that leads nothing"
            );
            assert!(image.suspect_leaders(NodeId(2), ShardId(1), now));
            assert_eq!(image.suspicion_wait_left(now), Some(SUSPICION_WAIT_MAX));
            assert!(!image.note_leader(announced(1, 2, 1)), "the other group is not concerned");
            assert!(!image.note_leader(LeaderAnnouncement { leader: None, ..announced(2, 2, 1) }));
            assert!(image.suspicion_wait_left(now).is_some());
            assert!(image.note_leader(announced(2, 1, 2)));
            assert_eq!(image.suspicion_wait_left(now), None);
        });
    }

    #[test]
    fn an_announcement_clears_a_suspicion_and_a_suspicion_is_not_extended() {
        runtime::block_on(async {
            let (mut image, now) = (image(), Instant::now());
            assert!(image.suspect_leaders(NodeId(2), ShardId(0), now));
            let later = now + SUSPICION_WAIT_MAX;
            assert!(!image.suspect_leaders(NodeId(2), ShardId(0), later));
            assert_eq!(image.suspicion_wait_left(later), None);
            assert!(image.note_leader(announced(1, 2, 1)), "waiting requests must be woken");
            assert!(image.suspect_leaders(NodeId(2), ShardId(0), later));
            assert!(image.suspicion_wait_left(later).is_some());
        });
    }
}
