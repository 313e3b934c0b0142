//! Decides which replicas a reassignment does not wait for, and records them when it ends.
//!
//! As in Kafka, a reassignment needs every adding replica, but not a replica that stays and whose node
//! is away. It does wait if it would end with fewer copies on live nodes than the partition has.
//!
//! Invariant: the voters that lag in a group are a minority, so that the others can elect a leader
//! from which those copy.

use metadata::{
    FormatVersion, Image, MetadataRecord, NodeId, PartitionId, RaftGroupId, RedundancyRecord,
};

use super::rounds::{Decision, commit};
use super::steps::Step;
use crate::Change;
use crate::majority::has_majority;

/// The voters of the target group without which the partition's reassignment may end.
pub fn absent_replicas(image: &Image, id: PartitionId) -> Vec<NodeId> {
    let (Some(from), Some(reassignment)) = (image.group_of(id), image.reassignment_of(id)) else {
        return Vec::new();
    };
    let old = image.voters(from);
    let new = image.voters(reassignment.to);
    let stays_away = |node: &NodeId| old.contains(node) && image.is_fenced(*node);
    let absent = Vec::from_iter(new.iter().copied().filter(stays_away));

    let copies_before = old.iter().filter(|node| image.is_live(**node)).count();
    let copies_after = new.len() - absent.len();
    let may_end = image.format_version() >= FormatVersion::V15
        && leaves_majority(image, reassignment.to, &absent)
        && copies_after >= copies_before;
    if may_end { absent } else { Vec::new() }
}

/// Whether most voters of `group` are neither `absent` nor lagging already.
fn leaves_majority(image: &Image, group: RaftGroupId, absent: &[NodeId]) -> bool {
    has_majority(image.voters(group), |node| !absent.contains(&node) && !image.lags_in(group, node))
}

/// Like [`commit`], for `decisions` that did not ask the absent replicas of the image `polled`. Those
/// lag once their reassignment has ended.
pub fn commit_without_absent(
    image: &Image,
    polled: &Image,
    mut decisions: Vec<Decision>,
) -> Change<bool> {
    decisions.retain(|(id, of, step)| {
        let absent = absent_replicas(polled, *id);
        !matches!(step, Step::Finish(_))
            || absent.is_empty()
            || leaves_majority(image, of.to, &absent)
    });
    let mut change = commit(image, &decisions);
    change.records.extend(lagging_records(polled, &change.records));
    change
}

fn lagging_records(polled: &Image, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let mut lagging = Vec::new();
    for record in records {
        if let MetadataRecord::FinishReassignment { topic, index, .. } = *record {
            let id = PartitionId { topic, index };
            let absent = absent_replicas(polled, id).into_iter();
            lagging.extend(absent.map(|node| RedundancyRecord::lagging(id, node, true)));
        }
    }
    lagging
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use metadata::{PartitionRecord, RaftGroupId, TopicId};

    use super::*;

    const ID: PartitionId = PartitionId { topic: TopicId([7; 16]), index: 0 };
    const TO: RaftGroupId = RaftGroupId(2);

    fn moving(version: FormatVersion, old: &[i32], new: &[i32], away: &[i32]) -> Image {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let (topic, group) = (ID.topic, RaftGroupId(1));
        let nodes = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(NodeId));
        let register = |node| MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] };
        let partitions = vec![PartitionRecord { group, epoch_base: 0 }];

        let mut records = Vec::from_iter((1..=6).map(NodeId).map(register));
        records.extend(nodes(away).into_iter().map(|node| MetadataRecord::Fence { node }));
        records.extend([
            MetadataRecord::FinalizeFormat { version },
            MetadataRecord::CreateRaftGroup { group, voters: nodes(old) },
            MetadataRecord::CreateRaftGroup { group: TO, voters: nodes(new) },
            MetadataRecord::CreateTopic { topic, name: "t".into(), partitions, configs: vec![] },
            MetadataRecord::BeginReassignment { topic, index: 0, to: TO, id: 5 },
        ]);
        image.apply_all(&records).unwrap();
        image
    }

    #[test]
    fn a_reassignment_ends_without_a_node_only_if_no_copy_is_lost() {
        let absent = |old, new, away| {
            let image = moving(FormatVersion::V15, old, new, away);
            Vec::from_iter(absent_replicas(&image, ID).iter().map(|node| node.0))
        };
        assert_eq!(absent(&[1, 2, 3], &[2, 3, 4], &[3]), [3]);
        assert_eq!(absent(&[1, 2, 3], &[3, 2, 1], &[3]), [3]);
        assert_eq!(absent(&[1, 2, 3, 4, 5], &[2, 3, 4, 5, 6], &[3, 4]), [3, 4]);
        assert_eq!(absent(&[1, 2, 3], &[2, 3, 4], &[4]), [], "an adding replica is needed");
        assert_eq!(absent(&[1, 2, 3], &[2, 3], &[3]), [], "one of two is no majority");
        assert_eq!(absent(&[1, 2, 3, 4, 5], &[1, 2, 3], &[3]), [], "four copies would become two");
    }

    #[test]
    fn a_second_voter_of_three_does_not_begin_to_lag() {
        let polled = moving(FormatVersion::V15, &[1, 2, 3], &[2, 3, 4], &[3]);
        let other = PartitionId { topic: TopicId([8; 16]), index: 0 };
        let partitions = vec![PartitionRecord { group: TO, epoch_base: 0 }];
        let create = MetadataRecord::CreateTopic {
            topic: other.topic,
            name: "u".into(),
            partitions,
            configs: vec![],
        };
        let mut image = polled.clone();
        image.apply_all(&[create, RedundancyRecord::lagging(other, NodeId(4), true)]).unwrap();
        assert_eq!(absent_replicas(&image, ID), []);

        let end = crate::reassignment::End { offset: 0, leader_epoch: 0 };
        let finish = || vec![(ID, polled.reassignments[&ID], Step::Finish(end))];
        assert_eq!(commit_without_absent(&image, &polled, finish()).records, []);
        assert_eq!(commit_without_absent(&polled, &polled, finish()).records.len(), 2);
    }

    #[test]
    fn a_node_of_an_earlier_release_is_waited_for() {
        let image = moving(FormatVersion::V14, &[1, 2, 3], &[2, 3, 4], &[3]);
        assert_eq!(absent_replicas(&image, ID), []);
    }

    #[test]
    fn an_absent_replica_lags_in_the_new_group_even_if_its_node_has_just_returned() {
        let polled = moving(FormatVersion::V15, &[1, 2, 3], &[2, 3, 4], &[3]);
        let partition = PartitionRecord { group: TO, epoch_base: 20 };
        let finish = [MetadataRecord::FinishReassignment { topic: ID.topic, index: 0, partition }];

        let mut image = polled.clone();
        image.apply(&MetadataRecord::Unfence { node: NodeId(3) }).unwrap();
        image.apply_all(&finish).unwrap();
        image.apply_all(&lagging_records(&polled, &finish)).unwrap();
        assert_eq!([2, 3, 4].map(|node| image.lags_in(TO, NodeId(node))), [false, true, false]);
    }
}
