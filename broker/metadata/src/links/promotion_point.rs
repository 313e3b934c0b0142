//! Where a promoted topic stopped being a copy of its source.
//!
//! It belongs to the topic and outlives the link, because the old site may return long after the
//! link was deleted. It ends when the topic is deleted or mirrors again.

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;

/// What a topic had copied when it was promoted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotionPoint {
    /// The cluster that it mirrored.
    pub source_cluster_id: String,
    /// The topic that it mirrored.
    pub source_id: TopicId,
    /// The time of the promotion.
    pub promoted_at_ms: i64,
    /// By index.
    pub partitions: Vec<PartitionPoint>,
}

/// Lower bounds, read just before the promotion: a leader may append further copied batches until
/// it learns of it. Both are 0 if nothing is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionPoint {
    /// Every offset below it was copied.
    pub end: i64,
    /// The promotion aborted no transaction that began below it.
    pub stable: i64,
}

/// Identifies a batch across clusters, without its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchSummary {
    /// Its first offset.
    pub base: i64,
    /// Its last offset.
    pub last: i64,
    /// A checksum of the whole batch that leaves out its producer.
    pub fingerprint: u32,
    /// It is neither aborted nor a marker.
    pub is_visible: bool,
    /// It belongs to a transaction.
    pub is_transactional: bool,
    /// Compaction has rewritten it, which changes the fingerprint.
    pub is_compacted: bool,
    /// The first and the last record that it still has; `None` if they cannot be decoded.
    pub outer_records: Option<[RecordChecksum; 2]>,
}

/// Identifies a record, also in a batch that was rewritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordChecksum {
    /// Its distance from the batch's last offset, which no rewrite changes.
    pub before_last: u32,
    /// Covers its timestamp, key, value and headers.
    pub checksum: u32,
}
