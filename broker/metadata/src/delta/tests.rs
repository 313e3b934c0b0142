//! Deltas, indexes and snapshots against a walk over everything, and the cost of each change.

use std::collections::BTreeSet;

use config::NodeConfig;

use super::*;
use crate::{ConfigChange, LeaderAnnouncement, MetadataRecord, NodeId, SnapshotEncoder};
use crate::{decode_records, left_over_groups, place_partitions, visits};

const GROUPS: u64 = 40;

/// Spreads consecutive numbers over all of `u64`, as random ids are.
fn scatter(number: u64) -> u64 {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

fn topic_id(number: u64) -> TopicId {
    TopicId((u128::from(scatter(number)) << 64).to_be_bytes())
}

fn on_group(number: u64) -> PartitionRecord {
    PartitionRecord { group: RaftGroupId(1 + number % GROUPS), epoch_base: 0 }
}

fn create(number: u64) -> MetadataRecord {
    let (topic, name) = (topic_id(number), format!("t{number}"));
    MetadataRecord::CreateTopic { topic, name, partitions: vec![on_group(number)], configs: vec![] }
}

fn set(resource: ConfigResource, pairs: &[(&str, &str)]) -> MetadataRecord {
    let change = |(key, value): &(&str, &str)| ConfigChange {
        key: (*key).to_owned(),
        value: Some((*value).to_owned()),
    };
    MetadataRecord::AlterConfig { resource, changes: pairs.iter().map(change).collect() }
}

fn empty() -> Image {
    let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
    Image::empty("c", NodeId(1), 1, Arc::new(config.values))
}

fn image_with(topics: u64) -> Image {
    let mut image = empty();
    let node = NodeId(1);
    image.apply(&MetadataRecord::RegisterNode { node, rack: None, endpoints: vec![] }).unwrap();
    for group in (1..=GROUPS).map(RaftGroupId) {
        image.apply(&MetadataRecord::CreateRaftGroup { group, voters: vec![node] }).unwrap();
    }
    (0..topics).for_each(|number| image.apply(&create(number)).unwrap());
    image
}

fn elect(image: &mut Image, group: u64, term: u64, isr: Option<Vec<NodeId>>) {
    assert!(image.note_leader(LeaderAnnouncement { group, leader: Some(NodeId(1)), term, isr }));
}

/// A record that may or may not fit the image.
fn any_record(step: u64) -> MetadataRecord {
    let number = scatter(3 * step) % 400;
    let (topic, index, partition) = (topic_id(number), 0, on_group(scatter(3 * step + 1) >> 8));
    let lag = (1_000 + step).to_string();
    match (scatter(3 * step + 2) >> 8) % 9 {
        0 | 1 => create(number),
        2 => MetadataRecord::DeleteTopic { topic },
        3 => MetadataRecord::AddPartitions { topic, partitions: vec![partition] },
        4 => MetadataRecord::BeginReassignment { topic, index, to: partition.group, id: step },
        5 => MetadataRecord::FinishReassignment { topic, index, partition },
        6 => MetadataRecord::CancelReassignment { topic, index },
        7 => set(ConfigResource::Group(format!("g{number}")), &[("a", &lag)]),
        _ => {
            let pairs = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", &*lag)];
            set(ConfigResource::Topic(topic), &pairs)
        }
    }
}

fn assert_indexes_match_a_walk(image: &Image) {
    let ids: BTreeSet<_> = image.topics().map(|topic| topic.id).collect();
    for number in 0..400 {
        let by_id = image.topic_by_id(topic_id(number)).map(Arc::as_ptr);
        assert_eq!(by_id, image.topic(&format!("t{number}")).map(Arc::as_ptr));
        assert_eq!(by_id.is_some(), ids.contains(&topic_id(number)));
    }
    for group in (1..=GROUPS).map(RaftGroupId) {
        let ids = image.topics().flat_map(|topic| {
            (0..topic.partitions.len() as i32).map(|index| PartitionId { topic: topic.id, index })
        });
        let walked: BTreeSet<_> = ids.filter(|id| image.group_of(*id) == Some(group)).collect();
        assert!(image.partitions().of(group).eq(walked));
        let incoming = image.reassignments.iter().filter(|(_, state)| state.to == group);
        assert!(image.reassignments.targets().of(group).eq(incoming.map(|(id, _)| *id)));
    }
    let compacted = image.topics().filter(|topic| topic.config.cleanup_policy.compact);
    let lags = compacted.map(|topic| topic.config.max_compaction_lag_ms);
    assert_eq!(image.compaction_lag_ms_min(), lags.min());
    let bytes = image.configs.iter().map(|(id, values)| crate::StoredConfigs::bytes_of(id, values));
    assert_eq!(image.configs.bytes(), bytes.sum::<usize>());
}

#[test]
fn deltas_indexes_and_snapshots_match_a_walk_however_many_images_are_skipped() {
    let (mut image, mut steps, mut encoder) = (image_with(300), 0.., SnapshotEncoder::default());
    for skipped in [1, 1, 2, 3, 5, 20, 100, 1_000].repeat(4) {
        let before = image.clone();
        for step in steps.by_ref().take(skipped) {
            let _ = image.apply(&any_record(step));
        }
        let delta = ImageDelta::between(&before, &image);
        let ids: BTreeSet<_> = before.topics().chain(image.topics()).map(|it| it.id).collect();
        let version = |image: &Image, id| image.topic_by_id(id).map(Arc::as_ptr);
        let changed = ids.into_iter().filter(|id| version(&before, *id) != version(&image, *id));
        assert!(delta.topics.iter().map(|change| change.id).eq(changed));
        let ids: BTreeSet<_> =
            before.reassignments.keys().chain(image.reassignments.keys()).collect();
        let differs =
            |id: &&PartitionId| before.reassignment_of(**id) != image.reassignment_of(**id);
        assert!(delta.reassignments.iter().eq(ids.into_iter().filter(differs)));
        assert_indexes_match_a_walk(&image);

        let mut restored = empty();
        let records = decode_records(&encoder.encode(&image)).unwrap();
        records.iter().for_each(|record| restored.apply(record).unwrap());
        assert_eq!(restored.to_records(), image.to_records());
    }
}

#[test]
fn the_deletion_of_the_last_topic_and_the_next_creation_are_in_their_deltas() {
    let one = image_with(1);
    let mut none = one.clone();
    none.apply(&MetadataRecord::DeleteTopic { topic: topic_id(0) }).unwrap();
    let deleted = ImageDelta::between(&one, &none);
    assert!(deleted.deleted_topics().map(|topic| topic.id).eq([topic_id(0)]));
    assert!(deleted.affects_topic("t0") && !deleted.affects_topic("t1"));
    assert_eq!(ImageDelta::between(&none, &one).topics[0].changed_partitions().len(), 1);
}

#[test]
fn leadership_changes_share_all_logged_state_and_affect_only_the_groups_topics() {
    let before = image_with(100);
    let mut image = before.clone();
    elect(&mut image, 1, 1, None);
    let delta = ImageDelta::between(&before, &image);
    assert!(delta.topics.is_empty() && delta.groups.is_empty() && !delta.nodes_changed());
    assert_eq!(delta.leaders, [RaftGroupId(1)]);
    assert!(delta.affects_topic("t0") && !delta.affects_topic("t1"));

    let mut shrunk = image.clone();
    elect(&mut shrunk, 1, 1, Some(vec![NodeId(1)]));
    assert!(!ImageDelta::between(&image, &shrunk).affects_topic("t0"));
}

#[test]
fn a_broker_config_changes_topics_only_if_they_inherit_it() {
    let before = image_with(10);
    for (key, topics) in [("max.connections", 0), ("log.retention.ms", 10)] {
        let mut image = before.clone();
        image.apply(&set(ConfigResource::Broker(None), &[(key, "12345")])).unwrap();
        let delta = ImageDelta::between(&before, &image);
        assert!(delta.defaults_changed());
        assert_eq!((delta.topics.len(), delta.configs.len()), (topics, 1), "{key}");
    }
}

#[test]
#[cfg(debug_assertions)]
fn a_change_visits_few_of_ten_thousand_topics() {
    let (mut image, mut encoder) = (image_with(10_000), SnapshotEncoder::default());
    visits::take();
    encoder.encode(&image);
    assert!(visits::take() >= 10_000, "a walk is counted");
    let (topic, index, partition) = (topic_id(7), 0, on_group(8));
    let unused = RaftGroupId(GROUPS + 1);
    for record in [
        create(10_000),
        set(ConfigResource::Topic(topic), &[("retention.ms", "5")]),
        set(ConfigResource::Broker(None), &[("max.connections", "5")]),
        MetadataRecord::AddPartitions { topic, partitions: vec![partition] },
        MetadataRecord::BeginReassignment { topic, index, to: partition.group, id: 1 },
        MetadataRecord::FinishReassignment { topic, index, partition },
        MetadataRecord::DeleteTopic { topic },
        MetadataRecord::CreateRaftGroup { group: unused, voters: vec![NodeId(1)] },
        MetadataRecord::ChangeRaftGroup { group: unused, voters: vec![] },
        MetadataRecord::Fence { node: NodeId(2) },
    ] {
        let before = image.clone();
        place_partitions(&image, 1, 1).unwrap();
        image.check(std::slice::from_ref(&record)).unwrap();
        image.apply(&record).unwrap();
        ImageDelta::between(&before, &image);
        left_over_groups(&image);
        image.unused_groups_of(NodeId(1));
        assert!(image.replicas_on(NodeId(1)) >= 10_000);
        encoder.encode(&image);
        let visited = visits::take();
        assert!(visited < 1_000, "{visited} visits for {record:?}");
    }
    let before = image.clone();
    elect(&mut image, 1, 1, None);
    ImageDelta::between(&before, &image);
    encoder.encode(&image);
    assert_eq!(visits::take(), 0);
}
