//! What the shards collect, and its assembly into a [`Snapshot`] on a side thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::{Image, Topic, TopicId};

use super::{GroupStats, PartitionStats, Snapshot, TopicStats};

/// The records and bytes of one topic that one shard has appended and served.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub records_in: u64,
    pub bytes_in: u64,
    pub records_out: u64,
    pub bytes_out: u64,
}

/// One replica of a shard.
#[derive(Clone, Copy, Debug)]
pub struct PartitionSample {
    pub topic: TopicId,
    pub is_leader: bool,
    pub stats: PartitionStats,
}

/// The part of one shard, in no particular order.
#[derive(Debug, Default)]
pub struct ShardSample {
    pub traffic: Vec<(TopicId, Traffic)>,
    pub partitions: Vec<PartitionSample>,
    pub groups: Vec<GroupStats>,
    pub links: Vec<super::LinkStats>,
}

/// The parts of all shards.
#[derive(Debug)]
pub struct Collection {
    /// Names the topics; those that it lacks have been deleted.
    pub image: Arc<Image>,
    pub shards: Vec<ShardSample>,
    pub taken_at_ms: i64,
    pub took: Duration,
}

impl Collection {
    pub(super) fn assemble(self) -> Snapshot {
        let (mut topics, mut groups) = (BTreeMap::<TopicId, TopicStats>::new(), Vec::new());
        let mut links = Vec::new();
        for shard in self.shards {
            for (id, traffic) in shard.traffic {
                let topic = topics.entry(id).or_default();
                topic.records_in += traffic.records_in;
                topic.bytes_in += traffic.bytes_in;
                topic.records_out += traffic.records_out;
                topic.bytes_out += traffic.bytes_out;
            }
            for PartitionSample { topic, is_leader, stats } in shard.partitions {
                let topic = topics.entry(topic).or_default();
                topic.replica_size_bytes += stats.size_bytes;
                if is_leader { &mut topic.partitions } else { &mut topic.followed }.push(stats);
            }
            groups.extend(shard.groups);
            shard.links.into_iter().for_each(|link| link.add_to(&mut links));
        }
        let image = &self.image;
        let complete = |(id, stats)| Some(with_totals(image, image.topic_by_id(id)?, stats));
        let mut topics: Vec<TopicStats> = topics.into_iter().filter_map(complete).collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Snapshot { taken_at_ms: self.taken_at_ms, took: self.took, topics, groups, links }
    }
}

fn with_totals(image: &Image, topic: &Topic, mut stats: TopicStats) -> TopicStats {
    stats.name = topic.name.clone();
    stats.partitions.sort_unstable_by_key(|partition| partition.index);
    stats.followed.sort_unstable_by_key(|partition| partition.index);
    for partition in &stats.partitions {
        let placement = image.placement(topic, partition.index);
        let lacks_replica = placement.is_some_and(|it| it.in_sync.len() < it.replicas.len());
        stats.partitions_led += 1;
        stats.partitions_under_replicated += u64::from(lacks_replica);
        stats.size_bytes += partition.size_bytes;
        stats.start_offset += partition.start_offset;
        stats.end_offset += partition.end_offset;
    }
    stats
}
