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
