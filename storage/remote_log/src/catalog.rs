//! What a cluster keeps in the bucket besides records, so that it can be restored from there.
//!
//! Each object is replaced as a whole when its content changes. From format version 12 on, a
//! [`Manifest`](crate::Manifest) takes the place of the catalogs of offsets and of groups.

use serde::{Deserialize, Serialize};

use crate::envelope::{CorruptObject, decode_object};
use crate::layout::TopicId;

/// Config keys with their values.
pub type Settings = Vec<(String, String)>;

/// The topics and configs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCatalog {
    /// The cluster's id.
    pub cluster_id: String,
    /// All topics except the internal ones.
    pub topics: Vec<CatalogTopic>,
    /// The values of topic keys that a topic without overrides inherits from the brokers.
    pub topic_defaults: Settings,
    /// The overrides of each group that has any.
    pub group_configs: Vec<(String, Settings)>,
    /// When it was written.
    pub written_ms: i64,
}

impl TopicCatalog {
    /// The value of a topic config, from the topic's overrides or the cluster's defaults.
    pub fn setting<'a>(&'a self, topic: &'a CatalogTopic, key: &str) -> Option<&'a str> {
        let found = topic.configs.iter().chain(&self.topic_defaults).find(|it| it.0 == key)?;
        Some(found.1.trim())
    }

    /// Decodes the object, and whether its cluster also writes a [`ClusterCatalog`]. From format version
    /// 9 on, `true` follows the catalog; earlier readers ignore it.
    pub fn decode(bytes: &[u8]) -> Result<(TopicCatalog, bool), CorruptObject> {
        decode_object(bytes).or_else(|_| decode_object(bytes).map(|it| (it, false)))
    }
}

/// The settings of a cluster besides those of topics and groups. From format version 9 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterCatalog {
    /// ACLs, roles, quotas and dynamic broker configs, encoded as an entry of the metadata log.
    pub records: Vec<u8>,
    /// The number of the cluster's SCRAM credentials and secret configs.
    pub secrets: u64,
    /// Those, encoded likewise and sealed together with `records`; `None` without a key.
    pub sealed: Option<Vec<u8>>,
    /// When this content was first written. Releases before 0.5 give the time of the last write.
    pub written_ms: i64,
}

impl ClusterCatalog {
    /// Decodes the object. A node without the key cannot seal the secrets, so it appends the last
    /// catalog that had them; that is the second value.
    pub fn decode(bytes: &[u8]) -> Result<(ClusterCatalog, Option<ClusterCatalog>), CorruptObject> {
        let both = decode_object(bytes).map(|(current, stale)| (current, Some(stale)));
        both.or_else(|_| decode_object(bytes).map(|current| (current, None)))
    }
}

/// What a restore cannot bring back, so that it can name it. From format version 14 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCatalog {
    /// The values in the file of the node that wrote it, without secrets and those of its site.
    pub file: Settings,
    /// The kinds of state that the cluster has and never uploads, in words.
    pub omitted: Vec<String>,
    /// When it was written. The cluster was running then.
    pub written_ms: i64,
}

/// A topic, tiered or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogTopic {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// The number of its partitions.
    pub partitions: i32,
    /// The number of replicas of its first partition.
    pub replication_factor: i16,
    /// Its overrides.
    pub configs: Settings,
}

/// The offsets of the partitions of one Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetCatalog {
    /// The partitions that have ever held records.
    pub partitions: Vec<PartitionOffsets>,
    /// When it was written.
    pub written_ms: i64,
}

impl OffsetCatalog {
    /// Decodes the object. From format version 7 on, the catalog is followed by the offset at which
    /// the uploads of each of its partitions end; earlier readers ignore those.
    pub fn decode(bytes: &[u8]) -> Result<(OffsetCatalog, Vec<i64>), CorruptObject> {
        decode_object::<(OffsetCatalog, Vec<i64>)>(bytes)
            .or_else(|_| decode_object::<OffsetCatalog>(bytes).map(|it| (it, Vec::new())))
    }
}

/// The range of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffsets {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index.
    pub index: i32,
    /// The log start offset that clients see.
    pub start_offset: i64,
    /// The high watermark.
    pub end_offset: i64,
}

/// The groups of one partition of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupCatalog {
    /// The groups that have committed offsets.
    pub groups: Vec<CatalogGroup>,
    /// When it was written.
    pub written_ms: i64,
}

/// A group with its committed offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogGroup {
    /// The group's id.
    pub id: String,
    /// By topic and partition.
    pub offsets: Vec<CatalogOffset>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogOffset {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index.
    pub index: i32,
    /// The next offset to consume.
    pub offset: i64,
    /// The text that the client committed with it.
    pub metadata: String,
}
