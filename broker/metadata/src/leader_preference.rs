//! Which voter should lead a Raft group, given maintenance and the racks that topics are pinned to.
//!
//! A group has one leader for all its partitions, so a topic's pin is not a property of its groups.
//! Instead its partitions are placed in, or reassigned to, groups whose voters are in the order of
//! the pin. Other topics keep their groups and their preferred leaders.
//!
//! Invariant: a preference only moves leadership towards the front of the list of voters. Pins that
//! disagree about a group, as they do until a reassignment ends, cannot make it oscillate.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, Topic};

impl Image {
    /// The topics whose leaders are pinned to racks, by id.
    pub fn pinned_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.pinned()
    }

    /// The position of a node's rack among `racks`. Nodes in other racks come last.
    pub fn rack_rank(&self, racks: &[String], node: NodeId) -> usize {
        let rack = self.nodes.get(&node).and_then(|node| node.rack.as_deref());
        racks.iter().position(|it| Some(it.as_str()) == rack).unwrap_or(racks.len())
    }

    /// `voters` in the order of `racks`; those of one rank keep their order.
    pub fn in_pinned_order(&self, racks: &[String], voters: &[NodeId]) -> Vec<NodeId> {
        let mut ordered = voters.to_vec();
        ordered.sort_by_key(|node| self.rack_rank(racks, *node));
        ordered
    }

    /// The voter that campaigns when a group is created.
    pub fn first_leader(&self, group: RaftGroupId) -> Option<NodeId> {
        let voters = self.voters(group);
        let chosen = self.groups.get(&group)?.first_leader;
        let may_lead = |node: &NodeId| self.is_live(*node) && !self.is_in_maintenance(*node);
        chosen.into_iter().chain(voters.iter().copied()).find(may_lead).or(voters.first().copied())
    }

    /// The voters that should lead a group instead of `leader`, the best first. The first voter of
    /// a group without pinned partitions counts only if `returns_to_first` is set.
    pub fn leaders_preferred_to(
        &self,
        group: RaftGroupId,
        leader: NodeId,
        returns_to_first: bool,
    ) -> Vec<NodeId> {
        let voters = self.voters(group);
        let Some(position @ 1..) = voters.iter().position(|node| *node == leader) else {
            return Vec::new();
        };
        let pins = self.pins_of(group);
        let is_preferred = |node: &NodeId| match *node == voters[0] {
            true => returns_to_first || !pins.is_empty(),
            false => pins.iter().any(|it| self.rack_rank(it, *node) < self.rack_rank(it, leader)),
        };
        let preferred = voters[..position].iter().copied().filter(is_preferred);
        preferred.filter(|node| !self.is_in_maintenance(*node)).collect()
    }

    /// Which of `candidates` takes a group over from a node in maintenance. The groups of one list
    /// of voters go to different nodes, as far as their pins allow.
    pub fn successor_among(&self, group: RaftGroupId, candidates: &[NodeId]) -> Option<NodeId> {
        let pins = self.pins_of(group);
        let rank = |node: &NodeId| pins.iter().map(|it| self.rack_rank(it, *node)).sum::<usize>();
        let best_rank = candidates.iter().map(rank).min()?;
        let best: Vec<&NodeId> = candidates.iter().filter(|node| rank(node) == best_rank).collect();
        Some(*best[group.0 as usize % best.len()])
    }

    /// The distinct pins of a group's partitions. Visits those only if some topic is pinned.
    fn pins_of(&self, group: RaftGroupId) -> BTreeSet<&[String]> {
        if self.pinned_topics().next().is_none() {
            return BTreeSet::new();
        }
        let mut previous = None;
        let ids = self.partitions().of(group).map(|id| id.topic);
        let ids = ids.filter(|id| previous.replace(*id) != Some(*id));
        let pins = ids.filter_map(|id| Some(&self.topic_by_id(id)?.config.leader_racks[..]));
        pins.filter(|racks| !racks.is_empty()).collect()
    }
}
