//! Maintenance, pins and the leaders of single partitions, as decisions on an image.

use std::sync::Arc;

use config::TopicClass;
use controller::{
    Change, LeaderMoveError, MaintenanceError, MaintenanceStatus, MetadataVoters, PinProgress,
    check_spares_maintenance, disable_maintenance, enable_maintenance, follow_pins, move_leader,
};
use metadata::{
    BrokerRecord, ConfigChange, ConfigResource, FormatVersion, Image, MetadataRecord, NodeId,
    PartitionId, PartitionRecord, Placer, RaftGroupId, TopicId, class_of, left_over_groups,
    place_partitions,
};

pub const TOPIC: TopicId = TopicId([7; 16]);

pub fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// Six nodes in the racks a, b, c, a, b, c, and the topic `t` with a partition on each list.
pub fn cluster(lists: &[&[i32]]) -> Image {
    let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
    let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
    let register = |(node, rack): (i32, char)| {
        MetadataRecord::RegisterBroker(BrokerRecord {
            node: NodeId(node),
            rack: Some(rack.to_string()),
            endpoints: Vec::new(),
            directory: TopicId([node as u8; 16]),
            peer: ("h".to_owned(), 1),
            shards: 1,
            epoch: 1,
            fenced: false,
        })
    };
    let mut records = vec![MetadataRecord::FinalizeFormat { version: FormatVersion::V9 }];
    records.extend((1..).zip("abcabc".chars()).map(register));
    let groups = || (1..).map(RaftGroupId).zip(lists);
    records.extend(
        groups().map(|(group, it)| MetadataRecord::CreateRaftGroup { group, voters: ids(it) }),
    );
    let partitions = groups().map(|(group, _)| PartitionRecord { group, epoch_base: 0 }).collect();
    let (name, configs) = ("t".to_owned(), Vec::new());
    records.push(MetadataRecord::CreateTopic { topic: TOPIC, name, partitions, configs });
    image.apply_all(&records).unwrap();
    groups().for_each(|(group, list)| image.groups[&group].leader = Some(NodeId(list[0])));
    image
}

fn quorum(voters: &[i32]) -> MetadataVoters {
    MetadataVoters { leader: NodeId(voters[0]), voters: ids(voters), in_sync: ids(voters) }
}

fn commit<T>(image: &mut Image, decide: impl FnOnce(&Image) -> Change<T>) -> T {
    let change = decide(image);
    image.apply_all(&change.records).unwrap();
    change.response
}

/// With node 6 as the only metadata voter; the error as text.
fn enable(image: &mut Image, node: i32) -> Result<(), String> {
    commit(image, |it| enable_maintenance(it, &quorum(&[6]), NodeId(node)))
        .map_err(|it| it.to_string())
}

fn require_in_sync(image: &mut Image, replicas: usize) {
    let (key, value) = ("min.insync.replicas".to_owned(), Some(replicas.to_string()));
    let (resource, changes) = (ConfigResource::Topic(TOPIC), vec![ConfigChange { key, value }]);
    image.apply(&MetadataRecord::AlterConfig { resource, changes }).unwrap();
}

fn pin(image: &mut Image, resource: ConfigResource, racks: &str) {
    let (key, value) = ("millrace.leader.racks".to_owned(), Some(racks.to_owned()));
    let changes = vec![ConfigChange { key, value }];
    image.apply(&MetadataRecord::AlterConfig { resource, changes }).unwrap();
}

fn target(image: &Image, index: i32) -> Option<Vec<NodeId>> {
    let moving = image.reassignment_of(PartitionId { topic: TOPIC, index })?;
    Some(image.voters(moving.to).to_vec())
}

#[test]
fn two_nodes_are_in_maintenance_together_only_if_every_group_can_spare_both() {
    let mut image = cluster(&[&[1, 2, 3], &[1, 2, 3, 4, 5]]);
    assert_eq!([enable(&mut image, 1), enable(&mut image, 1)], [Ok(()), Ok(())]);
    let expected = "without node 2, 1 partition(s) would have no majority; t-0 is one, because node \
                    1 is in maintenance";
    assert_eq!(enable(&mut image, 2).unwrap_err(), expected);
    assert_eq!(enable(&mut image, 4), Ok(()));
    assert!(enable(&mut image, 5).unwrap_err().contains("t-1 is one"));
    assert_eq!(commit(&mut image, |it| disable_maintenance(it, NodeId(1))), Ok(()));
    assert_eq!(enable(&mut image, 2), Ok(()));
    assert_eq!(Vec::from_iter(image.nodes_in_maintenance()), ids(&[2, 4]));
    image.apply(&MetadataRecord::RemoveNode { node: NodeId(4) }).unwrap();
    assert_eq!(Vec::from_iter(image.nodes_in_maintenance()), ids(&[2]));
    assert!(enable(&mut image, 4).unwrap_err().starts_with("there is no node 4"));
}

#[test]
fn a_replica_that_is_down_lagging_offline_or_silent_does_not_count() {
    const GROUP: RaftGroupId = RaftGroupId(1);
    let cause = |impair: fn(&mut Image)| {
        let mut image = cluster(&[&[2, 1, 3]]);
        impair(&mut image);
        enable(&mut image, 1).unwrap_err().split_once("because ").unwrap().1.to_owned()
    };
    let fence = |it: &mut Image| it.apply(&MetadataRecord::Fence { node: NodeId(3) }).unwrap();
    assert_eq!(cause(fence), "node 3 is down");
    assert_eq!(
        cause(|it| it.groups[&GROUP].isr = Some(ids(&[1, 2]).into())),
        "node 3 is not in sync"
    );
    let fail = |it: &mut Image| {
        let offline = [(PartitionId { topic: TOPIC, index: 0 }, GROUP)];
        it.offline.set(NodeId(3), offline.into_iter().collect());
    };
    assert_eq!(cause(fail), "node 3 is not in sync");
    assert_eq!(cause(|it| _ = it.silent_leaders.insert(GROUP)), "node 2 is not in sync");
}

#[test]
fn maintenance_keeps_min_insync_replicas_unless_that_tolerates_no_loss() {
    let mut image = cluster(&[&[1, 2, 3, 4, 5]]);
    require_in_sync(&mut image, 4);
    assert_eq!(enable(&mut image, 1), Ok(()));
    let expected = "without node 2, t-0 would have fewer replicas in sync than its \
                    min.insync.replicas of 4, because node 1 is in maintenance";
    assert_eq!(enable(&mut image, 2).unwrap_err(), expected);
    require_in_sync(&mut image, 5);
    assert_eq!(enable(&mut image, 2), Ok(()));
}

#[test]
fn no_list_comes_to_need_a_node_in_maintenance() {
    let mut image = cluster(&[]);
    assert_eq!([enable(&mut image, 3), enable(&mut image, 4)], [Ok(()), Ok(())]);
    image.apply(&MetadataRecord::Fence { node: NodeId(5) }).unwrap();
    let allows = |from: &[i32], to: &[i32], min_insync_replicas| {
        check_spares_maintenance(&image, &ids(from), &ids(to), min_insync_replicas).is_ok()
    };
    assert!(allows(&[1, 2, 3], &[1, 2, 4], 2) && allows(&[1, 2, 3], &[1, 2, 4], 3));
    assert!(!allows(&[1, 2, 3], &[1, 3, 4], 1) && !allows(&[1, 2, 3], &[2, 3], 1));
    assert!(!allows(&[1, 2, 3], &[1, 3, 5], 1), "node 5 is down");
    assert!(allows(&[1, 3], &[2, 3], 1), "it needed node 3 before");
    assert!(!allows(&[1, 3], &[4, 3], 1));
    assert!(allows(&[1, 2, 6], &[1, 2, 6, 3, 4], 3) && !allows(&[1, 2, 6], &[1, 2, 6, 3, 4], 4));
}

#[test]
fn the_metadata_quorum_keeps_its_majority() {
    let (image, mut quorum) = (cluster(&[]), quorum(&[1, 2, 3]));
    quorum.in_sync.pop();
    let causes = "node 3 is not in sync".to_owned();
    let outcome = |node| enable_maintenance(&image, &quorum, NodeId(node)).response;
    assert_eq!(outcome(1), Err(MaintenanceError::MetadataMajority { node: 1, causes }));
    assert_eq!([outcome(3), outcome(4)], [Ok(()), Ok(())]);
}

#[test]
fn partitions_with_one_or_two_replicas_are_listed_and_block_nothing() {
    let mut image = cluster(&[&[1], &[1, 2], &[1, 3, 4]]);
    let status = |image: &Image| MaintenanceStatus::of(image, &quorum(&[1]), NodeId(1));
    assert_eq!(enable(&mut image, 1), Ok(()));
    assert_eq!(status(&image).intolerant_partitions, ["t-0", "t-1"]);
    assert!(status(&image).is_needed_by_quorum && !status(&image).leads_metadata);
    assert_eq!(status(&image).partitions_led, 2, "no other node can lead t-0");
    assert_eq!(enable(&mut image, 2), Ok(()));
    assert_eq!(status(&image).partitions_led, 1);
}

/// The replica lists of twelve new partitions.
fn placed(image: &Image, replicas: usize) -> Vec<Vec<i32>> {
    let (mut image, (created, partitions)) =
        (image.clone(), place_partitions(image, 12, replicas).unwrap());
    image.apply_all(&created).unwrap();
    partitions.iter().map(|it| image.voters(it.group).iter().map(|id| id.0).collect()).collect()
}

#[test]
fn new_partitions_keep_a_majority_when_the_nodes_in_maintenance_stop() {
    let mut image = cluster(&[]);
    assert_eq!([enable(&mut image, 1), enable(&mut image, 2)], [Ok(()), Ok(())]);
    for replicas in 1..=3 {
        let stay = |list: &Vec<i32>| list.iter().filter(|node| **node > 2).count();
        assert!(placed(&image, replicas).iter().all(|list| 2 * stay(list) > replicas));
    }
}

#[test]
fn new_pinned_partitions_are_led_by_the_best_live_rack_and_spread_evenly() {
    let mut image = cluster(&[]);
    pin(&mut image, ConfigResource::Broker(None), "c,b");
    let lists = placed(&image, 3);
    assert!(lists.iter().all(|it| it.iter().map(|id| id % 3).eq([0, 2, 1])), "{lists:?}");
    for node in 1..=6 {
        assert_eq!(lists.iter().filter(|list| list.contains(&node)).count(), 6, "{lists:?}");
    }
    assert!(placed(&image, 1).iter().all(|list| list[0] % 3 == 0));
    image.apply_all(&[3, 6].map(|id| MetadataRecord::Fence { node: NodeId(id) })).unwrap();
    assert!(placed(&image, 3).iter().all(|list| list[0] % 3 == 2));
}

#[test]
fn a_pin_reorders_the_replicas_of_healthy_partitions_once() {
    let mut image = cluster(&[&[1, 2, 3], &[3, 2, 1], &[4, 5, 6], &[1, 4]]);
    assert_eq!(commit(&mut image, follow_pins), PinProgress::default());
    pin(&mut image, ConfigResource::Topic(TOPIC), "c,b");
    image.apply(&MetadataRecord::Fence { node: NodeId(4) }).unwrap();
    assert_eq!(commit(&mut image, follow_pins), PinProgress { begun: 1, waiting: 1 });
    assert_eq!(
        [0, 1, 2, 3].map(|it| target(&image, it)),
        [Some(ids(&[3, 2, 1])), None, None, None]
    );
    assert_eq!(commit(&mut image, follow_pins), PinProgress { begun: 0, waiting: 2 });
}

#[test]
fn partitions_follow_their_topics_class_and_leave_its_groups_to_be_retired() {
    let mut image = cluster(&[&[1, 2, 3], &[1, 2, 3]]);
    let mut change_to = |class: &str| {
        let changes =
            vec![ConfigChange { key: "millrace.class".into(), value: Some(class.into()) }];
        let resource = ConfigResource::Topic(TOPIC);
        image.apply(&MetadataRecord::AlterConfig { resource, changes }).unwrap();
        assert_eq!(commit(&mut image, follow_pins), PinProgress { begun: 2, waiting: 0 });
        let [group, other] = [0, 1].map(|index| {
            assert_eq!(target(&image, index), Some(ids(&[1, 2, 3])));
            let group = image.reassignment_of(PartitionId { topic: TOPIC, index }).unwrap().to;
            let (topic, partition) = (TOPIC, PartitionRecord { group, epoch_base: 0 });
            let seal = MetadataRecord::SealReassignment { topic, index, at: 0 };
            let finish = MetadataRecord::FinishReassignment { topic, index, partition };
            image.apply_all(&[seal, finish]).unwrap();
            image.groups[&group].leader = Some(NodeId(1));
            group
        });
        assert_eq!((class_of(group), image.topics_changing_class().count()), (class_of(other), 0));
        let mut placer = Placer::new(&image);
        let moved = placer.place_reassignment(group, &ids(&[4, 5, 6])).unwrap();
        let balanced = placer.place_in_slot(group, &ids(&[2, 3, 4]), 0).unwrap();
        placer.begin_topic(image.topic("t").map(|it| &**it));
        let added = placer.place(3).unwrap().group;
        assert_eq!([moved, balanced, added].map(class_of), [class_of(group); 3]);
        placer.begin_topic(None);
        assert_eq!(
            class_of(placer.place_on(&ids(&[1, 2, 3])).unwrap().group),
            TopicClass::Standard
        );
        group
    };
    let groups = [change_to("latency"), change_to("standard")];
    assert_eq!(groups.map(class_of), [TopicClass::Latency, TopicClass::Standard]);
    assert!(left_over_groups(&image).contains(&groups[0]));
}

#[test]
fn only_a_pinned_group_prefers_its_second_voter() {
    let mut image = cluster(&[&[3, 2, 1]]);
    let preferred = |image: &Image, returns_to_first| {
        image.leaders_preferred_to(RaftGroupId(1), NodeId(1), returns_to_first)
    };
    assert_eq!([preferred(&image, true), preferred(&image, false)], [ids(&[3]), ids(&[])]);
    pin(&mut image, ConfigResource::Topic(TOPIC), "c");
    assert_eq!(preferred(&image, false), ids(&[3]));
    pin(&mut image, ConfigResource::Topic(TOPIC), "c,b");
    assert_eq!(preferred(&image, false), ids(&[3, 2]));
    assert_eq!(enable(&mut image, 3), Ok(()));
    assert_eq!(preferred(&image, true), ids(&[2]));
}

#[test]
fn a_partition_moves_only_into_a_group_that_its_new_leader_leads() {
    let mut image = cluster(&[&[1, 2, 3], &[2, 1, 3]]);
    let id = PartitionId { topic: TOPIC, index: 0 };
    let group_for = |image: &Image, node| {
        let mut image = image.clone();
        for _ in 0..2 {
            commit(&mut image, |it| move_leader(it, id, NodeId(node)))?;
        }
        Ok::<_, LeaderMoveError>(image.reassignment_of(id).map(|moving| moving.to.0))
    };
    assert_eq!([group_for(&image, 1), group_for(&image, 2)], [Ok(None), Ok(Some(2))]);
    image.groups[&RaftGroupId(1)].leader = Some(NodeId(3));
    image.groups[&RaftGroupId(2)].leader = Some(NodeId(3));
    assert_eq!([group_for(&image, 1), group_for(&image, 2)], [Ok(Some(3)), Ok(Some(3))]);
    assert!(matches!(group_for(&image, 4), Err(LeaderMoveError::NoReplica { .. })));
    assert_eq!(enable(&mut image, 3), Ok(()));
    assert!(matches!(group_for(&image, 3), Err(LeaderMoveError::Maintenance { .. })));
    pin(&mut image, ConfigResource::Topic(TOPIC), "a");
    assert!(matches!(group_for(&image, 2), Err(LeaderMoveError::Pinned { .. })));
    image.apply(&MetadataRecord::Fence { node: NodeId(2) }).unwrap();
    assert!(matches!(group_for(&image, 1), Err(LeaderMoveError::Unhealthy { .. })));
}
