//! Whether this node's image may be out of date.
//!
//! A node cannot tell being cut off from the failure of its peers. These functions therefore say
//! only what may have happened without it. Requests, readiness, gauges and the console share them.

use crate::ids::{NodeId, RaftGroupId};
use crate::image::{Image, PartitionPlacement};

/// Whether this is a node of a cluster that knows no metadata leader.
pub fn lacks_metadata_leader(image: &Image) -> bool {
    image.controller.is_none() && image.nodes.values().any(|node| node.peering.is_some())
}

/// Whether the metadata leader is out of this node's reach. A node that receives but cannot send
/// still follows it, and learns that it is fenced.
pub fn is_cut_off(image: &Image) -> bool {
    lacks_metadata_leader(image) || image.nodes.get(&image.node).is_some_and(|node| node.fenced)
}

/// Whether a group may have a leader that this node does not know: it hears from none, although the
/// voters that can be alive elsewhere are enough to elect one. A group of two falls silent whenever
/// either voter stops, so it counts only on a node that is cut off.
pub fn is_leader_in_doubt(image: &Image, group: RaftGroupId) -> bool {
    let Some(view) = image.groups.get(&group).filter(|view| view.voters.len() > 1) else {
        return false;
    };
    if view.voters.len() == 2 && !is_cut_off(image) {
        return false;
    }
    // Silence takes seconds to notice. Losing both leaders at once already points to this node.
    let was_deposed = view.leader.is_none() && view.term > 0 && image.controller.is_none();
    let others = || view.voters.iter().filter(|node| **node != image.node && image.is_live(**node));
    (was_deposed || image.silent_leaders.contains(&group))
        && 2 * others().count() > view.voters.len()
}

fn has_partitions_in_doubt(image: &Image, group: RaftGroupId) -> bool {
    is_leader_in_doubt(image, group) && image.partitions().count(group) > 0
}

/// Whether the leader of any partition is in doubt. Visits no group while all is well.
pub fn has_leaders_in_doubt(image: &Image) -> bool {
    let matters = |group: &RaftGroupId| has_partitions_in_doubt(image, *group);
    match lacks_metadata_leader(image) {
        true => image.groups.keys().any(matters),
        false => image.silent_leaders.iter().any(matters),
    }
}

/// Whether other nodes may know better than this one.
pub fn may_be_stale(image: &Image) -> bool {
    is_cut_off(image) || has_leaders_in_doubt(image)
}

/// The groups whose silence is the only reason why this node [`may_be_stale`].
pub fn groups_in_doubt(image: &Image) -> Vec<RaftGroupId> {
    let silent = image.silent_leaders.iter().copied();
    silent.filter(|group| !is_cut_off(image) && has_partitions_in_doubt(image, *group)).collect()
}

/// The leader of a partition for an operator: one that this node no longer hears from does not
/// count. Clients are still sent there, because they may reach it.
pub fn working_leader(image: &Image, placement: &PartitionPlacement) -> Option<NodeId> {
    // Without a metadata majority, a dead leader is never fenced.
    let is_lost = image.silent_leaders.contains(&placement.group)
        || image.controller.is_none() && image.suspected_leaders.contains_key(&placement.group);
    image.serving_leader(placement).filter(|leader| *leader == image.node || !is_lost)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{LeaderAnnouncement, MetadataRecord};

    const GROUP: RaftGroupId = RaftGroupId(1);

    /// The image of node 1 of three, with one group that its first voter leads.
    fn image(voters: &[i32]) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        for node in [1, 2, 3].map(NodeId) {
            let register = MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] };
            image.apply(&register).unwrap();
        }
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        let leader = Some(voters[0]);
        image.apply(&MetadataRecord::CreateRaftGroup { group: GROUP, voters }).unwrap();
        image.note_leader(LeaderAnnouncement { group: GROUP.0, leader, term: 2, isr: None });
        image.controller = Some(NodeId(3));
        image
    }

    #[test]
    fn a_silent_leader_is_in_doubt_only_if_others_can_replace_it_without_this_node() {
        let cases: [(&[i32], bool); 4] =
            [(&[2, 1, 3], true), (&[2, 3], false), (&[2, 1], false), (&[2], false)];
        for (voters, expected) in cases {
            let mut image = image(voters);
            assert!(!is_leader_in_doubt(&image, GROUP));
            image.silent_leaders.insert(GROUP);
            assert_eq!(is_leader_in_doubt(&image, GROUP), expected, "{voters:?}");
            image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
            assert!(!is_leader_in_doubt(&image, GROUP), "it is known to be offline");
        }
    }

    #[test]
    fn losing_the_metadata_leader_puts_only_the_groups_in_doubt_that_this_node_lost_too() {
        let mut image = image(&[1, 2, 3]);
        image.controller = None;
        assert!(!is_leader_in_doubt(&image, GROUP));
        assert!(image.note_step_down(GROUP, 2));
        assert!(is_leader_in_doubt(&image, GROUP));
    }

    #[test]
    fn a_fenced_node_may_be_stale_although_it_follows_the_metadata_leader() {
        let mut image = image(&[1]);
        image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
        assert!(!may_be_stale(&image));
        image.apply(&MetadataRecord::Fence { node: NodeId(1) }).unwrap();
        assert!(is_cut_off(&image) && may_be_stale(&image));
    }

    #[test]
    fn a_silent_group_of_two_is_in_doubt_only_on_a_node_that_is_cut_off() {
        let mut image = image(&[2, 3]);
        image.silent_leaders.insert(GROUP);
        assert!(!is_leader_in_doubt(&image, GROUP));
        image.apply(&MetadataRecord::Fence { node: NodeId(1) }).unwrap();
        assert!(is_leader_in_doubt(&image, GROUP));
    }
}
