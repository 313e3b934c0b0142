//! Tests of the decisions, on five nodes of which two are fenced.

use std::sync::Arc;

use metadata::{BrokerRecord, CapacityRecord, PartitionRecord, Redundancy};

use super::*;
use crate::{regaining_partitions, restore_replication, unregister};

const TOPIC: TopicId = TopicId([7; 16]);
/// The replicas of the topic's partitions; partitions 0 and 1 share a group.
const REPLICAS: [(u64, &[i32]); 4] =
    [(1, &[4, 5, 1]), (1, &[4, 5, 1]), (2, &[1, 2, 4]), (3, &[1, 2, 3])];

fn id(index: i32) -> PartitionId {
    PartitionId { topic: TOPIC, index }
}

pub(crate) fn nodes(ids: &[i32]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn from_node(node: i32, index: i32) -> Election {
    Election { id: id(index), from: RaftGroupId(1), node: NodeId(node) }
}

fn apply<T>(image: &mut Image, decide: impl FnOnce(&Image) -> Change<T>) -> T {
    let change = decide(image);
    commit(image, &change.records);
    change.response
}

fn commit(image: &mut Image, records: &[MetadataRecord]) {
    image.index += 1;
    image.apply_all(records).unwrap();
}

fn broker(node: i32) -> BrokerRecord {
    BrokerRecord {
        node: NodeId(node),
        rack: None,
        endpoints: Vec::new(),
        directory: TopicId([node as u8; 16]),
        peer: ("h".to_owned(), 1),
        shards: 2,
        epoch: 1,
        fenced: node > 3,
    }
}

/// Five nodes, of which 4 and 5 are fenced.
pub(crate) fn image() -> Image {
    let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
    let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
    let mut records = vec![MetadataRecord::FinalizeFormat { version: FormatVersion::V9 }];
    records.extend((1..=5).map(broker).map(MetadataRecord::RegisterBroker));
    records.extend(REPLICAS.map(|(group, voters)| MetadataRecord::CreateRaftGroup {
        group: RaftGroupId(group),
        voters: voters.iter().copied().map(NodeId).collect(),
    }));
    let partition = |(group, _)| PartitionRecord { group: RaftGroupId(group), epoch_base: 0 };
    let (name, partitions) = ("t".to_owned(), REPLICAS.map(partition).to_vec());
    records.push(MetadataRecord::CreateTopic { topic: TOPIC, name, partitions, configs: vec![] });
    commit(&mut image, &records);
    image
}

#[test]
fn the_later_term_wins_unless_it_lacks_committed_records() {
    let choose = |replicas: &[(u64, i64, i64)]| {
        let survey = |&(last_term, high_watermark, end): &_| ReplicaSurvey {
            last_term,
            high_watermark,
            end,
            epochs: [1; 2],
            is_whole: true,
        };
        let replicas = Vec::from_iter((1..).map(NodeId).zip(replicas.iter().map(survey)));
        most_complete(&replicas).map(|(node, _)| node.0)
    };
    assert_eq!(choose(&[(3, 10, 20), (3, 10, 25)]), Some(2));
    assert_eq!(choose(&[(4, 10, 12), (3, 10, 25)]), Some(1), "that tail was replaced");
    assert_eq!(choose(&[(4, 10, 12), (0, 30, 30)]), Some(2), "a copy has only committed records");
    assert_eq!(choose(&[]), None);
}

#[test]
fn committed_records_of_a_copy_beat_the_longer_tail_of_a_deposed_leader() {
    let deposed = ReplicaSurvey {
        last_term: 3,
        high_watermark: 100,
        end: 200,
        epochs: [1; 2],
        is_whole: true,
    };
    let copy =
        ReplicaSurvey { last_term: 0, high_watermark: 150, end: 150, epochs: [2; 2], ..deposed };
    let replicas = [(NodeId(1), deposed), (NodeId(2), copy)];
    assert_eq!(most_complete(&replicas), Some(replicas[1]));
}

#[test]
fn an_expelled_directory_stays_out_after_its_node_id_was_used_again() {
    let mut image = image();
    let (node, old) = (NodeId(4), image.nodes[&NodeId(4)].peering.clone().unwrap().directory);
    apply(&mut image, |it| recover(it, &nodes(&[4]), &[])).unwrap();
    let new = BrokerRecord { directory: TopicId([9; 16]), ..broker(4) };
    commit(&mut image, &[MetadataRecord::RegisterBroker(new), MetadataRecord::RemoveNode { node }]);
    assert!(image.check_directory(node, old).is_err_and(|it| it.contains("expelled")));
}

#[test]
fn a_node_that_is_down_with_the_only_copy_stops_a_recovery() {
    let mut image = image();
    let begin =
        MetadataRecord::BeginReassignment { topic: TOPIC, index: 0, to: RaftGroupId(3), id: 0 };
    let fence = [1, 2].map(|node| MetadataRecord::Fence { node: NodeId(node) });
    commit(&mut image, &[&[begin][..], &fence].concat());
    let down = RecoveryError::SurvivorDown { node: 2, partition: "t-0".to_owned() };
    assert_eq!(stranded(&image, &nodes(&[1, 4, 5])), Err(down));
}

#[test]
fn partitions_that_no_node_has_room_for_are_not_counted_as_regaining() {
    let mut image = image();
    apply(&mut image, |it| recover(it, &nodes(&[4, 5]), &[])).unwrap();
    assert_eq!(regaining_partitions(&image), 1);
    let full = |node| CapacityRecord::Partitions { node: NodeId(node), partitions_max: 1 };
    commit(&mut image, &[1, 2, 3].map(full).map(MetadataRecord::Capacity));
    assert_eq!(regaining_partitions(&image), 0);
}

#[test]
fn live_and_unknown_nodes_cannot_be_given_up() {
    let mut image = image();
    for (lost, error) in [
        (&[3, 4][..], RecoveryError::Alive { node: 3 }),
        (&[4, 9], RecoveryError::Unknown { node: 9 }),
    ] {
        let change = recover(&image, &nodes(lost), &[from_node(1, 0)]);
        assert_eq!((change.records, change.response), (vec![], Err(error)));
    }
    commit(&mut image, &[MetadataRecord::Fence { node: NodeId(1) }]);
    let down = RecoveryError::SurvivorDown { node: 1, partition: "t-0".to_owned() };
    assert_eq!(stranded(&image, &nodes(&[4, 5])), Err(down));
}

#[test]
fn only_partitions_that_can_never_have_a_majority_are_stranded() {
    assert_eq!(stranded(&image(), &nodes(&[4, 5])), Ok(vec![id(0), id(1)]));
    assert_eq!(stranded(&image(), &nodes(&[4])), Ok(vec![]), "node 5 may return");
}

#[test]
fn a_second_recovery_with_the_same_plan_changes_nothing() {
    let (mut image, lost, plan) = (image(), nodes(&[4, 5]), [from_node(1, 0), from_node(1, 1)]);
    assert_eq!(apply(&mut image, |it| recover(it, &lost, &plan)), Ok(2));
    assert!(image.is_expelled(NodeId(4)) && image.is_expelled(NodeId(5)));
    assert_eq!(recover(&image, &lost, &plan).records, []);
}

#[test]
fn a_recovery_replaces_the_lost_replicas_of_partitions_that_have_a_majority() {
    let mut image = image();
    apply(&mut image, |it| recover(it, &nodes(&[4, 5]), &[from_node(1, 0)])).unwrap();
    assert_eq!(Vec::from_iter(Redundancy::all_lacking(&image)), [id(0), id(1), id(2)]);
    assert_eq!(apply(&mut image, restore_replication), 1);
    let target = image.voters(image.reassignment_of(id(2)).unwrap().to);
    assert_eq!(BTreeSet::from_iter(target.iter().copied()), nodes(&[1, 2, 3]));
}

#[test]
fn an_election_takes_one_partition_and_freezes_its_group_only_on_the_elected_node() {
    let mut image = image();
    assert_eq!(apply(&mut image, |it| elect(it, &[from_node(1, 0); 2])), [id(0)].into());
    assert!(image.is_sealed(id(0)) && image.reassignment_of(id(1)).is_none());
    let frozen = [1, 4].map(|node| image.unclean.freezes(RaftGroupId(1), NodeId(node)));
    assert_eq!(frozen, [true, false]);
    assert!(image.removed.is_empty());

    let group = image.reassignment_of(id(0)).unwrap().to;
    assert_eq!(image.groups[&group].shard, image.groups[&RaftGroupId(1)].shard);
    let partition = PartitionRecord { group, epoch_base: 9 };
    commit(&mut image, &[MetadataRecord::FinishReassignment { topic: TOPIC, index: 0, partition }]);
    assert!(!image.unclean.freezes(RaftGroupId(1), NodeId(1)));
    assert_eq!(apply(&mut image, restore_replication), 1);
}

#[test]
fn no_election_begins_once_a_majority_is_back() {
    let mut image = image();
    commit(&mut image, &[MetadataRecord::Unfence { node: NodeId(4) }]);
    assert_eq!(elect(&image, &[from_node(1, 0)]).records, []);
}

#[test]
fn an_adding_replica_keeps_its_copy() {
    let mut image = image();
    let begin =
        MetadataRecord::BeginReassignment { topic: TOPIC, index: 0, to: RaftGroupId(2), id: 0 };
    commit(&mut image, &[begin]);
    let before = *image.reassignment_of(id(0)).unwrap();
    assert_eq!(candidates(&image, id(0)), [NodeId(1), NodeId(2)]);
    apply(&mut image, |it| recover(it, &nodes(&[4, 5]), &[from_node(2, 0)])).unwrap();
    let after = *image.reassignment_of(id(0)).unwrap();
    assert_eq!((after.id, image.voters(after.to)), (before.id, &[NodeId(2)][..]));
    assert_eq!(image.groups[&after.to].shard, image.groups[&before.to].shard);
}

#[test]
fn an_election_outlasts_the_removal_of_its_node_but_not_its_expulsion() {
    let mut image = image();
    apply(&mut image, |it| elect(it, &[from_node(1, 0)]));
    let [down, back] = [NodeId(1), NodeId(4)];
    commit(&mut image, &[MetadataRecord::Fence { node: down }]);
    apply(&mut image, |it| unregister(it, down, false)).unwrap();
    assert_eq!(image.unclean.elected(id(0)), Some(down), "its directory may return");

    let unfence = [back, NodeId(5)].map(|node| MetadataRecord::Unfence { node });
    commit(&mut image, &unfence);
    assert_eq!(apply(&mut image, |it| recover(it, &nodes(&[1]), &[])), Ok(0));
    assert!(image.is_expelled(down) && image.reassignments.is_empty());
}
