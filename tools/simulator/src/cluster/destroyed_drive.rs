//! The batches that were lost with a destroyed drive, so that checks excuse only those.

use super::stored::Stored;
use super::{Cluster, TopicPartition};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A drive that a fault has destroyed.
pub struct DestroyedDrive {
    node: usize,
    destroyed_at: Instant,
    /// The base offsets of the valid batches that only this drive of the node had in segments.
    batches: BTreeMap<TopicPartition, BTreeSet<i64>>,
}

impl DestroyedDrive {
    /// Deletes the drive `dir` of node `index`.
    pub fn destroy(cluster: &Cluster, index: usize, dir: &Path) -> DestroyedDrive {
        let (node, partitions) = (&cluster.nodes[index], cluster.partitions.borrow().clone());
        let mut batches: BTreeMap<TopicPartition, BTreeSet<i64>> =
            partitions.iter().map(|at| (at.clone(), Stored::read(node, at).batches)).collect();
        node.with_disk(|disk| disk.delete(dir)).expect("the drive is mounted");
        for (at, lost) in &mut batches {
            let remaining = Stored::read(node, at).batches;
            lost.retain(|base_offset| !remaining.contains(base_offset));
        }
        DestroyedDrive { node: index, destroyed_at: Instant::now(), batches }
    }

    /// Whether `node` lost the batch at `offset` with this drive, later than `time`.
    pub fn lost_after(&self, at: &TopicPartition, node: usize, offset: i64, time: Instant) -> bool {
        self.node == node
            && self.destroyed_at > time
            && self.batches.get(at).is_some_and(|lost| lost.contains(&offset))
    }
}
