//! Placement of new partitions and of reassignments, and the plan that spreads existing ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::NodeConfig;

use super::*;
use crate::ids::{NodeId, PartitionId, RaftGroupId, TopicId};
use crate::image::{Image, hosting_shard};
use crate::record::{BrokerRecord, MetadataRecord, PartitionRecord};

fn cluster(racks: &[Option<&str>], shards: u16) -> Image {
    let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
    let mut image = Image::empty("c", NodeId(1), shards.into(), Arc::new(config.values));
    for (i, rack) in racks.iter().enumerate() {
        let record = BrokerRecord {
            node: NodeId(i as i32 + 1),
            rack: rack.map(str::to_owned),
            endpoints: Vec::new(),
            directory: TopicId([i as u8 + 1; 16]),
            peer: ("h".to_owned(), 1),
            shards,
            epoch: 1,
            fenced: false,
        };
        image.apply(&MetadataRecord::RegisterBroker(record)).unwrap();
    }
    image
}

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().map(|id| NodeId(*id)).collect()
}

#[test]
fn every_node_leads_as_many_groups_as_it_has_shards() {
    let image = cluster(&[None; 3], 2);
    let mut placer = Placer::new(&image);
    let placed: Vec<_> = (0..12).map(|_| placer.place(3).unwrap()).collect();
    let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
    for record in placer.take_created() {
        let MetadataRecord::CreateRaftGroup { voters, .. } = record else { panic!() };
        assert_eq!(voters.len(), 3);
        *led.entry(voters[0]).or_default() += 1;
    }
    assert_eq!(led.into_values().collect::<Vec<_>>(), [2, 2, 2]);
    let mut load: BTreeMap<RaftGroupId, usize> = BTreeMap::new();
    placed.iter().for_each(|record| *load.entry(record.group).or_default() += 1);
    assert!(load.values().all(|count| *count == 2), "{load:?}");
}

/// How many partitions each node leads, of a new topic with `partitions` and then of one with
/// one.
fn led(image: &mut Image, partitions: usize, replicas: usize) -> [Vec<usize>; 2] {
    [partitions, 1].map(|partitions| {
        let (created, placed) = place_partitions(image, partitions, replicas).unwrap();
        let configs = Vec::new();
        let (topic, name) = (TopicId::random(), TopicId::random().to_string());
        let topic =
            MetadataRecord::CreateTopic { topic, name, partitions: placed.clone(), configs };
        created.iter().chain([&topic]).for_each(|record| image.apply(record).unwrap());
        let mut led: BTreeMap<NodeId, usize> = image.nodes.keys().map(|id| (*id, 0)).collect();
        placed.iter().for_each(|at| *led.get_mut(&image.voters(at.group)[0]).unwrap() += 1);
        led.into_values().collect()
    })
}

#[test]
fn every_node_leads_its_share_of_each_topic() {
    for replicas in [1, 3] {
        let mut image = cluster(&[None; 3], 8);
        assert_eq!(led(&mut image, 8, replicas), [vec![3, 3, 2], vec![0, 0, 1]]);
        assert_eq!(led(&mut image, 3, replicas), [vec![1, 1, 1], vec![1, 0, 0]]);
    }
}

#[test]
fn replicas_are_in_different_racks_even_if_the_racks_differ_in_size() {
    let racks = [[Some("a"), Some("a"), Some("b"), Some("b")], ["a", "b", "c", "a"].map(Some)];
    for (racks, replicas) in racks.iter().zip([2, 3]) {
        let image = cluster(racks, 1);
        let mut placer = Placer::new(&image);
        placer.place(replicas).unwrap();
        let mut copies: BTreeMap<i32, usize> = BTreeMap::new();
        for voters in created(&mut placer) {
            let rack = |id: &i32| image.nodes[&NodeId(*id)].rack.clone();
            let racks: BTreeSet<_> = voters.iter().map(rack).collect();
            assert_eq!(racks.len(), replicas, "{voters:?}");
            voters.iter().for_each(|node| *copies.entry(*node).or_default() += 1);
        }
        assert_eq!(copies[&1], copies[&if replicas == 2 { 2 } else { 4 }], "{copies:?}");
    }
}

#[test]
fn groups_outside_automatic_placement_get_no_partitions_and_are_left_over() {
    let mut image = cluster(&["a", "b", "c", "a"].map(Some), 1);
    let manual = [ids(&[1, 4, 2]), ids(&[1, 2, 9])];
    for (group, voters) in (1..).map(RaftGroupId).zip(manual) {
        image.apply(&MetadataRecord::CreateRaftGroup { group, voters }).unwrap();
    }
    let mut placer = Placer::new(&image);
    let placed: BTreeSet<u64> = (0..8).map(|_| placer.place(3).unwrap().group.0).collect();
    assert_eq!(placed, (3..7).collect(), "one for each node");
    placer.take_created().iter().for_each(|record| image.apply(record).unwrap());
    assert_eq!(left_over_groups(&image), [1, 2].map(RaftGroupId));
    let topic = MetadataRecord::CreateTopic {
        topic: TopicId([7; 16]),
        name: "t".to_owned(),
        partitions: vec![PartitionRecord { group: RaftGroupId(1), epoch_base: 0 }],
        configs: Vec::new(),
    };
    image.apply(&topic).unwrap();
    assert_eq!(left_over_groups(&image), [RaftGroupId(2)]);
    let end = MetadataRecord::ChangeRaftGroup { group: RaftGroupId(2), voters: Vec::new() };
    image.apply(&end).unwrap();
    assert_eq!(left_over_groups(&image), []);
}

fn created(placer: &mut Placer<'_>) -> Vec<Vec<i32>> {
    let voters = |record: MetadataRecord| match record {
        MetadataRecord::CreateRaftGroup { voters, .. } => {
            voters.into_iter().map(|node| node.0).collect()
        }
        other => panic!("{other:?}"),
    };
    placer.take_created().into_iter().map(voters).collect()
}

#[test]
fn fenced_nodes_come_last_and_only_if_live_ones_are_too_few() {
    let mut image = cluster(&[None; 3], 1);
    image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
    let mut placer = Placer::new(&image);
    assert!(placer.place(2).is_some());
    assert_eq!(created(&mut placer), [[1, 3], [3, 1]]);
    assert!(placer.place(3).is_some());
    assert_eq!(created(&mut placer), [[1, 3, 2], [3, 1, 2]]);
    assert!(placer.place(4).is_none());
}

#[test]
fn live_nodes_must_be_a_majority_of_the_replicas() {
    let mut image = cluster(&[None; 3], 1);
    for node in [2, 3] {
        image.apply(&MetadataRecord::Fence { node: NodeId(node) }).unwrap();
    }
    let mut placer = Placer::new(&image);
    assert!(placer.place(3).is_none());
    assert!(placer.place(2).is_none());
    assert!(placer.place(1).is_some());
}

#[test]
fn every_node_gets_its_groups_once_a_fenced_one_is_back() {
    let mut image = cluster(&[None; 3], 1);
    image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
    let mut placer = Placer::new(&image);
    placer.place(3).unwrap();
    placer.take_created().iter().for_each(|record| image.apply(record).unwrap());
    image.apply(&MetadataRecord::Unfence { node: NodeId(2) }).unwrap();
    let mut placer = Placer::new(&image);
    placer.place(3).unwrap();
    assert_eq!(
        created(&mut placer),
        [[1, 2, 3], [2, 3, 1]],
        "the third list already has its group"
    );
}

#[test]
fn a_reassignment_targets_a_group_on_the_same_shard_of_nodes_in_both_groups() {
    let mut image = cluster(&[None; 4], 3);
    let from = Placer::new(&image).place_on(&ids(&[1, 2])).map(|p| p.group).unwrap();
    let voters = ids(&[1, 2]);
    image.apply(&MetadataRecord::CreateRaftGroup { group: from, voters }).unwrap();
    let mut placer = Placer::new(&image);
    let to = placer.place_reassignment(from, &ids(&[2, 3])).unwrap();
    let again = placer.place_reassignment(from, &ids(&[2, 3])).unwrap();
    assert_eq!(to, again);
    let created = placer.take_created();
    assert_eq!(created.len(), 1);
    created.iter().for_each(|record| image.apply(record).unwrap());
    assert!(image.share_shards(from, to));
    assert_ne!(from, to);
    let mut placer = Placer::new(&image);
    assert!(placer.place_reassignment(from, &ids(&[2, 9])).is_none());
    let elsewhere = placer.place_reassignment(from, &ids(&[3, 4])).unwrap();
    assert!(image.share_shards(from, elsewhere), "no node is in both");
}

#[test]
fn a_manual_assignment_keeps_its_order_and_its_group_is_created_once() {
    let image = cluster(&[None; 3], 1);
    let mut placer = Placer::new(&image);
    let first = placer.place_on(&ids(&[3, 1])).unwrap();
    let again = placer.place_on(&ids(&[3, 1])).unwrap();
    let other = placer.place_on(&ids(&[1, 3])).unwrap();
    assert_eq!(first.group, again.group);
    assert_ne!(first.group, other.group);
    assert!(placer.place_on(&ids(&[1, 9])).is_none());
    assert_eq!(placer.take_created().len(), 2);
}

fn add_topic(image: &mut Image, name: &str, partitions: usize, replicas: usize) {
    let (mut records, partitions) = place_partitions(image, partitions, replicas).unwrap();
    let topic = TopicId::random();
    records.push(MetadataRecord::CreateTopic {
        topic,
        name: name.into(),
        partitions,
        configs: vec![],
    });
    image.apply_all(&records).unwrap();
}

fn restart_with(image: &mut Image, shards: u16) {
    for (id, node) in image.nodes.clone() {
        let MetadataRecord::RegisterBroker(broker) = node.to_record(id) else { panic!() };
        image.apply(&MetadataRecord::RegisterBroker(BrokerRecord { shards, ..broker })).unwrap();
    }
}

/// The partitions that each shard of `node` leads, of the topics whose names start with `prefix`.
fn led_by_shard(image: &Image, prefix: &str, node: NodeId) -> Vec<usize> {
    let mut led = vec![0; image.shards_of(node)];
    let topics = image.topics().filter(|topic| topic.name.starts_with(prefix));
    for partition in topics.flat_map(|topic| topic.partitions.iter()) {
        if image.voters(partition.group)[0] == node {
            led[hosting_shard(partition.group, image.shards_of(node)).index()] += 1;
        }
    }
    led
}

/// Completes the planned moves between shards, and returns their number.
fn spread(image: &mut Image) -> usize {
    let moves = plan_handovers(image);
    let (mut placer, mut begun, mut finished) = (Placer::new(image), Vec::new(), Vec::new());
    for &PlannedHandover { id: PartitionId { topic, index }, from, slot } in &moves {
        let to = placer.place_in_slot(from, image.voters(from), slot).unwrap();
        begun.push(MetadataRecord::BeginReassignment { topic, index, to, id: 1 });
        let partition = PartitionRecord { group: to, epoch_base: 0 };
        finished.push(MetadataRecord::FinishReassignment { topic, index, partition });
    }
    let records = [placer.take_created(), begun, finished].concat();
    image.apply_all(&records).unwrap();
    assert!(image.reassignments.is_empty());
    moves.len()
}

#[test]
fn a_new_topic_spreads_over_all_shards_although_older_ones_fill_the_first() {
    for (nodes, replicas) in [(1, 1), (4, 3)] {
        let mut image = cluster(&vec![None; nodes], 1);
        add_topic(&mut image, "old", 32 * nodes, replicas);
        restart_with(&mut image, 2);
        add_topic(&mut image, "new", 30 * nodes, replicas);
        for node in image.nodes.keys() {
            assert_eq!(led_by_shard(&image, "new", *node), [15, 15]);
        }
        assert_eq!(image.groups.len(), 2 * nodes, "one group for each shard");
    }
}

#[test]
fn a_manually_assigned_topic_spreads_over_the_shards() {
    let image = cluster(&[None; 3], 4);
    let mut placer = Placer::new(&image);
    let groups = (0..8).map(|_| placer.place_on(&ids(&[2, 1])).unwrap().group);
    let shards: Vec<u16> = groups.map(|group| hosting_shard(group, 4).0).collect();
    assert_eq!(shards, [0, 1, 2, 3, 0, 1, 2, 3]);
    assert_eq!(placer.take_created().len(), 4);
}

#[test]
fn the_shard_plan_evens_out_each_topic_and_the_total_and_is_then_empty() {
    for (nodes, replicas, shards) in [(1, 1, 2), (3, 3, 4), (5, 3, 3), (30, 3, 16)] {
        let mut image = cluster(&vec![None; nodes], 1);
        add_topic(&mut image, "wide", 32 * nodes, replicas);
        (0..7 * nodes).for_each(|n| add_topic(&mut image, &format!("small{n}"), 1, replicas));
        assert_eq!(spread(&mut image), 0);
        restart_with(&mut image, shards);
        assert!(spread(&mut image) > 0);
        for (node, prefix) in image.nodes.keys().flat_map(|node| [(node, "wide"), (node, "")]) {
            let led = led_by_shard(&image, prefix, *node);
            assert!(led.iter().max().unwrap() - led.iter().min().unwrap() <= 1, "{led:?}");
        }
        assert_eq!(spread(&mut image), 0, "{nodes} nodes");
        assert!(image.groups.len() <= nodes * usize::from(shards), "{}", image.groups.len());
    }
}
