//! The batches that injected corruption has destroyed, so that checks excuse only those.

use super::stored::{self, Stored};
use super::{Cluster, TopicPartition};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

/// A batch that was valid on a node until a fault hit it.
struct CorruptBatch {
    node: usize,
    base_offset: i64,
    /// The offsets of its segment, which bound what a copy skips and what a repair rewrites.
    segment: Range<i64>,
}

/// The destroyed batches of each partition.
#[derive(Default)]
pub struct CorruptBatches(RefCell<BTreeMap<TopicPartition, Vec<CorruptBatch>>>);

impl CorruptBatches {
    /// Whether the node had the batch at `base_offset` until a fault destroyed it.
    pub fn contains(&self, at: &TopicPartition, node: usize, base_offset: i64) -> bool {
        self.any(at, |batch| batch.node == node && batch.base_offset == base_offset)
    }

    /// Whether a fault hit the segment that holds `offset` on any node.
    pub fn is_in_corrupt_segment(&self, at: &TopicPartition, offset: i64) -> bool {
        self.any(at, |batch| batch.segment.contains(&offset))
    }

    fn any(&self, at: &TopicPartition, matches: impl Fn(&CorruptBatch) -> bool) -> bool {
        self.0.borrow().get(at).is_some_and(|batches| batches.iter().any(matches))
    }
}

/// Runs `inject`, and records which batches of these partitions it destroyed on node `index`.
pub fn record<T>(
    cluster: &Cluster,
    index: usize,
    partitions: &[TopicPartition],
    inject: impl FnOnce() -> T,
) -> T {
    let node = &cluster.nodes[index];
    let valid_batches = |at: &TopicPartition| -> Vec<CorruptBatch> {
        let segments = stored::segments(node, at);
        let locate = |base_offset| {
            let (_, segment) = stored::segment_of(&segments, base_offset)?;
            Some(CorruptBatch { node: index, base_offset, segment })
        };
        Stored::read(node, at).batches.into_iter().filter_map(locate).collect()
    };
    let before: Vec<_> = partitions.iter().map(valid_batches).collect();
    let result = inject();
    for (at, mut batches) in partitions.iter().zip(before) {
        let after = Stored::read(node, at).batches;
        batches.retain(|batch| !after.contains(&batch.base_offset));
        cluster.corrupt_batches.0.borrow_mut().entry(at.clone()).or_default().extend(batches);
    }
    result
}
