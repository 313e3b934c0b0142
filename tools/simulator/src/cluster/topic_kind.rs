//! The topics that features add to a run, and their configs.

use super::features::Feature;
use super::plan::{Plan, Topic};
use super::retention::Limit;

/// Keys that are written again and again in the compacted topic.
const HOT_KEYS: u64 = 7;

/// The purpose of a topic, derived from its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    /// Keeps every record, with `disk` durability.
    Plain,
    Retained,
    Compacted,
    Memory,
    /// Keeps every record, most of them only in the object store.
    Tiered,
    /// Takes large batches that fill caches and disks. Its records are not in the history.
    Bulk,
}

impl TopicKind {
    const ADDED: [TopicKind; 5] = [
        TopicKind::Retained,
        TopicKind::Compacted,
        TopicKind::Memory,
        TopicKind::Bulk,
        TopicKind::Tiered,
    ];

    pub fn of(topic: &str) -> TopicKind {
        TopicKind::ADDED.into_iter().find(|kind| kind.name() == topic).unwrap_or(TopicKind::Plain)
    }

    pub fn name(self) -> &'static str {
        match self {
            TopicKind::Plain => "plain",
            TopicKind::Retained => "retained",
            TopicKind::Compacted => "compacted",
            TopicKind::Memory => "memory",
            TopicKind::Tiered => "tiered",
            TopicKind::Bulk => "bulk",
        }
    }

    /// The topics that the plan's features need.
    pub fn added(plan: &Plan) -> impl Iterator<Item = (TopicKind, Topic)> {
        TopicKind::ADDED.into_iter().filter_map(|kind| Some((kind, kind.topic(plan)?)))
    }

    fn topic(self, plan: &Plan) -> Option<Topic> {
        let partitions = 1 + plan.choice(self.name(), 2) as i32;
        let replicated = Topic { partitions, replication: plan.nodes.min(3) as i16 };
        match self {
            TopicKind::Plain => None,
            TopicKind::Retained => plan.has(Feature::Retention).then_some(replicated),
            TopicKind::Compacted => plan.has(Feature::Compaction).then_some(replicated),
            TopicKind::Tiered => plan.has(Feature::Tiered).then_some(replicated),
            TopicKind::Memory => {
                // A sole replica serves records before they are durable, so it must keep its power.
                let is_alone = plan.has(Feature::ProcessCrashes) && plan.choice("alone", 3) == 0;
                let replication = if is_alone { 1 } else { replicated.replication };
                plan.has(Feature::Memory).then_some(Topic { partitions, replication })
            }
            TopicKind::Bulk => {
                let users = [
                    Feature::FailingPartition,
                    Feature::LaggingReplica,
                    Feature::FullDisks,
                    Feature::SmallVolume,
                ];
                let topic = Topic { partitions: plan.nodes as i32, replication: 3 };
                users.into_iter().any(|feature| plan.has(feature)).then_some(topic)
            }
        }
    }

    pub fn configs(self, plan: &Plan, topic: Topic) -> Vec<(&'static str, String)> {
        let segment_bytes = match self {
            TopicKind::Plain | TopicKind::Memory => plan.segment_bytes,
            TopicKind::Retained | TopicKind::Compacted | TopicKind::Tiered => {
                plan.small_segment_bytes()
            }
            TopicKind::Bulk => 1 << 20,
        };
        let mut configs = vec![("internal.segment.bytes", segment_bytes.to_string())];
        if plan.all_in_sync() && self != TopicKind::Bulk {
            configs.push(("min.insync.replicas", topic.replication.to_string()));
        }
        match self {
            TopicKind::Plain | TopicKind::Bulk | TopicKind::Tiered => {}
            TopicKind::Retained => configs.push(Limit::of(plan).config()),
            TopicKind::Compacted => {
                configs.push(("cleanup.policy", "compact".to_owned()));
                configs.push(("min.cleanable.dirty.ratio", "0.1".to_owned()));
                if plan.has(Feature::Transactions) {
                    // Markers expire within a run.
                    configs
                        .push(("delete.retention.ms", plan.choice("markers", 2_000).to_string()));
                }
            }
            TopicKind::Memory => configs.push(("millrace.durability", "memory".to_owned())),
        }
        configs
    }

    /// Whether no other record has the key of the one for `value`.
    pub fn has_unique_key(self, value: u64) -> bool {
        self.key(value).is_some_and(|key| key >= HOT_KEYS)
    }

    /// The key of the record for `value`. A third of the keys are unique, so that a segment that is
    /// lost always held the newest record of some key.
    pub fn key(self, value: u64) -> Option<u64> {
        let key = if value.is_multiple_of(3) { HOT_KEYS + value } else { value % HOT_KEYS };
        (self == TopicKind::Compacted).then_some(key)
    }
}
