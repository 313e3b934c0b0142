//! The cluster metadata that state machines read, independent of the broker's metadata image.
//!
//! Source: Kafka's `CoordinatorMetadataImage` and `CoordinatorMetadataDelta`.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    pub name: Arc<str>,
    pub id: [u8; 16],
    pub partitions: i32,
}

/// An immutable view of the cluster metadata.
pub trait ClusterMetadata: Debug {
    fn topic(&self, name: &str) -> Option<TopicMetadata>;

    fn topic_by_id(&self, id: &[u8; 16]) -> Option<TopicMetadata>;

    /// All topics, ordered by name.
    fn topics(&self) -> Box<dyn Iterator<Item = TopicMetadata> + '_>;

    /// The value of a dynamic config of a group, if one is set.
    fn group_config(&self, group_id: &str, key: &str) -> Option<&str>;

    /// The current value of a broker config, including dynamic changes.
    fn broker_config(&self, key: &str) -> Option<&str>;
}

/// The changes since the previous [`ClusterMetadata`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataDelta {
    /// This is the first metadata after loading, so anything may differ from the replayed state.
    pub is_initial: bool,
    /// Topics that were created or gained partitions.
    pub changed_topics: Vec<Arc<str>>,
    /// Names and ids of deleted topics. The initial delta has those deleted during loading.
    pub deleted_topics: Vec<(Arc<str>, [u8; 16])>,
}

/// Metadata as plain values: empty before the first `on_metadata`, or filled by a test.
#[derive(Clone, Debug, Default)]
pub struct StaticMetadata {
    pub topics: BTreeMap<Arc<str>, TopicMetadata>,
    /// Values by group id and key.
    pub group_configs: BTreeMap<String, BTreeMap<String, String>>,
}

impl ClusterMetadata for StaticMetadata {
    fn topic(&self, name: &str) -> Option<TopicMetadata> {
        self.topics.get(name).cloned()
    }

    fn topic_by_id(&self, id: &[u8; 16]) -> Option<TopicMetadata> {
        self.topics.values().find(|topic| topic.id == *id).cloned()
    }

    fn topics(&self) -> Box<dyn Iterator<Item = TopicMetadata> + '_> {
        Box::new(self.topics.values().cloned())
    }

    fn group_config(&self, group_id: &str, key: &str) -> Option<&str> {
        self.group_configs.get(group_id)?.get(key).map(String::as_str)
    }

    fn broker_config(&self, _key: &str) -> Option<&str> {
        None
    }
}
